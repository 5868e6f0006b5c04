/**
 * Which broker coordinates a group: the leader of the partition that has the group's state. So a client that watches the
 * metadata knows a new coordinator as soon as it is elected.
 */
import { GROUPS_TOPIC, coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import type { ClusterView } from '@relevo/client-connection/cluster-view';

export interface CoordinatorAddress {
  readonly address: string;
  /** The leader epoch of the internal topic's partition that this coordinator leads, or -1 if it is unknown. */
  readonly leaderEpoch: number;
}

/** Finds the coordinator of a group or transactional id in the metadata. Returns undefined if it is unknown. */
export function findCoordinatorInMetadata(
  view: ClusterView,
  key: string,
  stateTopic: string = GROUPS_TOPIC,
): CoordinatorAddress | undefined {
  const topic = view.topic(stateTopic);
  if (topic === undefined || topic.partitionCount === 0) return undefined;
  const partition = topic.partitions[coordinatorPartitionOfGroup(key, topic.partitionCount)];
  if (partition === undefined || partition.leader < 0) return undefined;
  const address = view.addressOf(partition.leader);
  return address === undefined ? undefined : { address, leaderEpoch: partition.leaderEpoch };
}
