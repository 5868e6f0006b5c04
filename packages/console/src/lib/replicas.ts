import type { Output } from '@relevo/http-api/api';
import { count } from './format.ts';

export type Placement = Output<'listPartitions'>['topics'][number]['partitions'][number];

/** The label of each replica role. The keys are also the names of CSS colors. */
export const ROLES = {
  leader: 'leader',
  follower: 'in sync',
  lagging: 'out of sync',
  moving: 'moving',
  offline: 'no leader',
};

export function roleOf(
  { leader, isr, adding, removing }: Placement,
  broker: number,
): keyof typeof ROLES {
  if (leader < 0) return 'offline';
  if (leader === broker) return 'leader';
  if (adding?.includes(broker) || removing?.includes(broker)) return 'moving';
  return isr.includes(broker) ? 'follower' : 'lagging';
}

export function describeReplica(partition: Placement, broker: number): string {
  const lag = partition.lag?.[partition.replicas.indexOf(broker)] ?? 0;
  return `${ROLES[roleOf(partition, broker)]}${lag > 0 ? `, ${count(lag)} behind` : ''}`;
}

/** Returns the replication factor, without the replicas that a reassignment is adding. */
export const factorOf = ({ replicas, adding = [] }: Placement): number =>
  replicas.length - adding.length;
