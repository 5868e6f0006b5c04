/** The internal topics with group state, and the hash by which brokers and clients map a group to a partition. */

/** The topic with the state of groups. Each group maps to one partition, whose leader is its coordinator. */
export const GROUPS_TOPIC = '__consumer_offsets';

/** The internal topic that stores which records each share group has finished processing. */
export const SHARE_STATE_TOPIC = '__share_group_state';

/** The internal topic in which a mirror stores the source cluster's consumer group state, for use in a failover. */
export const MIRROR_STATE_TOPIC = '__relevo_mirror_state';

/** Kafka's rule: the absolute value of Java's `String.hashCode`, modulo the number of partitions. */
export function coordinatorPartitionOfGroup(group: string, partitionCount: number): number {
  let hash = 0;
  for (let index = 0; index < group.length; index++) {
    hash = (Math.imul(31, hash) + group.charCodeAt(index)) | 0;
  }
  // As in Kafka, treat -2^31 as 0, because its absolute value does not fit into an int32.
  return (hash === -(2 ** 31) ? 0 : Math.abs(hash)) % partitionCount;
}
