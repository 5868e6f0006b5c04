/** Sorts the partitions in a request by the brokers that lead them. */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';

interface NamedTopic {
  readonly name: string;
  /** Empty in versions that use names. */
  readonly topicId: string;
}

export interface LeadersDeps {
  readonly image: () => ClusterImage;
  readonly brokerId: BrokerId;
}

/** The leader of a partition. If there is none, this broker, which then answers why. */
export function leaderOf(
  { image, brokerId }: LeadersDeps,
  { name, topicId }: NamedTopic,
  partition: number,
): BrokerId {
  const { topicsByName, topicsById } = image();
  // An id that is no UUID is just not found.
  const topic = name === '' ? topicsById.get(topicId as Uuid) : topicsByName.get(name);
  const leader = topic?.partitions[partition]?.leader ?? NO_BROKER;
  return leader === NO_BROKER ? brokerId : leader;
}

/** `splitTopics` for topics that have a field `partitions`. */
export const splitPartitions = <Topic extends { readonly partitions: readonly unknown[] }>(
  topics: readonly Topic[],
  brokerOf: (topic: Topic, partition: Topic['partitions'][number]) => BrokerId,
): ReadonlyMap<BrokerId, readonly Topic[]> =>
  splitTopics(
    topics,
    ({ partitions }) => partitions,
    brokerOf,
    (topic, partitions) => ({ ...topic, partitions }),
  );

/** `withOnly` makes a topic that has only some of its partitions. */
export function splitTopics<Topic, Partition>(
  topics: readonly Topic[],
  partitionsOf: (topic: Topic) => readonly Partition[],
  brokerOf: (topic: Topic, partition: Partition) => BrokerId,
  withOnly: (topic: Topic, partitions: readonly Partition[]) => Topic,
): ReadonlyMap<BrokerId, readonly Topic[]> {
  const found = new Map<BrokerId, Topic[]>();
  for (const topic of topics) {
    const byBroker = new Map<BrokerId, Partition[]>();
    for (const partition of partitionsOf(topic)) {
      const broker = brokerOf(topic, partition);
      const known = byBroker.get(broker);
      if (known === undefined) byBroker.set(broker, [partition]);
      else known.push(partition);
    }
    for (const [broker, partitions] of byBroker) {
      const part = withOnly(topic, partitions);
      const known = found.get(broker);
      if (known === undefined) found.set(broker, [part]);
      else known.push(part);
    }
  }
  return found;
}
