/**
 * Every RPC and every Kafka API asks Access. Only the broker that the client is connected to refuses,
 * so a route that leaves the check to the leader or the coordinator fails too.
 */
import { inspect } from 'node:util';
import { utf8Encode } from '@relevo/base/bytes';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { KAFKA_SETTINGS, proxySettings } from '@relevo/simulation/kafka/kafka-clients';
import { KafkaLink } from '@relevo/simulation/kafka/kafka-link';
import { CLUSTER_SECRET, SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { connectClient } from '@relevo/simulation/workload';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { grpcSamples, kafkaSamples } from '../lib/sample-requests.ts';

const GRPC = await grpcSamples();
const KAFKA = await kafkaSamples();

/** What a client needs before it can have rights. As in Kafka, that includes the brokers' addresses. */
const OPEN = new Set(['ApiVersions', 'DescribeCluster']);
/** These leave out what the caller may not see. */
const LISTINGS = /List(Groups|Queues|Transactions)$/;
const REFUSAL = /_AUTHORIZATION_FAILED|(?:[eE]rror|[cC]ode): (?:29|30|31|53)\b/;

function valuesFor(topicId: string, receipt: string, { clock, crc32c }) {
  const builder = new BatchBuilder(128);
  builder.append(null, utf8Encode('intruder'), NO_HEADERS, clock.wallMs());
  const batch = builder.build({}, crc32c);
  const named = (value, ...names: string[]) => Object.fromEntries(names.map((it) => [it, value]));
  const common = {
    ...named('orders', 'name', 'topic', 'topics', 'topicName', 'topicNames', 'resourceName'),
    ...named('billing', 'group', 'groupId', 'groups', 'groupsNames', 'groupIds'),
    ...named('payments', 'transactionalId', 'transactionalIds', 'v3AndBelowTransactionalId'),
    ...named(1_000, 'timeoutMs', 'maxBytes', 'partitionMaxBytes', 'transactionTimeoutMs'),
    ...named(-1, 'acks', 'leaderEpoch', 'replicationFactor'),
    start: 'earliest',
    ...named(1, 'maxRecords', 'limit', 'before', 'credit', 'committedOffset'),
    ...{ topicId, partitions: 0, memberId: 'member', rebalanceTimeoutMs: 10_000 },
  };
  const grpc = {
    ...common,
    ...{ batch, tokens: receipt, value: utf8Encode('intruder'), execute: true, earliest: true },
    ...named({ 'retention.ms': '1000' }, 'AlterTopicConfigRequest.set'),
    ...named(-1, 'lastEpoch'),
    ...named(null, 'assignment', 'headers', 'acknowledgements', 'current', 'owned'),
    ...named(null, 'ProduceRequest.transactionalId', 'DeleteTopicRequest.topicId'),
    ...named(2, 'CreateTopicRequest.partitions', 'CreatePartitionsRequest.partitions'),
    ...{ 'CreateTopicRequest.name': 'new', 'AlterQueueRequest.set': {}, holder: 'holder' },
  };
  const kafka = {
    ...common,
    ...{ records: batch, resourceType: 2, value: '1000', count: 2, numPartitions: 1 },
    ...named('billing', 'key', 'coordinatorKeys'),
    ...named('retention.ms', 'AlterableConfig.name', 'CreatableTopicConfig.name'),
    ...named(0, 'partitionIndexes', 'ConsumerGroupHeartbeatRequest.memberEpoch'),
    ...named(null, 'assignments', 'cursor', 'forgottenTopicsData', 'replicaState'),
    ...named(null, 'ProduceRequest.transactionalId', 'DeleteTopicState.name', 'topicNames'),
    ...named(null, 'acknowledgementBatches', 'ConsumerGroupHeartbeatRequest.topicPartitions'),
    ...{ 'CreatableTopic.name': 'new', subscribedTopicNames: 'orders', protocolType: 'consumer' },
    protocolName: 'range',
    ...{ sessionTimeoutMs: 10_000, clientSoftwareName: 'test', clientSoftwareVersion: '1' },
  };
  return { grpc, kafka };
}

/** Bytes appear as text, so that a record in a response is found. */
const textOf = (value: unknown): string =>
  inspect(
    JSON.parse(
      JSON.stringify(value, function (key) {
        const part = this[key];
        if (part instanceof Error) return { code: part.code, message: part.message };
        return part instanceof Uint8Array ? Buffer.from(part).toString('latin1') : part;
      }),
    ),
    { depth: null, breakLength: Infinity, maxArrayLength: null, maxStringLength: null },
  );

/** Runs `check` on a cluster with data. All that no request names is called "secret". */
function withData(isProxy: boolean, check: (stage) => Promise<void>): Promise<void> {
  const world = new World({ seed: 1, limitMs: 3_600_000 });
  const rules = { refusing: -1, questions: 0 };
  const parts = new Map();
  const cluster = new SimulatedCluster(world, {
    secrets: () => [CLUSTER_SECRET],
    settings: (id) => ({
      ...(isProxy ? proxySettings(id) : KAFKA_SETTINGS),
      'offsets.topic.num.partitions': '1',
      'transaction.state.log.num.partitions': '1',
    }),
    startOptions: (id) => ({
      authorizer: { allows: () => id !== rules.refusing || ++rules.questions < 0 },
    }),
    components: (id, _, ofBroker) => (parts.set(id, ofBroker), []),
  });
  return world.run(async () => {
    await cluster.start();
    const relevo = await connectClient(world, 'sdk', cluster.addresses);
    await relevo.admin.createTopic({ topic: 'secret-topic', partitions: 1 });
    const { topicId } = await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
    const record = { topic: 'orders', value: 'secret record' };
    const [{ token }] = await relevo.producer({ receiptTokens: true }).send([record, record]);
    for (const [transactionalId, group] of [
      ['payments', 'billing'],
      ['secret-id', 'secret-group'],
    ]) {
      await relevo.producer({ transactionalId }).transaction((tx) => void tx.send(record));
      await relevo.admin.resetGroupOffsets({
        group,
        topics: [{ topic: 'orders' }],
        to: 'earliest',
        execute: true,
      });
    }
    await relevo.admin.queues.alter({
      group: 'secret-queue',
      set: { 'share.delivery.count.limit': '3' },
    });
    await relevo.close();
    await world.sleep(5_000);

    const ports = await world.boot('client');
    const values = valuesFor(topicId, token, ports);
    const overGrpc = async (broker: number, { method, request }) => {
      const channel = ports.transport.dial(cluster.addresses[broker]);
      const seen = [];
      const note = (it) => void seen.push(it);
      const events = { onMessage: note, onEnd: note };
      const message = request(values.grpc);
      if (method.kind === 'unary') {
        await channel.call(method, message, { deadlineMs: 20_000 }).then(note, note);
      } else {
        if (method.kind === 'bidi') channel.open(method, events).send(message);
        else channel.subscribe(method, message, events);
        await world.sleep(1_000);
      }
      const text = textOf(seen);
      channel.close();
      return text;
    };
    const overKafka = async (broker: number, api) => {
      const link = await KafkaLink.open({
        ...{ ports, address: `${cluster.hosts[broker]}:9092`, clientId: 'test' },
        ...{ requestTimeoutMs: 20_000, choose: (_key, _min, max) => max },
        onWrong: (error) => world.fail(error),
      });
      const response = await link.call(api, api.message(values.kafka)).catch((error) => error);
      link.close();
      return textOf(response);
    };
    const versions = await overKafka(
      0,
      KAFKA.find(({ name }) => name === 'ApiVersions'),
    );
    const served = [...versions.matchAll(/apiKey: (\d+)/g)].map(([, key]) =>
      KAFKA.find((api) => api.key === Number(key)),
    );
    const routes = [
      ...(isProxy ? [] : GRPC).map((rpc) => [rpc.name, (id) => overGrpc(id, rpc)]),
      ...served.map((api) => [api.name, (id) => overKafka(id, api)]),
    ];
    /** The position in the metadata log, and the start and end of every partition. */
    const state = () => {
      const { index, topicsById } = parts.get(0).image();
      const logs = [...topicsById.values()].flatMap(({ id, name, partitions }) =>
        partitions.map(({ leader }, partition) => {
          const log = parts.get(leader).partitions.led({ topicId: id, partition });
          return `${name} ${log.logStartOffset} ${log.logEndOffset}`;
        }),
      );
      return [index, ...logs].join();
    };
    await check({ routes, rules, state, brokers: cluster.ids });
  });
}

test.each([false, true])(
  'a broker that refuses everything reveals and changes nothing (kafka.proxy: %s)',
  (isProxy) =>
    withData(isProxy, async ({ routes, rules, state, brokers }) => {
      expect(routes.length).toBeGreaterThanOrEqual(isProxy ? 50 : 101);
      const faults = [];
      for (const [name, send] of routes) {
        for (const broker of brokers) {
          Object.assign(rules, { refusing: broker, questions: 0 });
          const before = state();
          const answer = await send(broker);
          const fault = (what: string) =>
            faults.push(`${name} at ${broker} ${what}: ${answer.slice(0, 300)}`);
          if (answer.includes('secret')) fault('reveals data');
          if (state() !== before) fault('changes data');
          if (OPEN.has(name) || LISTINGS.test(name)) continue;
          if (rules.questions === 0) fault('asks for no operation of the table');
          else if (!REFUSAL.test(answer)) fault('does not say that it is refused');
        }
      }
      expect(faults.join('\n')).toBe('');
    }),
);

test('the same requests read and change data when they are allowed', () =>
  withData(false, async ({ routes, state, brokers }) => {
    const [revealing, changing] = [new Set(), new Set()];
    for (const [name, send] of routes.filter(
      ([route]) => !/Delete|Remove|Unregister|Alter/.test(route),
    )) {
      for (const broker of brokers) {
        const before = state();
        const answer = await send(broker);
        expect(answer).not.toMatch(REFUSAL);
        if (answer.includes('secret')) revealing.add(name);
        if (state() !== before) changing.add(name);
      }
    }
    const readers = ['Fetch', 'Fetch.Stream', 'Fetch.Consume', 'GroupAdmin.Consume', 'ListGroups'];
    expect([...revealing]).toEqual(expect.arrayContaining(readers));
    const writers = [
      'Produce',
      'Produce.Stream',
      'Produce.Send',
      'OffsetCommit',
      'Admin.CreateTopic',
    ];
    expect([...changing]).toEqual(expect.arrayContaining(writers));
  }));
