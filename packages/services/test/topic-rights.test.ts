/** What a client with only some rights sees and can do, on a simulated broker with the topics "open" and "secret". */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import { DeleteTopicsApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import {
  SimulatedCluster,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const REFUSED = 'TOPIC_AUTHORIZATION_FAILED';

interface Scene {
  readonly world: SimulationWorld;
  readonly ports: InjectableIoPorts;
  readonly client: Relevo;
  readonly kafka: KafkaBrokerConnection;
  readonly secretId: string;
  /** Takes away the rights that match, given as `action type:name`. */
  readonly deny: (rights: RegExp) => void;
}

const scenario = (run: (scene: Scene) => Promise<void>) => (): Promise<void> => {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  let denied = /^$/;
  const cluster = new SimulatedCluster(world, {
    brokers: 1,
    settings: () => ({
      'listener.kafka': `${simulatedBrokerHost(0)}:9092`,
      'auto.create.topics.enable': 'true',
      'default.replication.factor': '1',
    }),
    startOptions: () => ({
      authorizer: { allows: (_, action, type, name) => !denied.test(`${action} ${type}:${name}`) },
    }),
  });
  return world.run(async () => {
    cluster.bootAll();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    await client.admin.createTopic({ topic: 'open' });
    const { topicId: secretId } = await client.admin.createTopic({ topic: 'secret' });
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('plain').boot(resolve),
    );
    const kafka = await KafkaBrokerConnection.open({
      ports,
      address: `${simulatedBrokerHost(0)}:9092`,
      clientId: 'tool',
      requestTimeoutMs: 10_000,
      choose: (_, __, max) => max,
      onWrong: (error) => world.fail(error),
    });
    await run({ world, ports, client, kafka, secretId, deny: (rights) => (denied = rights) });
  });
};

test(
  'a hidden topic is in no listing, and is refused like one that does not exist',
  scenario(async ({ client: { admin }, kafka, secretId, deny }) => {
    deny(/topic:secret|cluster:|create topic:manual/);
    const told = async (...wanted: (string | { topicId: string })[]): Promise<string[]> => {
      const asked = wanted.map((one) =>
        typeof one === 'string' ? { name: one, topicId: ZERO_UUID } : { name: '', ...one },
      );
      const request = metadataRequest({ topics: asked.length === 0 ? null : asked });
      const { topics } = await kafka.call(MetadataApi, request);
      return topics.map(({ name, errorCode }) => `${name} ${errorCodeFromWireNumber(errorCode)}`);
    };
    expect(await told()).toEqual(['open NONE']);
    expect((await admin.listTopics()).map(({ topic }) => topic)).toEqual(['open']);
    expect(await told('secret', 'secret-2', 'manual', 'auto')).toEqual([
      ...[`secret ${REFUSED}`, `secret-2 ${REFUSED}`, `manual ${REFUSED}`, 'auto NONE'],
    ]);
    // Neither an id nor a similar name reveals it.
    expect(await told({ topicId: secretId })).toEqual([`null ${REFUSED}`]);
    const topics = [{ name: null, topicId: secretId }];
    const { responses } = await kafka.call(DeleteTopicsApi, {
      topics,
      topicNames: [],
      timeoutMs: 0,
    });
    expect(responses.map(({ errorCode }) => errorCodeFromWireNumber(errorCode))).toEqual([REFUSED]);
    expect(JSON.stringify(responses)).not.toContain('secret');
    await expect(admin.deleteTopic('secre')).rejects.toThrow('list the existing topics');
  }),
);

test(
  'a watch tells nothing more about a topic once the right is gone',
  scenario(async ({ world, ports, deny }) => {
    const told = new Set<string>();
    const channel = ports.transport.dial(simulatedBrokerGrpcAddress(0));
    channel.subscribe(
      MetadataService.watchMetadata,
      { topics: [] },
      {
        onMessage: ({ topics }) => topics.forEach(({ name }) => told.add(name)),
        onEnd: () => undefined,
      },
    );
    await world.until('it has both topics', () => told.size === 2, 1000);
    told.clear();
    deny(/describe topic:secret/);
    for (const topic of ['secret', 'open']) {
      const request = { topic, partitions: 5, assignment: [] };
      await channel.call(AdminService.createPartitions, request, { deadlineMs: 5000 });
    }
    await world.until('it is told of the change', () => told.has('open'), 1000);
    expect([...told]).toEqual(['open']);
  }),
);

test(
  'the SDK reports refusals, and takes a hidden topic neither for unknown nor for deleted',
  scenario(async ({ world, client, deny }) => {
    const record = { topic: 'secret', value: 'v' };
    const receipts = await client.producer({ receiptTokens: true }).send([record]);
    const refused = (call: Promise<unknown>, code = REFUSED): Promise<void> =>
      expect(call).rejects.toMatchObject({ code });
    deny(/cluster:|(read|write|delete|Configs) topic:secret/);
    await client.producer().send({ topic: 'open', value: 'v' });
    await refused(client.producer().send(record));
    await refused(
      client
        .consumer({ topics: ['secret'] })
        [Symbol.asyncIterator]()
        .next(),
    );
    await refused(client.admin.deleteRecords({ topic: 'secret', before: 'latest' }));
    expect((await client.admin.describeTopic('secret')).config).toEqual([]);
    deny(/./);
    await refused(client.producer().send(record));
    // Only a producer with options of its own asks for another id.
    await refused(client.producer({ lingerMs: 1 }).send(record), 'CLUSTER_AUTHORIZATION_FAILED');
    await refused(client.admin.verifyReceipts(receipts));
    const stranger = await bootSimulatedClient(world, 'stranger', [simulatedBrokerGrpcAddress(0)]);
    await refused(stranger.producer().send(record));
  }),
);

test(
  'a restore needs the rights to read and delete the old name, and to create the new one',
  scenario(async ({ client: { admin }, secretId: topicId, deny }) => {
    await admin.deleteTopic('secret');
    const restore = (topic = 'secret') => admin.restoreTopic(topic, { as: 'mine', topicId });
    for (const right of [
      /read topic:secret/,
      /delete (cluster:|topic:secret)/,
      /create (cluster:|topic:mine)/,
    ]) {
      deny(right);
      await expect(restore()).rejects.toMatchObject({ code: REFUSED });
    }
    deny(/topic:secret|cluster:/);
    expect(await admin.listDeletedTopics()).toEqual([]);
    await expect(admin.purgeTopic('secret')).rejects.toMatchObject({ code: REFUSED });
    // The id does not lead around the rights of the name.
    await expect(restore('open')).rejects.toThrow('no deleted topic');
    deny(/cluster:|(create|write) topic:secret/);
    expect(await restore()).toMatchObject({ topic: 'mine', topicId });
  }),
);
