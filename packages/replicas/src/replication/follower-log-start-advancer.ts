/**
 * Advances the log start offsets of this broker's followers, so that they delete the records that
 * their leader has deleted. A follower includes its durable log start in each report to the leader.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { Partition } from '../partition.ts';

export interface FollowerLogStartAdvancerDeps {
  readonly directory: Pick<LogDirectory, 'savedStart' | 'saveStart'>;
  readonly logger: Logger;
}

export class FollowerLogStartAdvancer {
  readonly #deps: FollowerLogStartAdvancerDeps;

  constructor(deps: FollowerLogStartAdvancerDeps) {
    this.#deps = deps;
  }

  /** The local log start that is saved on disk, so that a crash does not undo it. */
  saved({ name, localLogStartOffset }: Partition): Offset {
    return localLogStartOffset === 0 ? localLogStartOffset : this.#deps.directory.savedStart(name);
  }

  /**
   * Deletes the follower's records below the leader's log start offset. Does nothing while that
   * offset is above the follower's high watermark, so call it again when the high watermark
   * advances. `saved` is called when the new log start offset is durable.
   */
  follow(partition: Partition, leaderStart: Offset, saved: () => void): void {
    const { directory, logger } = this.#deps;
    const { name, log } = partition;
    if (leaderStart === 0 || leaderStart > partition.highWatermark) return;
    if (leaderStart > partition.localLogStartOffset) log.deleteRecordsBefore(leaderStart);
    if (directory.savedStart(name) >= leaderStart) return;
    directory.saveStart(name).then(saved, (error: unknown) => {
      const facts = { partition: name, why: errorMessageOf(error) };
      logger.warn('could not save the log start offset; the next checkpoint will save it', facts);
    });
  }
}
