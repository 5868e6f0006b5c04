/** Partitions of a topic as clients of the Kafka protocol see them. */
import { NO_BROKER } from '@relevo/base/ids';
import type { TopicPartitionMetadata } from '@relevo/services/core/topic-metadata-service';
import type { AdvertisedBrokerEndpoint, KafkaClientState } from './api.ts';
import type { KafkaBrokerAddressResolver } from './endpoints.ts';
import { kafkaErrorCode } from './error-numbers.ts';

export interface KafkaPartitionMetadata {
  readonly errorCode: number;
  readonly partitionIndex: number;
  readonly leaderId: number;
  readonly leaderEpoch: number;
  readonly replicaNodes: readonly number[];
  readonly isrNodes: readonly number[];
  readonly offlineReplicas: readonly number[];
}

/** A partition as clients of `kafka.proxy` see it, with the proxy as leader and only replica. */
function seenAsOne(
  { leader, leaderEpoch, isr }: TopicPartitionMetadata,
  partitionIndex: number,
  { nodeId }: AdvertisedBrokerEndpoint,
): KafkaPartitionMetadata {
  const isLed = leader !== NO_BROKER;
  return {
    errorCode: isLed ? 0 : kafkaErrorCode('LEADER_NOT_AVAILABLE'),
    partitionIndex,
    leaderId: isLed ? nodeId : -1,
    leaderEpoch,
    replicaNodes: [nodeId],
    isrNodes: isr.length > 0 ? [nodeId] : [],
    offlineReplicas: [],
  };
}

/**
 * Returns a function that describes partitions for this client. Use it for one request only,
 * because the brokers that the client can reach are looked up once.
 */
export function createPartitionDescriber(
  endpoints: KafkaBrokerAddressResolver,
  client: KafkaClientState,
): (partition: TopicPartitionMetadata, partitionIndex: number) => KafkaPartitionMetadata {
  const { onlyBroker } = client;
  if (onlyBroker !== undefined)
    return (partition, index) => seenAsOne(partition, index, onlyBroker);
  const reachable = new Set<number>(endpoints.all(client).map(({ nodeId }) => nodeId));
  return ({ leader, leaderEpoch, replicas, isr, offline }, partitionIndex) => {
    const isLed = leader !== NO_BROKER && reachable.has(leader);
    return {
      errorCode: isLed ? 0 : kafkaErrorCode('LEADER_NOT_AVAILABLE'),
      partitionIndex,
      leaderId: isLed ? leader : -1,
      leaderEpoch,
      replicaNodes: replicas,
      isrNodes: isr,
      offlineReplicas: replicas.filter((id) => offline.includes(id) || !reachable.has(id)),
    };
  };
}
