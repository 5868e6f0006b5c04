/**
 * Keeps the producer state of all logs of a broker within its memory budget (invariant I4).
 *
 *     the state takes     what happens
 *     ───────────────────────────────────────────────────────────────────────────────────────────
 *     the budget          Producers that have been idle for the minimum age are forgotten, oldest
 *                         first. If there are none, leaders make unknown producers wait.
 *     1.5 times as much   Replication and recovery cannot wait, so younger producers are *shed*
 *                         from the fullest logs. Until they would have reached the minimum age,
 *                         those logs refuse each batch that may be a repeat of theirs.
 *
 * A producer is never evicted if it has an open transaction, or if its id is flagged as exempt
 * (see `isEvictionExemptProducerId`).
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import type { Logger, InjectableIoPorts } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { PRODUCER_ENTRY_HEAP_BYTES } from './producer-entry.ts';
import type { ProducerStateEntry } from './producer-entry.ts';

/** Above this multiple of the memory budget for producer state, even recently active producers are evicted. */
const CEILING = 1.5;
/** A log with few producers accepts new ones until all producer state reaches this multiple of its memory budget. */
const FEW_CEILING = 1.2;
export const FEW_PRODUCERS_PER_LOG_THRESHOLD = 8;
/** If producer state exceeds its memory budget while logs load, it is reduced to this fraction of the budget. */
const FILL_AFTER_OPENING = 0.75;
/** Eviction frees this fraction of the memory budget beyond what is needed, so that it need not run often. */
const SLICE_SHARE = 1 / 32;
const SLICE_BYTES_MAX = 2 * 2 ** 20;
/** How long to wait before scanning for idle producers again, after a scan has freed too little memory. */
const SEARCH_PAUSE_MS = 250;

/** One log's producer state, from which the broker can evict producers to save memory. */
export interface EvictableProducers {
  readonly size: number;
  /** The producers that may be forgotten, oldest first. */
  evictable(): Iterator<ProducerStateEntry, undefined>;
  idleSinceMs(entry: ProducerStateEntry): number;
  /** Evicts a producer's state. `isShed` means that it is evicted early, and may still retry a batch. */
  evict(entry: ProducerStateEntry, isShed: boolean): void;
}

export interface ProducerBudgetDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'logger' | 'metrics'
> {
  readonly stateBudgets: StateMemoryBudgets;
}

type Reason = 'idle' | 'overflow';

const EVENTS: Readonly<Record<Reason, string>> = {
  idle: 'forgot idle producers, because their memory budget is full: reuse producers',
  overflow:
    'forgot producers before their minimum age, because the logs have more than fit: give this broker a larger heap',
};

interface Candidate {
  readonly member: EvictableProducers;
  readonly entry: ProducerStateEntry;
  readonly rest: Iterator<ProducerStateEntry, undefined>;
}

export class ProducerStateMemoryBudget {
  readonly minAgeMs: number;
  readonly evictedCount: Record<Reason, number> = { idle: 0, overflow: 0 };
  readonly #deps: ProducerBudgetDeps;
  readonly #logger: Logger;
  readonly #members = new Set<EvictableProducers>();
  /** The next scan for producers to evict waits until `untilMs`, or until their memory use reaches `bytes`. */
  #pause = { untilMs: -Infinity, bytes: 0 };
  #shedMs = -Infinity;

  constructor(minAgeMs: number, deps: ProducerBudgetDeps) {
    this.minAgeMs = minAgeMs;
    this.#deps = deps;
    this.#logger = rateLimitedLogger(deps);
    deps.metrics.measure(
      'relevo_producers_forgotten_total',
      'Producers that a partition has forgotten to save memory',
      () =>
        Object.entries(this.evictedCount).map(([reason, value]) => ({ labels: { reason }, value })),
      'counter',
    );
  }

  get usedBytes(): number {
    return this.#deps.stateBudgets.usedBytes('producers');
  }

  /** Records that a log's producer state has changed by `bytes`. Growth may evict producers from any log. */
  add(member: EvictableProducers, bytes: number): void {
    this.#deps.stateBudgets.add('producers', bytes);
    if (member.size === 0) this.#members.delete(member);
    else this.#members.add(member);
    if (bytes > 0) this.#makeRoom();
  }

  leave(member: EvictableProducers, bytes: number): void {
    this.#deps.stateBudgets.add('producers', -bytes);
    this.#members.delete(member);
  }

  /** Returns an error message if there is no memory for a new producer in this log, and otherwise undefined. */
  whyNoRoom({ size }: EvictableProducers): string | undefined {
    const { stateBudgets } = this.#deps;
    this.#makeRoom();
    if (
      size < FEW_PRODUCERS_PER_LOG_THRESHOLD &&
      this.usedBytes < stateBudgets.limitBytes('producers') * FEW_CEILING
    )
      return undefined;
    return stateBudgets.whyNoRoom('producers', PRODUCER_ENTRY_HEAP_BYTES);
  }

  /**
   * Call it after loading a log. If producer state has recently exceeded its memory budget, evicts
   * enough producers to leave room for new ones.
   */
  opened(): void {
    const { clock, stateBudgets } = this.#deps;
    if (clock.monotonicMs() < this.#shedMs + this.minAgeMs)
      this.#shrink('overflow', stateBudgets.limitBytes('producers') * FILL_AFTER_OPENING);
  }

  #makeRoom(): void {
    const { clock, stateBudgets } = this.#deps;
    if (stateBudgets.hasRoom('producers', PRODUCER_ENTRY_HEAP_BYTES)) return;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#pause.untilMs && this.usedBytes < this.#pause.bytes) return;
    const limit = stateBudgets.limitBytes('producers');
    const slice = PRODUCER_ENTRY_HEAP_BYTES + Math.min(limit * SLICE_SHARE, SLICE_BYTES_MAX);
    this.#shrink('idle', limit - slice);
    if (this.usedBytes > limit * CEILING) {
      this.#shedMs = nowMs;
      this.#shrink('overflow', limit * CEILING - slice);
    }
    if (this.usedBytes > limit - slice)
      this.#pause = { untilMs: nowMs + SEARCH_PAUSE_MS, bytes: this.usedBytes + slice };
  }

  /**
   * Evicts producers until their state takes at most `targetBytes`. With the reason `idle`, the
   * longest idle producers go first. With `overflow`, even active producers are evicted, starting
   * with the logs that have the most. Idle time is not used for that, because it often counts from
   * when a log was loaded, so the logs loaded first would lose all their producers.
   */
  #shrink(reason: Reason, targetBytes: number): void {
    if (this.usedBytes <= targetBytes) return;
    const { minAgeMs } = this;
    const rankMax = reason === 'idle' ? this.#deps.clock.monotonicMs() - minAgeMs : 0;
    const queue = new DeadlineQueue<Candidate>();
    const offer = (member: EvictableProducers, rest: Candidate['rest']): void => {
      const entry = rest.next().value;
      if (entry === undefined) return;
      const rank = reason === 'idle' ? member.idleSinceMs(entry) : -member.size;
      if (rank <= rankMax) queue.set({ member, entry, rest }, rank);
    };
    for (const member of this.#members) offer(member, member.evictable());
    let count = 0;
    for (; this.usedBytes > targetBytes; count++) {
      const next = queue.takeExpired(rankMax);
      if (next === undefined) break;
      const { member, entry, rest } = next;
      member.evict(entry, reason === 'overflow');
      offer(member, rest);
    }
    this.evictedCount[reason] += count;
    if (count > 0)
      this.#logger.warn(EVENTS[reason], { total: this.evictedCount[reason], minAgeMs });
  }
}
