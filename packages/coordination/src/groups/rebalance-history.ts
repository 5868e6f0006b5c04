/**
 * A group's history of rebalances, each with its reason and the partitions that it moved. The last
 * 100 are kept, plus each older one that was the last to move some partition.
 */
import { hasPartition } from './partitions.ts';
import type { RebalanceDescription } from './group-calls.ts';
import type { NewPartitionOwners } from './partitions.ts';

export const REBALANCES_KEPT = 100;

export interface Rebalance extends RebalanceDescription {
  /** How many ms after the start each moved partition reached its new owner, by topic id and partition. */
  readonly moves: ReadonlyMap<string, ReadonlyMap<number, number>>;
}

export interface LastPartitionOwnerChange {
  readonly epoch: number;
  readonly atMs: number;
}

export class RebalanceHistory {
  readonly #rebalances = new Map<number, Rebalance>();
  readonly #lastMoves = new Map<string, Map<number, LastPartitionOwnerChange>>();

  get(epoch: number): Rebalance | undefined {
    return this.#rebalances.get(epoch);
  }

  epochs(): Iterable<number> {
    return this.#rebalances.keys();
  }

  get lastMoves(): ReadonlyMap<string, ReadonlyMap<number, LastPartitionOwnerChange>> {
    return this.#lastMoves;
  }

  lastMove(topicId: string, partition: number): LastPartitionOwnerChange | undefined {
    return this.#lastMoves.get(topicId)?.get(partition);
  }

  hasMoves(topicId: string): boolean {
    return this.#lastMoves.has(topicId);
  }

  reasonOf(move: LastPartitionOwnerChange | undefined): string {
    return move === undefined ? '' : (this.#rebalances.get(move.epoch)?.reason ?? '');
  }

  /** The start time of the oldest rebalance in the history, or 0 if the history is empty. */
  get beginsMs(): number {
    return this.get(Math.min(...this.epochs()))?.startedMs ?? 0;
  }

  latest(): Rebalance[] {
    const newestFirst = [...this.#rebalances.values()].toSorted((a, b) => b.epoch - a.epoch);
    return newestFirst.slice(0, REBALANCES_KEPT);
  }

  set(epoch: number, rebalance: Rebalance | undefined): void {
    this.#forgetMoves(epoch);
    if (rebalance === undefined) {
      this.#rebalances.delete(epoch);
      return;
    }
    this.#rebalances.set(epoch, rebalance);
    for (const [topicId, partitions] of rebalance.moves) {
      const moves = this.#lastMoves.getOrInsertComputed(topicId, () => new Map());
      for (const [partition, afterMs] of partitions) {
        // Skip the partition if a newer rebalance has moved it. Rebalances can be replayed out of
        // order, because each is written to the log a second time when it completes.
        if ((moves.get(partition)?.epoch ?? 0) > epoch) continue;
        moves.set(partition, { epoch, atMs: rebalance.startedMs + afterMs });
      }
    }
  }

  /**
   * Returns the epochs of the old rebalances that can be dropped from the history. A rebalance is
   * kept if it was the last to move some partition, because it explains who owns that partition.
   */
  outdatedBy(
    epoch: number,
    moved: NewPartitionOwners,
    topics: { has(topicId: string): boolean },
  ): number[] {
    if (this.#rebalances.size < REBALANCES_KEPT) return [];
    const needed = new Set<number>();
    for (const [topicId, moves] of this.#lastMoves) {
      if (!topics.has(topicId)) continue;
      for (const [partition, move] of moves) {
        if (!hasPartition(moved, topicId, partition)) needed.add(move.epoch);
      }
    }
    const isOld = (old: number): boolean => old <= epoch - REBALANCES_KEPT;
    return [...this.#rebalances.keys()].filter((old) => isOld(old) && !needed.has(old));
  }

  #forgetMoves(epoch: number): void {
    for (const topicId of this.#rebalances.get(epoch)?.moves.keys() ?? []) {
      const moves = this.#lastMoves.get(topicId);
      if (moves === undefined) continue;
      for (const [partition, move] of moves) if (move.epoch === epoch) moves.delete(partition);
      if (moves.size === 0) this.#lastMoves.delete(topicId);
    }
  }
}
