/**
 * Writes a log's `compaction-checkpoint`, which says where compaction may have left gaps in the
 * offsets. The file is durable before such a gap exists; see `gaps.ts`.
 */
import type { Offset } from '@relevo/base/ids';
import type { Disk } from '@relevo/base/ports';
import { replaceFileDurably, replaceFileNow } from '../files/checkpoint-file.ts';
import { COMPACTION_FILE } from '../files/file-names.ts';
import { encodeGaps, higherLimits } from '../files/gaps.ts';
import type { GapLimits, Gaps } from '../files/gaps.ts';
import { GroupCommit } from '../files/group-commit.ts';
import { isDiskError, noRoomFor } from '../files/log-error.ts';
import type { LogFiles } from '../segment/log-files.ts';
import type { LogHealth } from '../segment/log-health.ts';

export interface GapsFileHost {
  readonly disk: Disk;
  readonly directory: string;
  readonly gaps: Gaps;
  readonly files: LogFiles;
  readonly health: LogHealth;
}

export class GapsFile {
  readonly gaps: Gaps;
  readonly #host: GapsFileHost;
  readonly #commit: GroupCommit = new GroupCommit(() => this.#write());
  #wanted: GapLimits;

  constructor(host: GapsFileHost) {
    this.gaps = host.gaps;
    this.#host = host;
    this.#wanted = higherLimits(host.gaps, {});
  }

  /** The offset up to which the log may have been compacted, by this replica or by a leader that it copied. */
  get reach(): number {
    return Math.max(this.#wanted.below, this.gaps.statedBelow);
  }

  /** After a truncation, durably records that the log has no compaction gaps from `offset` on. */
  async limitTo(offset: Offset): Promise<void> {
    if (this.reach <= offset) return;
    await this.#commit.idle();
    this.#host.health.assertOnline();
    // Keep `this.reach` at its old value until the file is written. Otherwise, after a failed
    // write, a retry would return early at the check above.
    this.gaps.statedBelow = this.reach;
    this.gaps.limitTo(offset);
    this.#wanted = higherLimits(this.gaps, {});
    await this.#commit.request();
    this.gaps.statedBelow = 0;
  }

  /** Notes where the next pass of compaction begins. Rejects like `allow`. */
  async noteCompacted(to: Offset): Promise<void> {
    this.gaps.compactedTo = to;
    this.#host.health.assertOnline();
    await this.#commit.request();
  }

  /**
   * Call it before the log is truncated to `end`. If that removes compacted records, the next
   * compaction starts from the beginning of the log, because a leader's records will replace them.
   * Blocking, but rare. Throws a DiskError.
   */
  beforeTruncatingTo(end: Offset): void {
    if (end >= this.gaps.compactedTo) return;
    const { disk, directory } = this.#host;
    this.gaps.compactedTo = 0 as Offset;
    replaceFileNow(disk, `${directory}/${COMPACTION_FILE}`, encodeGaps(this.#wanted, 0 as Offset));
  }

  /**
   * Raises the offsets below which the log may lack batches, markers and tombstones. The change is
   * durable when this resolves. Rejects like `PartitionLog.make`.
   */
  async allow(limits: Partial<GapLimits>): Promise<void> {
    if (this.gaps.covers(limits)) return;
    const { files, health } = this.#host;
    health.assertOnline();
    await files.make('urgent');
    health.assertOnline();
    // A new log may exist only in the journal, and the asynchronous `make` stops creating its files
    // if the log is truncated meanwhile. Create them now if they are still missing.
    files.makeNow();
    this.#wanted = higherLimits(this.#wanted, limits);
    await this.#commit.request();
  }

  async #write(): Promise<void> {
    const { disk, directory, health } = this.#host;
    const path = `${directory}/${COMPACTION_FILE}`;
    const limits = this.#wanted;
    const { compactedTo } = this.gaps;
    const isCurrent = (): boolean => this.gaps.compactedTo === compactedTo;
    try {
      await replaceFileDurably(disk, path, encodeGaps(limits, compactedTo), isCurrent);
    } catch (error) {
      if (isDiskError(error, 'FULL')) throw noRoomFor(path, error);
      throw health.fail('could not write compaction-checkpoint', error);
    }
    // If a truncation has reset `compactedTo` in the meantime, the file must be written again.
    if (!isCurrent()) await this.#write();
    this.gaps.raise(limits);
  }
}
