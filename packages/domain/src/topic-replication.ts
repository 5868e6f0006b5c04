/** Sums up the replicas of a topic. Its partitions can differ, because each can be moved on its own. */

export interface TopicReplication {
  /** The replicas of the partition that has the fewest. */
  readonly replicationFactor: number;
  /** Set if other partitions have more. */
  readonly replicationFactorMax?: number | undefined;
}

export function topicReplicationOf(factors: readonly number[]): TopicReplication {
  const most = Math.max(0, ...factors);
  const fewest = Math.min(most, ...factors);
  return { replicationFactor: fewest, ...(most > fewest && { replicationFactorMax: most }) };
}
