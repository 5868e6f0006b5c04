/** Requests with many topics, and the limit for the replicas on a broker. */
import { Relevo } from '@relevo/client';
import { CreateTopicsApi, DeleteTopicsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import {
  deleteTopicState,
  deleteTopicsRequest,
} from '@relevo/kafka-protocol/gen/delete-topics-request';
import { kafkaErrorCode } from '@relevo/kafka-server/error-numbers';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

test('the topics of one request are one batch, in which each has its own outcome', async () => {
  const cluster = await TestCluster.start({ brokers: 1, settings: LONG_TIMEOUTS });
  onTestFinished(() => cluster.destroy());
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  const kafka = await KafkaConnection.open(cluster.kafka);
  onTestFinished(() => kafka.close());
  const create = async (names: readonly string[]): Promise<number[]> => {
    const topics = names.map((name) =>
      creatableTopic({ name, numPartitions: 1, replicationFactor: 1 }),
    );
    const answer = await kafka.call(CreateTopicsApi, createTopicsRequest({ topics }));
    return answer.topics.map(({ errorCode }) => errorCode);
  };
  const firstLine = (event: string): Promise<object> =>
    until(event, () =>
      cluster
        .broker(1)
        .logLines()
        .find((line) => line.event === event),
    );

  const names = Array.from({ length: 40 }, (_, number) => `t${number}`);
  expect(await create(['no name', ...names])).toEqual([
    kafkaErrorCode('INVALID_TOPIC_EXCEPTION'),
    ...names.map(() => 0),
  ]);
  expect(await firstLine('topic created')).toMatchObject({ topics: 40 });

  await relevo.admin.alterBrokerSettings({ set: { 'max.broker.partitions': 41 } });
  expect(await create(['t0', 'last', 'more'])).toEqual([
    kafkaErrorCode('TOPIC_ALREADY_EXISTS'),
    0,
    kafkaErrorCode('POLICY_VIOLATION'),
  ]);

  const deleted = names.slice(0, 10);
  const topics = deleted.map((name) => deleteTopicState({ name }));
  await kafka.call(DeleteTopicsApi, deleteTopicsRequest({ topics }));
  expect(await firstLine('topic deleted')).toMatchObject({ topics: 10 });
  await expect(relevo.admin.createPartitions('last', 2)).rejects.toThrow(
    /would have 42 replicas.*deleted topics count/,
  );

  await relevo.admin.alterBrokerSettings({ set: { 'deleted.topic.retention.ms': 0 } });
  expect(await firstLine('deleted topic purged')).toMatchObject({ topic: deleted.join() });
  await relevo.admin.createPartitions('last', 11);
});
