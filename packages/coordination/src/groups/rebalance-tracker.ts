/**
 * Tracks the partitions that a rebalance is moving between members. It determines which members to
 * prompt for a heartbeat, how long they wait for each other, and when the rebalance is complete.
 */
import type { ConsumerGroup } from './consumer-group.ts';
import type { ConsumerGroupDraft } from './consumer-group-draft.ts';
import { eachPartition, hasPartition } from './partitions.ts';
import type { NewPartitionOwners } from './partitions.ts';

interface Move {
  readonly topicId: string;
  readonly partition: number;
  /** The member that owned the partition before, if any. */
  from: string | undefined;
  /** The member that gets the partition, if any. */
  to: string | undefined;
  /** How long after the start of the rebalance the old owner released the partition. */
  releasedAfterMs: number | undefined;
  arrivedAfterMs: number | undefined;
  /** The member that was last prompted to send a heartbeat, in order to revoke or receive this partition. */
  told: string | undefined;
}

interface OpenRebalance {
  readonly startedMs: number;
  readonly moves: Move[];
}

export class RebalanceTracker {
  readonly #open = new Map<number, OpenRebalance>();

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  started(change: ConsumerGroupDraft, moved: NewPartitionOwners): void {
    for (const [epoch, { startedMs, moves }] of this.#open) {
      // A partition that the new rebalance moves no longer counts as part of an earlier, unfinished
      // rebalance.
      const left = moves.filter((move) => !hasPartition(moved, move.topicId, move.partition));
      this.#open.set(epoch, { startedMs, moves: left });
    }
    const moves: Move[] = [];
    for (const [topicId, owners] of moved) {
      for (const [partition, to] of owners) {
        moves.push(newMove(topicId, partition, change.ownerOf(topicId, partition), to));
      }
    }
    this.#open.set(change.epoch, { startedMs: change.now.wallMs, moves });
  }

  renamed(oldId: string, newId: string): void {
    for (const { moves } of this.#open.values()) {
      for (const move of moves) {
        if (move.from === oldId) move.from = newId;
        if (move.to === oldId) move.to = newId;
      }
    }
  }

  /** Rebuilds the state of a group's unfinished rebalances after a coordinator failover. */
  static resume(group: ConsumerGroup): RebalanceTracker {
    const watch = new RebalanceTracker();
    for (const { epoch, tookMs, startedMs, moves } of group.history.latest()) {
      if (tookMs !== undefined) continue;
      const left: Move[] = [];
      for (const [topicId, partition] of eachPartition(moves)) {
        if (group.history.lastMove(topicId, partition)?.epoch !== epoch) continue;
        const from = group.ownerOf(topicId, partition);
        left.push(newMove(topicId, partition, from, targetOwner(group, topicId, partition)));
      }
      watch.#open.set(epoch, { startedMs, moves: left });
    }
    return watch;
  }

  /** Records finished rebalances in `change`. Returns the members that can now release or take a partition. */
  progress(change: ConsumerGroupDraft): Set<string> {
    const ready = new Set<string>();
    for (const [epoch, open] of this.#open) {
      const afterMs = Math.max(0, change.now.wallMs - open.startedMs);
      let isComplete = true;
      for (const move of open.moves) {
        if (move.arrivedAfterMs !== undefined) continue;
        const owner = change.ownerOf(move.topicId, move.partition);
        if (owner !== move.from) move.releasedAfterMs ??= afterMs;
        if (owner === move.to) {
          move.arrivedAfterMs = afterMs;
          continue;
        }
        isComplete = false;
        const next = owner ?? move.to;
        if (next === undefined || next === move.told) continue;
        move.told = next;
        ready.add(next);
      }
      if (!isComplete) continue;
      this.#open.delete(epoch);
      complete(change, epoch, open, afterMs);
    }
    return ready;
  }
}

const newMove = (
  topicId: string,
  partition: number,
  from: string | undefined,
  to: string | undefined,
): Move => ({
  topicId,
  partition,
  from,
  to,
  releasedAfterMs: undefined,
  arrivedAfterMs: undefined,
  told: undefined,
});

function targetOwner(group: ConsumerGroup, topicId: string, partition: number): string | undefined {
  for (const [memberId, target] of group.targets) {
    if (hasPartition(target, topicId, partition)) return memberId;
  }
  return undefined;
}

function complete(
  change: ConsumerGroupDraft,
  epoch: number,
  open: OpenRebalance,
  tookMs: number,
): void {
  const rebalance = change.rebalance(epoch);
  if (rebalance === undefined) return;
  const moves = new Map<string, Map<number, number>>();
  const waits = new Map<string, { memberId: string; forMemberId: string; ms: number }>();
  for (const { topicId, partition, from, to, ...move } of open.moves) {
    const partitions = moves.get(topicId) ?? new Map<number, number>();
    moves.set(topicId, partitions.set(partition, move.arrivedAfterMs ?? tookMs));
    const ms = move.releasedAfterMs ?? 0;
    if (from === undefined || to === undefined || from === to || ms === 0) continue;
    const key = JSON.stringify([from, to]);
    if (ms > (waits.get(key)?.ms ?? 0)) waits.set(key, { memberId: from, forMemberId: to, ms });
  }
  change.setRebalance(epoch, { ...rebalance, tookMs, waits: [...waits.values()], moves });
}
