/**
 * Why partitions moved in a classic group, and who waited for whom. Kept in memory: another
 * coordinator starts with an empty history.
 */
import type { RebalanceDescription } from './group-calls.ts';
import { formatRebalanceReasons } from './reasons.ts';
import { REBALANCES_KEPT } from './rebalance-history.ts';

/** A rebalance's history lists at most this many members that waited for another to join, longest wait first. */
const WAITS_KEPT = 20;

export interface ClassicPartitionMove {
  readonly memberId: string;
  readonly atMs: number;
  readonly reason: string;
}

export class ClassicRebalanceHistory {
  readonly #rebalances: RebalanceDescription[] = [];
  /** The owner of each partition, and when and why it got it, by partition name. */
  #owners: ReadonlyMap<string, ClassicPartitionMove> = new Map();
  #reasons: string[] = [];
  #startedMs = 0;
  #waits: RebalanceDescription['waits'] = [];

  get counts(): { readonly rebalances: number; readonly partitions: number } {
    return { rebalances: this.#rebalances.length, partitions: this.#owners.size };
  }

  startWith(owners: ReadonlyMap<string, string>, atMs: number, reason: string): void {
    this.#owners = new Map(
      [...owners].map(([name, memberId]) => [name, { memberId, atMs, reason }]),
    );
  }

  /** Records that a rebalance has started, or adds a reason to the one in progress. */
  started(reason: string, nowMs: number): void {
    if (this.#reasons.length === 0) this.#startedMs = nowMs;
    if (this.#reasons.length < REBALANCES_KEPT) this.#reasons.push(reason);
  }

  /** Records how long members waited for the last one to join. `joined` has each member's join time. */
  recordJoinWait(joined: ReadonlyMap<string, number>): void {
    let last: readonly [string, number] | undefined;
    for (const entry of joined) if (last === undefined || entry[1] > last[1]) last = entry;
    if (last === undefined) return;
    const [memberId, lastMs] = last;
    this.#waits = [...joined]
      .map(([forMemberId, readyMs]) => ({ memberId, forMemberId, ms: lastMs - readyMs }))
      .filter(({ ms }) => ms > 0)
      .toSorted((a, b) => b.ms - a.ms)
      .slice(0, WAITS_KEPT);
  }

  /** Records a finished rebalance. `owners` has the member that owns each partition now. */
  completed(epoch: number, owners: ReadonlyMap<string, string>, nowMs: number): void {
    const reason = formatRebalanceReasons(this.#reasons);
    const before = this.#owners;
    let movedPartitions = 0;
    const moves = new Map<string, ClassicPartitionMove>();
    for (const [partition, memberId] of owners) {
      const last = before.get(partition);
      if (last?.memberId === memberId) moves.set(partition, last);
      else {
        movedPartitions++;
        moves.set(partition, { memberId, atMs: nowMs, reason });
      }
    }
    this.#owners = moves;
    this.#rebalances.unshift({
      epoch,
      startedMs: this.#startedMs,
      // The wall clock can be set back.
      tookMs: Math.max(0, nowMs - this.#startedMs),
      reason,
      waits: this.#waits,
      movedPartitions,
    });
    this.#rebalances.length = Math.min(this.#rebalances.length, REBALANCES_KEPT);
    this.#reasons = [];
    this.#waits = [];
  }

  get rebalances(): readonly RebalanceDescription[] {
    return this.#rebalances;
  }

  lastMove(partition: string): ClassicPartitionMove | undefined {
    return this.#owners.get(partition);
  }
}
