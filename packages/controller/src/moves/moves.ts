/**
 * How the replicas of a partition move (KIP-455). The new replicas are added first, and copy the log
 * like any follower. The decision that makes the last of them in sync also removes the old ones.
 *
 *   state   │ a new target                         │ cancel             │ the target is in sync
 *   ────────┼──────────────────────────────────────┼────────────────────┼──────────────────────
 *   at rest │ moving                               │ refused            │ -
 *   moving  │ moving, from the same old replicas   │ at rest, at `from` │ at rest, at `to`
 *
 * If a replica were removed while it still believes that it leads, the other replicas could commit
 * without it, and it would report a stale log end, which invariant P7 forbids. So such a replica is
 * removed only on the leader's proposal, and a cancel that would remove it becomes a reassignment
 * back to the old replicas.
 *
 * Until a move is done, the old replication factor counts: new replicas that are still empty do not
 * raise what acks=all needs. `buildPartitionChangeRecord` in `elections.ts` applies these rules to every change.
 */
import type { BrokerId } from '@relevo/base/ids';
import { normalizeReplicaAssignment } from '../parts/assignment.ts';
import type { PartitionReplicaAssignment, ReplicaMove } from '../parts/assignment.ts';
import type { PartitionImage } from '../parts/partitions.ts';
import { effectiveMinInSyncReplicas } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';

/**
 * The partition's replicas after its current reassignment, or its present replicas if none is
 * running.
 */
export const targetReplicasOf = ({
  replicas,
  move,
}: PartitionReplicaAssignment): readonly BrokerId[] => move?.to ?? replicas;

/** The replicas that the move adds. */
export const addingReplicasOf = ({ move }: PartitionReplicaAssignment): readonly BrokerId[] =>
  move?.to.filter((id) => !move.from.includes(id)) ?? [];

/**
 * Whether a reassignment is adding this replica, and the replica may still lack acknowledged
 * records: it is neither in sync nor an eligible leader.
 */
export const isAddingReplicaCatchingUp = (partition: PartitionImage, id: BrokerId): boolean =>
  addingReplicasOf(partition).includes(id) &&
  !partition.isr.includes(id) &&
  !partition.elr.includes(id);

/** The replicas that the partition loses when its reassignment completes. */
export const removingReplicasOf = ({
  replicas,
  move,
}: PartitionReplicaAssignment): readonly BrokerId[] =>
  move === undefined ? [] : replicas.slice(move.to.length);

/** Returns the partition's replication factor. During a reassignment, that is the original number of replicas. */
export const replicationFactorOf = ({ replicas, move }: PartitionReplicaAssignment): number =>
  (move?.from ?? replicas).length;

/** The number of in-sync replicas that acks=all needs. */
export const minInSyncOf = (
  settings: TopicSettings,
  partition: PartitionReplicaAssignment,
): number => effectiveMinInSyncReplicas(settings, replicationFactorOf(partition));

/**
 * Returns the assignment that starts a reassignment, or gives a running one a new target. Replicas
 * that were added only for the old target are dropped at once, except in-sync replicas and eligible
 * leaders: these hold all acknowledged records, and stay until the reassignment ends.
 */
export function assignmentMovingTo(
  partition: PartitionImage,
  move: Omit<ReplicaMove, 'from'>,
): PartitionReplicaAssignment {
  const { replicas, isr, elr, placedByHand } = partition;
  const from = partition.move?.from ?? replicas;
  const stays = (id: BrokerId): boolean =>
    from.includes(id) || isr.includes(id) || elr.includes(id);
  const removing = replicas.filter((id) => !move.to.includes(id) && stays(id));
  return { replicas: [...move.to, ...removing], move: { from, ...move }, placedByHand };
}

/** The replicas that have all acknowledged records. */
export interface ReplicasWithAllAckedRecords {
  /** The members of the ISR and the eligible leader replicas (ELR), except those whose log is offline. */
  readonly complete: readonly BrokerId[];
  /** The replicas that are in sync and could lead now. */
  readonly serving: readonly BrokerId[];
}

/**
 * Whether a reassignment can complete by removing its old replicas. All added replicas must be live
 * and in sync. Also, the partition must be left with as many in-sync replicas as it had originally,
 * unless the replication factor is being lowered. `minIsr` is the minimum ISR size afterwards.
 */
export function canCompleteReassignment(
  assignment: PartitionReplicaAssignment,
  copies: ReplicasWithAllAckedRecords,
  minIsr: number,
): boolean {
  const adding = addingReplicasOf(assignment);
  const isFilled = adding.every((id) => copies.serving.includes(id));
  if (!isFilled) return false;
  if (removingReplicasOf(assignment).length === 0) return true;
  const to = targetReplicasOf(assignment);
  const keeps = (ids: readonly BrokerId[], enough: number): boolean =>
    ids.filter((id) => to.includes(id)).length >=
    Math.max(1, Math.min(ids.length - adding.length, enough));
  // A cancellation moves the partition back to its original replicas. Require only one of them to
  // be in sync, so that it can complete while the others are down.
  const serving = assignment.move?.reason === 'cancel' ? 1 : to.length;
  return keeps(copies.serving, serving) && keeps(copies.complete, minIsr);
}

/** Returns the partition's replica assignment once its reassignment has completed. */
export const assignmentAfterMove = (
  assignment: PartitionReplicaAssignment,
): PartitionReplicaAssignment =>
  normalizeReplicaAssignment({
    replicas: targetReplicasOf(assignment),
    placedByHand: assignment.placedByHand === true || assignment.move?.reason === 'user',
  });
