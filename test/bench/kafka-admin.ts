/** Creates and deletes topics over the Kafka protocol. Kafka's own tool needs seconds to start. */
import { CreateTopicsApi, DeleteTopicsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import type { CreatableTopic } from '@relevo/kafka-protocol/gen/create-topics-request';
import {
  deleteTopicState,
  deleteTopicsRequest,
} from '@relevo/kafka-protocol/gen/delete-topics-request';
import { KafkaConnection } from '../lib/kafka-connection.ts';

const timeoutMs = 60_000;

/** Three replicas, or as many as a smaller cluster has brokers. */
export const replicasOn = (bootstrap: string): number => Math.min(3, bootstrap.split(',').length);

export function createTopic(bootstrap: string, topic: Partial<CreatableTopic>): Promise<void> {
  const request = createTopicsRequest({ topics: [creatableTopic(topic)], timeoutMs });
  return change(bootstrap, async (broker) => (await broker.call(CreateTopicsApi, request)).topics);
}

export function deleteTopic(bootstrap: string, name: string): Promise<void> {
  const request = deleteTopicsRequest({ topics: [deleteTopicState({ name })], timeoutMs });
  return change(
    bootstrap,
    async (broker) => (await broker.call(DeleteTopicsApi, request)).responses,
  );
}

async function change(
  bootstrap: string,
  ask: (broker: KafkaConnection) => Promise<readonly { readonly errorCode: number }[]>,
): Promise<void> {
  const broker = await KafkaConnection.open(bootstrap.split(',')[0] ?? '');
  const [result] = await ask(broker).finally(() => broker.close());
  if (result?.errorCode !== 0) throw new Error(`the broker refused: ${JSON.stringify(result)}`);
}
