import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import type { BrokerProcess, TestCluster } from './cluster.ts';
import { KafkaConnection } from './kafka-connection.ts';
import { until } from './wait.ts';

/** Waits until each running broker has all earlier changes. Kafka's clients ask any broker, and one may lag behind. */
export async function untilMetadataIsCurrent({ brokers }: TestCluster): Promise<void> {
  for (const broker of brokers.filter(({ running }) => running)) {
    await until(`current metadata on broker ${broker.id}`, () => catchesUp(broker));
  }
}

/** A broker catches up with the controller before it says that a topic does not exist. */
async function catchesUp({ kafkaAddress }: BrokerProcess): Promise<boolean> {
  const topics = [metadataRequestTopic({ name: 'never-created' })];
  const connection = await KafkaConnection.open(kafkaAddress);
  try {
    const request = metadataRequest({ topics, allowAutoTopicCreation: false });
    const response = await connection.call(MetadataApi, request);
    return response.topics[0]?.errorCode === ERROR_CODE_TABLE.UNKNOWN_TOPIC_OR_PARTITION.number;
  } finally {
    connection.close();
  }
}
