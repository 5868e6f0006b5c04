/** Groups the partitions in a request by the brokers that lead them. */
import type { BrokerId } from '@relevo/base/ids';

/**
 * Splits a request's topics by the broker that each partition goes to. It is a shorthand for
 * `splitTopicsByBroker`, for topics with a `partitions` field.
 */
export const splitPartitionsByBroker = <Topic extends { readonly partitions: readonly unknown[] }>(
  topics: readonly Topic[],
  brokerOf: (topic: Topic, partition: Topic['partitions'][number]) => BrokerId,
): ReadonlyMap<BrokerId, readonly Topic[]> =>
  splitTopicsByBroker(
    topics,
    ({ partitions }) => partitions,
    brokerOf,
    (topic, partitions) => ({ ...topic, partitions }),
  );

/**
 * Splits the topics of a request by the broker that each partition goes to. `withOnly` copies a
 * topic with only the given partitions.
 */
export function splitTopicsByBroker<Topic, Partition>(
  topics: readonly Topic[],
  partitionsOf: (topic: Topic) => readonly Partition[],
  brokerOf: (topic: Topic, partition: Partition) => BrokerId,
  withOnly: (topic: Topic, partitions: readonly Partition[]) => Topic,
): ReadonlyMap<BrokerId, readonly Topic[]> {
  const found = new Map<BrokerId, Topic[]>();
  for (const topic of topics) {
    const byBroker = Map.groupBy(partitionsOf(topic), (partition) => brokerOf(topic, partition));
    for (const [broker, partitions] of byBroker) {
      const part = withOnly(topic, partitions);
      found.getOrInsert(broker, []).push(part);
    }
  }
  return found;
}
