/** Where the state of groups is. Brokers and clients must agree, so that a client finds the coordinator by itself. */

/** The leader of a group's partition coordinates the group. */
export const GROUPS_TOPIC = '__consumer_offsets';

/** The leader of a share group's partition stores which of its jobs are finished. */
export const SHARE_STATE_TOPIC = '__share_group_state';

/** The internal topic in which a mirror stores the source cluster's consumer group state, for use in a failover. */
export const MIRROR_STATE_TOPIC = '__relevo_mirror_state';

/** Kafka's rule: the absolute value of Java's `String.hashCode`, modulo the number of partitions. */
export function groupPartition(group: string, partitionCount: number): number {
  let hash = 0;
  for (let index = 0; index < group.length; index++) {
    hash = (Math.imul(31, hash) + group.charCodeAt(index)) | 0;
  }
  // -2^31 has no positive counterpart.
  return (hash === -(2 ** 31) ? 0 : Math.abs(hash)) % partitionCount;
}
