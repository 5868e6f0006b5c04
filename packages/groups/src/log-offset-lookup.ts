/** Looks up offsets at the leaders of partitions, also while leaders change. */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { Clock, Random } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import type { OffsetLookUp } from '@relevo/node/peers/leaders';
import type { ReadIsolation } from '@relevo/replicas/partition-io';
import { LeaderOffsetLookupBatcher } from '@relevo/services/relay/leader-offset-lookup-batcher';
import type { LeaderOffsetLookupBatcherDeps } from '@relevo/services/relay/leader-offset-lookup-batcher';

/** How long a look-up is retried while the partition has no leader that answers. */
const RETRY_TIMEOUT_MS = 5_000;

export const EARLIEST_TIMESTAMP = -2;
export const LATEST_TIMESTAMP = -1;

export interface LogOffsetLookupDeps extends LeaderOffsetLookupBatcherDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly image: () => ClusterImage;
}

/** Whether any of a topic's first `length` partitions has records. Rejects with an ApiError. */
export async function hasRecords(
  offsets: Pick<LogOffsetLookup, 'find'>,
  topic: string,
  length: number,
): Promise<boolean> {
  const filled = Array.from({ length }, async (_, partition) => {
    const start = await offsets.find(topic, partition, EARLIEST_TIMESTAMP);
    return start < (await offsets.find(topic, partition, LATEST_TIMESTAMP));
  });
  return (await Promise.all(filled)).includes(true);
}

export class LogOffsetLookup {
  readonly #deps: LogOffsetLookupDeps;
  readonly #leaders: LeaderOffsetLookupBatcher;

  constructor(deps: LogOffsetLookupDeps) {
    this.#deps = deps;
    this.#leaders = new LeaderOffsetLookupBatcher(deps);
  }

  /**
   * Returns the offset for `timestampMs`, which is EARLIEST, LATEST, or ms since 1970. A time gives
   * the first record at or after it, or -1 if there is none. Rejects with an ApiError.
   */
  find(
    name: string,
    partition: number,
    timestampMs: number,
    upTo: ReadIsolation = 'committed',
  ): Promise<number> {
    const spec =
      timestampMs === EARLIEST_TIMESTAMP
        ? 'earliest'
        : timestampMs === LATEST_TIMESTAMP
          ? 'latest'
          : timestampMs;
    return this.#retried(() => this.#try(name, partition, { spec }, upTo));
  }

  /** Returns the offset at which a leader epoch ends, or -1. */
  epochEnd(name: string, partition: number, endOfEpoch: number): Promise<number> {
    return this.#retried(() =>
      this.#try(name, partition, { spec: 'latest', endOfEpoch }, 'committed'),
    );
  }

  /** Returns the last stable offset of a partition of a deleted topic that can still be restored. */
  hiddenEnd(topicId: Uuid, partition: number): Promise<number> {
    return this.#retried(async () => {
      const { leader = NO_BROKER } =
        this.#deps.image().storedTopics.get(topicId)?.partitions[partition] ?? {};
      if (leader === NO_BROKER)
        throw new ApiError('LEADER_NOT_AVAILABLE', 'the partition has no leader');
      const at = { topicId, partition, spec: 'latest', isHidden: true } as const;
      const answer = await this.#leaders.lookUp(leader, at, 'stable');
      return answer.kind === 'found' ? answer.offset : new ApiError(answer.code, answer.message);
    });
  }

  async #retried(lookUp: () => Promise<number | ApiError>): Promise<number> {
    const { clock, timers, random } = this.#deps;
    const endMs = clock.monotonicMs() + RETRY_TIMEOUT_MS;
    for (let attempt = 0; ; attempt++) {
      const outcome = await lookUp();
      if (typeof outcome === 'number') return outcome;
      if (!ERROR_CODE_TABLE[outcome.code].retriable || clock.monotonicMs() >= endMs) throw outcome;
      const waitMs = backoffMs(FAILOVER_RETRY, attempt, random);
      await sleep(timers, waitMs);
    }
  }

  async #try(
    name: string,
    partition: number,
    wanted: Pick<OffsetLookUp, 'spec' | 'endOfEpoch'>,
    upTo: ReadIsolation,
  ): Promise<number | ApiError> {
    const topic = this.#deps.image().topicsByName.get(name);
    const known = topic?.partitions[partition];
    const where = partitionName(name, partition);
    if (topic === undefined || known === undefined) {
      return new ApiError('UNKNOWN_TOPIC_OR_PARTITION', `${where} does not exist`);
    }
    if (known.leader === NO_BROKER) {
      const message = `${where} has no leader: ${whyNoLeader(known)}`;
      return new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    const answer = await this.#leaders.lookUp(
      known.leader,
      { topicId: topic.id, partition, ...wanted },
      upTo,
    );
    return answer.kind === 'found'
      ? answer.offset
      : new ApiError(answer.code, answer.message || where);
  }
}
