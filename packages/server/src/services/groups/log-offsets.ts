/** Looks up offsets at the leaders of partitions, also while leaders change. */
import { ApiError, ERRORS, errorCodeOf } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { Clock, Random, Timers } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import type { ClusterImage } from '@relevo/controller/image';
import { whyNoLeader } from '../../metadata/no-leader.ts';
import type { ReadEnd } from '../../partitions/partition-io.ts';

/** How long a partition may be without a leader that answers. */
const PATIENCE_MS = 5_000;

export const EARLIEST = -2;
export const LATEST = -1;

export interface LogOffsetsDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly image: () => ClusterImage;
  /** Asks the broker at an address. Rejects with an RpcError if it does not answer. */
  readonly lookUp: (
    address: string,
    at: {
      readonly topicId: string;
      readonly partition: number;
      readonly timestampMs: number;
      readonly upTo: ReadEnd;
    },
  ) => Promise<{ readonly error: number; readonly message: string; readonly offset: number }>;
}

export class LogOffsets {
  readonly #deps: LogOffsetsDeps;

  constructor(deps: LogOffsetsDeps) {
    this.#deps = deps;
  }

  /**
   * `timestampMs`: EARLIEST, LATEST, or ms since 1970 for the first record at or after it (-1: there is none). Rejects
   * with an ApiError.
   */
  async find(
    name: string,
    partition: number,
    timestampMs: number,
    upTo: ReadEnd = 'committed',
  ): Promise<number> {
    const { clock, timers, random } = this.#deps;
    const endMs = clock.monotonicMs() + PATIENCE_MS;
    for (let attempt = 0; ; attempt++) {
      const outcome = await this.#try(name, partition, timestampMs, upTo);
      if (typeof outcome === 'number') return outcome;
      if (!ERRORS[outcome.code].retriable || clock.monotonicMs() >= endMs) throw outcome;
      const waitMs = backoffMs(FAILOVER_RETRY, attempt, random);
      await new Promise<void>((resume) => void timers.after(waitMs, resume));
    }
  }

  async #try(
    name: string,
    partition: number,
    timestampMs: number,
    upTo: ReadEnd,
  ): Promise<number | ApiError> {
    const image = this.#deps.image();
    const topic = image.topicsByName.get(name);
    const known = topic?.partitions[partition];
    const where = partitionName(name, partition);
    if (topic === undefined || known === undefined) {
      return new ApiError('UNKNOWN_TOPIC_OR_PARTITION', `${where} does not exist`);
    }
    const address = image.brokers.get(known.leader)?.peerAddress;
    if (known.leader === NO_BROKER || address === undefined) {
      const message = `${where} has no leader: ${whyNoLeader(known)}`;
      return new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    try {
      const at = { topicId: topic.id, partition, timestampMs, upTo };
      const { error, message, offset } = await this.#deps.lookUp(address, at);
      return error === 0 ? offset : new ApiError(errorCodeOf(error), message || where);
    } catch (thrown) {
      if (!(thrown instanceof RpcError)) throw thrown;
      const message = `the leader of ${where} does not answer: ${thrown.message}`;
      return new ApiError(thrown.code ?? 'LEADER_NOT_AVAILABLE', message);
    }
  }
}
