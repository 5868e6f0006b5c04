/** Where the replicas of a partition are, and where they are moving. `../moves/moves.ts` has the rules. */
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { validateBrokerIdList, validateTextLength } from './limits.ts';
import type { UnbrandedValue } from './part.ts';

export interface PartitionReplicaAssignment {
  /**
   * The partition's replicas, at least one, with the preferred leader first. During a reassignment,
   * the target replicas come first, followed by the replicas that will be removed.
   */
  readonly replicas: readonly BrokerId[];
  /** The running reassignment, if there is one. */
  readonly move?: ReplicaMove | undefined;
  /**
   * Whether a user has chosen the partition's replicas, in which case the balancer leaves them
   * where they are.
   */
  readonly placedByHand?: boolean | undefined;
}

export interface ReplicaMove {
  /**
   * The replicas before the reassignment. Cancelling it restores these replicas, even if its target
   * (`to`) was changed in between.
   */
  readonly from: readonly BrokerId[];
  /** The replicas after the move, the preferred leader first. */
  readonly to: readonly BrokerId[];
  readonly reason: ReassignmentReason;
  /** The maximum copy rate of the move; 0 means no limit. */
  readonly bytesPerSecond: number;
  /** Reassignments with the same `limitId` share one rate limit. Empty if there is no limit. */
  readonly limitId: string;
}

const MOVE_REASONS = [
  'user',
  'replication-factor',
  'balance',
  'rack',
  'disk',
  'decommission',
  'lost-broker',
  // A reassignment back to the original replicas, which undoes a cancelled one. Needs
  // metadata.version 12.
  'cancel',
] as const;

/** Why a partition is being reassigned. Except with `user`, the controller has chosen the target brokers. */
export type ReassignmentReason = (typeof MOVE_REASONS)[number];

/**
 * Copies an assignment without the fields that are not set, so that equal assignments have equal
 * hashes and bytes.
 */
export const normalizeReplicaAssignment = ({
  replicas,
  move,
  placedByHand,
}: PartitionReplicaAssignment): PartitionReplicaAssignment => ({
  replicas,
  ...(move !== undefined && { move }),
  ...(placedByHand === true && { placedByHand }),
});

export const replicaAssignmentFromRecordFields = (
  fields: UnbrandedValue<PartitionReplicaAssignment>,
): PartitionReplicaAssignment =>
  normalizeReplicaAssignment({
    replicas: fields.replicas.map(brokerId),
    move: fields.move && parseMove(fields.move),
    placedByHand: fields.placedByHand,
  });

function parseMove({
  from,
  to,
  reason,
  bytesPerSecond,
  limitId,
}: UnbrandedValue<ReplicaMove>): ReplicaMove {
  const known = MOVE_REASONS.find((each) => each === reason);
  if (known === undefined) throw new RangeError('a move has an unknown reason');
  return { from: from.map(brokerId), to: to.map(brokerId), reason: known, bytesPerSecond, limitId };
}

export function validateReplicaAssignment({
  replicas,
  move,
}: PartitionReplicaAssignment): string | undefined {
  const problem = validateBrokerIdList(replicas, 1);
  if (problem !== undefined || move === undefined) return problem;
  const { from, to, bytesPerSecond, limitId } = move;
  if (!from.every((id) => replicas.includes(id)) || !to.every((id, at) => replicas[at] === id))
    return 'the replicas do not match their move';
  if (!Number.isSafeInteger(bytesPerSecond) || bytesPerSecond < 0)
    return 'the limit of a move is invalid';
  return (
    validateBrokerIdList(from, 1) ??
    validateBrokerIdList(to, 1) ??
    validateTextLength('the limit id', limitId, 0)
  );
}
