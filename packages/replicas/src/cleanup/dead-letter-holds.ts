/**
 * Knows from where a leader's log has dead letters that nobody has retried or discarded.
 *
 * Any client may write dead letters to any topic, with no right beyond writing. So nothing registers
 * such a topic: the leader looks at its records before they expire. Until it has, it keeps them.
 */
import { ApiError } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import type { Clock, Logger } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import type { MinCommittedOffset } from '@relevo/replication/min-committed-offsets';
import type { LeaderRole } from '../leader-role.ts';
import type { DeadLetterFinder, OpenDeadLetter } from '../partition-io.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type { Partition } from '../partition.ts';

const SEARCHES_AT_ONCE = 4;
/** How long a log that has shown only ordinary records is not searched again. */
const ORDINARY_MS = 3_600_000;

interface Search {
  /** All dead letters below this one are settled, and stay so. */
  first: OpenDeadLetter | undefined;
  ordinaryUntilMs: number;
  isRunning: boolean;
}

export interface DeadLetterHoldsDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
}

export class DeadLetterHolds {
  /** The services above the replicas provide this, because they can ask the coordinators. */
  finder: DeadLetterFinder | undefined;
  readonly #deps: DeadLetterHoldsDeps;
  readonly #searches = new WeakMap<LeaderRole, Search>();
  readonly #slots = new Semaphore(SEARCHES_AT_ONCE);

  constructor(deps: DeadLetterHoldsDeps) {
    this.#deps = deps;
  }

  /** The offset from which the log may have dead letters that are not settled. */
  lowest(role: LeaderRole): MinCommittedOffset {
    const { first, ordinaryUntilMs = -Infinity } = this.#searches.get(role) ?? {};
    if (this.finder === undefined || this.#deps.clock.monotonicMs() < ordinaryUntilMs)
      return { kind: 'none' };
    if (first === undefined) return { kind: 'unknown' };
    return { kind: 'known', offset: first.offset as Offset, group: first.group };
  }

  isSearching(role: LeaderRole): boolean {
    return this.#searches.get(role)?.isRunning === true;
  }

  /** Reports it if retention has passed an open dead letter, in moving the log start on from `start`. */
  noteDeletion({ leader, name, logStartOffset }: Partition, start: number): void {
    const first = leader && this.#searches.get(leader)?.first;
    if (first === undefined || first.group === '') return;
    if (first.offset < start || first.offset >= logStartOffset) return;
    this.#deps.metrics.deadLetterDeletions.add(1);
    this.#deps.logger.warn('retention has deleted dead letters', {
      partition: name,
      group: first.group,
      from: first.offset,
      logStart: logStartOffset,
      do: 'retry or discard the others, because retention waits for them only within its limits',
    });
  }

  /** Searches on from that offset. Resolves with whether it has changed. */
  async search(partition: Partition, role: LeaderRole): Promise<boolean> {
    const { finder } = this;
    const { clock, logger } = this.#deps;
    const search = this.#searches.get(role) ?? {
      first: undefined,
      ordinaryUntilMs: -Infinity,
      isRunning: false,
    };
    if (finder === undefined || search.isRunning || this.lowest(role).kind === 'none') return false;
    this.#searches.set(role, search);
    const before = search.first?.offset;
    const at = { topicId: partition.topicId, partition: partition.number };
    search.isRunning = true;
    try {
      search.first = await this.#slots.run(() =>
        finder(at, Math.max(before ?? 0, partition.logStartOffset)),
      );
      if (search.first === undefined) search.ordinaryUntilMs = clock.monotonicMs() + ORDINARY_MS;
      return search.first === undefined || search.first.offset !== before;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The records stay, and the next run of retention searches again.
      logger.debug('could not search for dead letters', {
        partition: partition.name,
        why: error.message,
      });
      return false;
    } finally {
      search.isRunning = false;
    }
  }
}
