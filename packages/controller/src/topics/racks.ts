/**
 * The settings `min.insync.racks` and `leader.preferred.racks` of a topic.
 *
 * The controller keeps the replicas of each partition sorted by the preference. So the first replica
 * is still the preferred leader for elections, the balancer, metrics and Kafka's tools.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { describeRackShortage, distinctRacksOf, spansMinInSyncRacks } from '@relevo/base/in-sync';
import type { MinInSyncRacksRule } from '@relevo/base/in-sync';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '../image.ts';
import { removingReplicasOf, targetReplicasOf } from '../moves/moves.ts';
import type { PartitionReplicaAssignment } from '../parts/assignment.ts';
import type { TopicSettings } from '../settings/topic-config.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';

export interface RackPolicy extends MinInSyncRacksRule {
  /** The racks in which partition leaders should be (`leader.preferred.racks`), the most preferred first. */
  readonly preferred: readonly string[];
}

export const rackPolicyOf = ({ brokers }: ClusterImage, settings: TopicSettings): RackPolicy => ({
  brokers,
  minRacks: settings.minInsyncRacks,
  preferred: preferredRacksOf(settings),
});

const preferredRacksOf = ({ leaderPreferredRacks }: TopicSettings): string[] =>
  leaderPreferredRacks === ''
    ? []
    : leaderPreferredRacks.split(',').flatMap((rack) => rack.trim() || []);

/**
 * The position of the broker's rack in `leader.preferred.racks`; a lower rank makes a better
 * leader. All racks that are not listed share the last rank.
 */
export function leaderRackRank(id: BrokerId, { preferred, brokers }: RackPolicy): number {
  if (preferred.length === 0) return 0;
  const rank = preferred.indexOf(brokers.get(id)?.rack ?? '');
  return rank < 0 ? preferred.length : rank;
}

/**
 * Sorts brokers by `leader.preferred.racks`, the best first. Those of the same rank keep their
 * order.
 */
export const sortByLeaderRackRank = (ids: readonly BrokerId[], policy: RackPolicy): BrokerId[] =>
  ids.toSorted((a, b) => leaderRackRank(a, policy) - leaderRackRank(b, policy));

/**
 * Sorts the replicas by `leader.preferred.racks`. Replicas that a running reassignment will remove
 * stay last.
 */
export function replicasByPreferredRack(
  assignment: PartitionReplicaAssignment,
  policy: RackPolicy,
): PartitionReplicaAssignment {
  if (policy.preferred.length === 0) return assignment;
  const { move, placedByHand } = assignment;
  const to = sortByLeaderRackRank(targetReplicasOf(assignment), policy);
  const replicas = [...to, ...sortByLeaderRackRank(removingReplicasOf(assignment), policy)];
  return { replicas, move: move && { ...move, to }, placedByHand };
}

/**
 * Returns the replica that should take over from a healthy leader, if any. That is the preferred
 * replica or, if it may not lead, a replica whose rack comes before the leader's in
 * `leader.preferred.racks`.
 */
export function leadershipHandBackTarget(
  { replicas, leader }: { readonly replicas: readonly BrokerId[]; readonly leader: BrokerId },
  mayLead: (id: BrokerId) => boolean,
  policy: RackPolicy | undefined,
): BrokerId | undefined {
  const first = replicas.find(mayLead);
  if (first === undefined || first === leader) return undefined;
  const isBetter =
    policy !== undefined && leaderRackRank(first, policy) < leaderRackRank(leader, policy);
  return isBetter || first === replicas[0] ? first : undefined;
}

/** Throws INVALID_CONFIG if new settings name an unknown rack, or set `min.insync.racks` too high to be met. */
export function checkRackSettings(
  image: ClusterImage,
  { before, after }: { readonly before: TopicSettings; readonly after: TopicSettings },
  topic?: LiveOrSoftDeletedTopic,
): void {
  const known = distinctRacksOf(image.brokers.keys(), image);
  const accepted = [...known, ...preferredRacksOf(before)];
  const refuse = (what: string): ApiError => {
    const racks =
      known.length === 0 ? 'no broker has a rack' : `the racks are ${known.toSorted().join(', ')}`;
    return new ApiError(
      'INVALID_CONFIG',
      `${what}, but ${racks}: change it, or set broker.rack on the brokers`,
    );
  };
  const unknown = preferredRacksOf(after).find((rack) => !accepted.includes(rack));
  if (unknown !== undefined) throw refuse(`leader.preferred.racks has "${unknown.slice(0, 100)}"`);
  if (after.minInsyncRacks <= before.minInsyncRacks) return;
  if (after.minInsyncRacks > known.length)
    throw refuse(`min.insync.racks is ${after.minInsyncRacks}`);
  const policy = rackPolicyOf(image, after);
  topic?.partitions.map(targetReplicasOf).forEach((replicas, number) => {
    if (spansMinInSyncRacks(replicas, policy)) return;
    throw new ApiError(
      'INVALID_CONFIG',
      `${partitionName(topicLabelOf(topic), number)} would refuse all writes with acks=all. Its replicas span ` +
        `${describeRackShortage(replicas, policy)}: first move or add replicas, or give that topic a lower value`,
    );
  });
}
