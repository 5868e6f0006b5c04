import { topicReplicationOf, type TopicReplication } from '@relevo/domain/topic-replication';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import { formatCount } from './format.ts';

export type ListedPartitionReplicas =
  HttpRouteOutput<'listPartitions'>['topics'][number]['partitions'][number];

/** The label of each replica role. The keys are also the names of CSS colors. */
export const REPLICA_ROLE_LABELS = {
  leader: 'leader',
  follower: 'in sync',
  lagging: 'out of sync',
  moving: 'moving',
  offline: 'no leader',
};

export function replicaRoleOf(
  { leader, isr, adding, removing }: ListedPartitionReplicas,
  broker: number,
): keyof typeof REPLICA_ROLE_LABELS {
  if (leader < 0) return 'offline';
  if (leader === broker) return 'leader';
  if (adding?.includes(broker) || removing?.includes(broker)) return 'moving';
  return isr.includes(broker) ? 'follower' : 'lagging';
}

export function replicaRoleAndLagText(partition: ListedPartitionReplicas, broker: number): string {
  const lag = partition.lag?.[partition.replicas.indexOf(broker)] ?? 0;
  return `${REPLICA_ROLE_LABELS[replicaRoleOf(partition, broker)]}${lag > 0 ? `, ${formatCount(lag)} behind` : ''}`;
}

/** Returns the replication factor, without the replicas that a reassignment is adding. */
export const replicationFactorOf = ({ replicas, adding = [] }: ListedPartitionReplicas): number =>
  replicas.length - adding.length;

/** Sums up the replicas that the partitions have once their reassignments are done. */
export const replicationOf = (partitions: readonly ListedPartitionReplicas[]): TopicReplication =>
  topicReplicationOf(
    partitions.map(({ replicas, removing = [] }) => replicas.length - removing.length),
  );

export const replicationText = ({
  replicationFactor,
  replicationFactorMax,
}: TopicReplication): string =>
  `${replicationFactor}${replicationFactorMax ? ` to ${replicationFactorMax}` : ''}`;
