/** Counts each broker's replicas as the image changes, so that no decision has to visit all partitions. */
import type { BrokerId } from '@relevo/base/ids';
import { targetReplicasOf } from '../moves/moves.ts';
import type { PartitionReplicaAssignment } from '../parts/assignment.ts';
import type { LiveOrSoftDeletedTopic } from './topic-image.ts';

/**
 * The number of replicas and preferred leaders on each broker that has any. Includes deleted topics
 * that can still be restored. A partition that is being reassigned counts with its target replicas.
 */
export type ReplicaCounts = ReadonlyMap<
  BrokerId,
  { readonly replicas: number; readonly leaders: number }
>;

/** Updates the brokers' replica counts after a metadata change. Returns the same object if none is affected. */
export function updateReplicaCounts(
  counts: ReplicaCounts,
  partitions: readonly {
    readonly before: PartitionReplicaAssignment | undefined;
    readonly after: PartitionReplicaAssignment;
  }[],
  purgedTopics: readonly LiveOrSoftDeletedTopic[],
): ReplicaCounts {
  const changed = new Map<BrokerId, { replicas: number; leaders: number }>();
  const count = (assignment: PartitionReplicaAssignment, sign: 1 | -1): void =>
    targetReplicasOf(assignment).forEach((id, position) => {
      let own = changed.get(id);
      if (own === undefined)
        changed.set(id, (own = { replicas: 0, leaders: 0, ...counts.get(id) }));
      own.replicas += sign;
      if (position === 0) own.leaders += sign;
    });
  for (const topic of purgedTopics) for (const partition of topic.partitions) count(partition, -1);
  for (const { before, after } of partitions) {
    if (before !== undefined && targetReplicasOf(before) === targetReplicasOf(after)) continue;
    if (before !== undefined) count(before, -1);
    count(after, 1);
  }
  if (changed.size === 0) return counts;
  return new Map([...new Map([...counts, ...changed])].filter(([, { replicas }]) => replicas > 0));
}
