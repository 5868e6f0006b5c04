import { NO_BROKER } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import type { ClusterImage } from '@relevo/controller/image';
import { preferredLeader } from '@relevo/controller/image';
import { minInSyncOf, replicationFactorOf } from '@relevo/controller/moves/moves';
import { rackPolicyOf } from '@relevo/controller/topics/racks';
import { topicSettings, type TopicSettings } from '@relevo/controller/settings/topic-config';

/** The number of partitions, and of those with each problem. */
export interface PartitionHealthCounts {
  readonly partitions: number;
  /**
   * The number of partitions with a replica out of sync. Replicas that a reassignment is still
   * adding do not count.
   */
  readonly underReplicated: number;
  /** Partitions without a leader. */
  readonly offline: number;
  /** The number of replicas whose logs cannot be used. */
  readonly offlineReplicas: number;
  /** Partitions with too few in-sync replicas or racks for acks=all. */
  readonly underMinIsr: number;
  /** The number of partitions not led by their preferred replica, except those being reassigned. */
  readonly notPreferred: number;
}

/** Counts all partitions, and those that are under-replicated, offline, and so on. */
export function partitionHealthCounts(
  image: ClusterImage,
  topicDefaults: TopicSettings,
): PartitionHealthCounts {
  const total = {
    partitions: 0,
    underReplicated: 0,
    offline: 0,
    underMinIsr: 0,
    notPreferred: 0,
    offlineReplicas: 0,
  };
  for (const topic of image.topicsById.values()) {
    const settings = topicSettings(topic.config, topicDefaults);
    const racks = rackPolicyOf(image, settings);
    for (const partition of topic.partitions) {
      const { isr, leader, move } = partition;
      total.partitions++;
      if (isr.length < replicationFactorOf(partition)) total.underReplicated++;
      if (!meetsMinInSyncReplicasAndRacks(isr, minInSyncOf(settings, partition), racks))
        total.underMinIsr++;
      if (leader === NO_BROKER) total.offline++;
      total.offlineReplicas += partition.offline.length;
      if (move === undefined && leader !== preferredLeader(partition)) total.notPreferred++;
    }
  }
  return total;
}
