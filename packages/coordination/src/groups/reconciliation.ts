/**
 * Moves a member towards its target assignment, one step per heartbeat (KIP-848). A partition goes to
 * its new owner only after the old owner has stopped reading it (invariant G1).
 *
 *   state      │ heartbeat                               │ next
 *   ───────────┼─────────────────────────────────────────┼───────────────────────────────────────
 *   stable     │ is in the target epoch                  │ stable
 *              │ is in an earlier one                    │ (step)
 *   unrevoked  │ still has what it was told to give up,  │ unrevoked; after the rebalance timeout
 *              │ or does not say                         │ the member is removed
 *              │ has given it up                         │ (step)
 *   unreleased │ any                                     │ (step)
 *
 *   step: the member has partitions that are not in its target and that it has not yet given up
 *             → unrevoked, in the same epoch, without new partitions
 *         otherwise it gets those of its target that nobody else has, and the target epoch
 *             → stable if that is all of them, else unreleased
 */
import type { OwnedPartitions, PartitionsByTopicId } from './partitions.ts';
import {
  NO_PARTITIONS,
  arePartitionsDisjoint,
  countPartitions,
  hasPartition,
} from './partitions.ts';

export type MemberReconciliationState = 'stable' | 'unrevoked' | 'unreleased';

export interface MemberAssignment {
  readonly state: MemberReconciliationState;
  readonly epoch: number;
  /** The member's epoch before the last change. It is still accepted, in case a heartbeat response was lost. */
  readonly previousEpoch: number;
  readonly assigned: OwnedPartitions;
  /** The partitions that the member still owns, but must give up. */
  readonly revoking: OwnedPartitions;
}

export const INITIAL_MEMBER_ASSIGNMENT: MemberAssignment = {
  state: 'stable',
  epoch: 0,
  previousEpoch: 0,
  assigned: NO_PARTITIONS,
  revoking: NO_PARTITIONS,
};

export interface MemberReconciliationInput {
  readonly epoch: number;
  readonly target: PartitionsByTopicId;
  /** The partitions that the member reports as owned, or undefined if its heartbeat omits them. */
  readonly reported: PartitionsByTopicId | undefined;
  /** True if another member has the partition, or has not yet given it up. */
  isTaken(topicId: string, partition: number): boolean;
}

/** Moves a member one step towards its target assignment. Returns `current` itself if nothing changes. */
export function reconcileMemberAssignment(
  current: MemberAssignment,
  goal: MemberReconciliationInput,
): MemberAssignment {
  if (current.state === 'stable' && current.epoch === goal.epoch) return current;
  if (current.state === 'unrevoked' && !hasGivenUp(current.revoking, goal)) return current;
  return step(current, goal);
}

/** True if the member would get or have to give up partitions with its next heartbeat. */
export function canAssignmentProgress(
  current: MemberAssignment,
  goal: MemberReconciliationInput,
): boolean {
  const next = reconcileMemberAssignment(current, { ...goal, reported: undefined });
  return next !== current && (next.state === 'unrevoked' || !isSame(current, next));
}

/** Whether two assignments have the same size. Use it to test equality only if one contains the other. */
const isSame = (a: MemberAssignment, b: MemberAssignment): boolean =>
  countPartitions(a.assigned) === countPartitions(b.assigned) &&
  a.revoking.size === b.revoking.size;

const hasGivenUp = (revoking: OwnedPartitions, goal: MemberReconciliationInput): boolean =>
  goal.reported !== undefined && arePartitionsDisjoint(goal.reported, revoking);

function step(current: MemberAssignment, goal: MemberReconciliationInput): MemberAssignment {
  const assigned = new Map<string, Map<number, number>>();
  const revoking = new Map<string, Map<number, number>>();
  for (const [topicId, partitions] of current.assigned) {
    for (const [partition, since] of partitions) {
      const keeps = hasPartition(goal.target, topicId, partition);
      put(keeps ? assigned : revoking, topicId, partition, since);
    }
  }
  const previousEpoch = current.epoch;
  if (revoking.size > 0 && !hasGivenUp(revoking, goal)) {
    return { state: 'unrevoked', epoch: current.epoch, previousEpoch, assigned, revoking };
  }

  let isComplete = true;
  for (const [topicId, partitions] of goal.target) {
    for (const partition of partitions) {
      if (hasPartition(assigned, topicId, partition)) continue;
      if (goal.isTaken(topicId, partition)) isComplete = false;
      else put(assigned, topicId, partition, goal.epoch);
    }
  }
  const next: MemberAssignment = {
    state: isComplete ? 'stable' : 'unreleased',
    epoch: goal.epoch,
    previousEpoch,
    assigned,
    revoking: NO_PARTITIONS,
  };
  return isUnchanged(current, next) ? current : next;
}

/** Whether reconciling has left a member's state, epoch and partitions unchanged. */
const isUnchanged = (current: MemberAssignment, next: MemberAssignment): boolean =>
  current.state === next.state && current.epoch === next.epoch && isSame(current, next);

function put(
  owned: Map<string, Map<number, number>>,
  topicId: string,
  partition: number,
  since: number,
): void {
  const partitions = owned.get(topicId);
  if (partitions === undefined) owned.set(topicId, new Map([[partition, since]]));
  else partitions.set(partition, since);
}
