/** Clients fill each budget of a tiny heap. Newcomers then wait, and those who came earlier go on. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { joinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
  offsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { publish, subscribe, visit } from '../stages/mirror-devices.ts';

const WAIT = 'COORDINATOR_LOAD_IN_PROGRESS';
const CALLER = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'http',
};

async function start(world: SimulationWorld) {
  const settings = (id: number) => ({
    ...Object.fromEntries(
      Object.entries(SIMULATED_KAFKA_LISTENER_SETTINGS).map(([key, value]) => [
        key,
        value.replace('{host}', `broker-${id}`),
      ]),
    ),
    'default.replication.factor': '1',
    'listener.mqtt': '0.0.0.0:1883',
    'offsets.topic.num.partitions': '3',
    'transaction.state.log.num.partitions': '3',
  });
  const options = { brokers: 1, heapBytes: 160_000, settings };
  const cluster = new SimulatedCluster(world, options);
  await cluster.start();
  const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
  await relevo.admin.createTopic({ topic: 't', partitions: 1 });
  await relevo.producer().send({ topic: 't', value: 'first' });
  const metric = (name: string, kind: string) =>
    [...cluster.process(0).metrics.measured(`relevo_client_state_${name}`)].find(([key]) =>
      key.includes(kind),
    )?.[1];
  return { world, cluster, relevo, options, metric };
}

function staged(run: (stage: Awaited<ReturnType<typeof start>>) => Promise<void>) {
  const world = new SimulationWorld({ seed: 1, limitMs: 200_000 });
  return world.run(async () => run(await start(world)));
}

async function kafkaOf(world: SimulationWorld) {
  const { FindCoordinatorApi, InitProducerIdApi, JoinGroupApi, OffsetCommitApi } = apis;
  const versions = new Map([
    [FindCoordinatorApi.key, [3, 3]],
    [OffsetCommitApi.key, [8, 8]],
    [JoinGroupApi.key, [5, 5]],
  ] as const);
  const kafka = (await SimulatedKafkaClientFactory.start(world)).connect('user', {
    versions,
    requestTimeoutsMs: [10_000],
    bootstrap: ['broker-0:9092'],
  });
  await kafka.refresh(['t']);
  for (const keyType of [0, 1])
    await kafka.callAny(FindCoordinatorApi, findCoordinatorRequest({ key: 'a', keyType }));
  await world.sleep(500);
  const codeOf = ({ errorCode }) => errorCodeFromWireNumber(errorCode);
  const topics = [
    offsetCommitRequestTopic({
      name: 't',
      partitions: [offsetCommitRequestPartition({ committedOffset: 1 })],
    }),
  ];
  const member = {
    protocolType: 'p',
    protocols: [{ name: 'a', metadata: new Uint8Array() }],
    sessionTimeoutMs: 6_000,
    rebalanceTimeoutMs: 6_000,
  };
  return {
    init: async (transactionalId: string) =>
      codeOf(
        await kafka.call(
          0,
          InitProducerIdApi,
          initProducerIdRequest({ transactionalId, transactionTimeoutMs: 1_000 }),
        ),
      ),
    commit: async (groupId: string) =>
      codeOf(
        (await kafka.call(0, OffsetCommitApi, offsetCommitRequest({ groupId, topics }))).topics[0]
          .partitions[0],
      ),
    join: async (groupId: string) =>
      codeOf(await kafka.call(0, JoinGroupApi, joinGroupRequest({ groupId, ...member }))),
  };
}

/** Creates state under new names until the answer changes. Returns the accepted names, and that answer. */
async function fill(create: (name: string) => Promise<string>) {
  const [names, accepted] = [['n0'], await create('n0')];
  while (names.length < 150) {
    const answer = await create(`n${names.length}`);
    if (answer !== accepted) return { names, answer };
    names.push(`n${names.length}`);
  }
  throw new Error(`all got ${accepted}`);
}

test.each([
  ['transactional_ids', 'init'],
  ['offsets', 'commit'],
] as const)('new %s wait, and all others survive a restart with half the heap', (kind, call) =>
  staged(async ({ world, cluster, options, metric }) => {
    const create = (await kafkaOf(world))[call];
    const { names, answer } = await fill(create);
    expect([answer, metric('refusals_total', kind)]).toEqual([WAIT, 1]);

    await cluster.process(0).kill({ unsynced: 'lose' });
    options.heapBytes /= 2;
    await cluster.start();
    await world.sleep(5_000);
    expect(metric('bytes', kind)).toBeGreaterThan(1.9 * metric('budget_bytes', kind));
    for (const name of names) expect(await create(name)).toBe('NONE');
    expect(await create('another')).toBe(WAIT);
  }),
);

test('members wait until the sessions of others have ended', () =>
  staged(async ({ world, metric }) => {
    const { join } = await kafkaOf(world);
    expect((await fill(() => join('g'))).answer).toBe(WAIT);
    await world.until('all have left', () => metric('bytes', 'group_members') === 0, 10_000);
    expect(await join('g')).toBe('MEMBER_ID_REQUIRED');
  }));

test('a new group of the SDK reads once others are deleted, and an old one at once', () =>
  staged(async ({ world, relevo, metric }) => {
    const read = async (group: string) => {
      const consumer = relevo.consumer({ group, topics: ['t'], from: 'earliest' });
      const { value: record } = await consumer[Symbol.asyncIterator]().next();
      await consumer.commit();
      await consumer.close();
      return String(record.value);
    };
    let last = Promise.resolve('');
    const { names } = await fill((group) =>
      Promise.race([(last = read(group)), world.sleep(5_000).then(() => 'waits')]),
    );
    await relevo.producer().send({ topic: 't', value: 'second' });
    expect(await read('n0')).toBe('second');
    for (const group of names) await relevo.admin.deleteGroup(group);
    expect(await last).toBe('first');
    await relevo.admin.deleteGroup(`n${names.length}`);
    await world.sleep(500);
    expect(['groups', 'group_members', 'offsets'].map((kind) => metric('bytes', kind))).toEqual([
      0, 0, 0,
    ]);
  }));

test('at the budget, the longest idle of a flood of groups go, and no group of another name', () =>
  staged(async ({ world, cluster, relevo }) => {
    const { commit } = await kafkaOf(world);
    const reset = (group: string) =>
      relevo.admin.resetGroupOffsets({
        group,
        topics: [{ topic: 't' }],
        to: 'latest',
        execute: true,
      });
    await reset('billing');
    expect(await commit('legacy')).toBe('NONE');
    const { names } = await fill((group) =>
      Promise.race([
        reset(group).then(
          () => 'NONE',
          () => WAIT,
        ),
        world.sleep(500).then(() => WAIT),
      ]),
    );
    await world.sleep(61_000);

    const consumer = relevo.consumer({ group: 'shipping', topics: ['t'], from: 'earliest' });
    await world.within('a new group reads', 20_000, consumer[Symbol.asyncIterator]().next());
    await consumer.commit();
    await consumer.close();
    const left = (await relevo.admin.listGroups()).groups.map(({ group }) => group);
    const gone = names.filter((name) => !left.includes(name));
    expect(left).toEqual(expect.arrayContaining(['billing', 'legacy', 'shipping']));
    expect(gone).toEqual(names.slice(0, gone.length));
    expect(gone.length).toBeGreaterThan(0);
    // The last reset of the flood has waited for room too.
    expect(gone.length).toBeLessThanOrEqual(3);
    expect(cluster.process(0).metrics.values.get('relevo_groups_evicted_total')).toBe(gone.length);
  }));

test('a new queue waits, and an old one gets its jobs', () =>
  staged(async ({ world, relevo }) => {
    const work = async (group: string) => {
      const queue = relevo.queue({ group, topics: ['t'], from: 'earliest' });
      const { value: job } = await queue[Symbol.asyncIterator]().next();
      await job.accept();
      await queue.close();
      await world.sleep(500);
      return String(job.value);
    };
    const { answer } = await fill((group) =>
      Promise.race([work(group), world.sleep(5_000).then(() => 'waits')]),
    );
    expect(answer).toBe('waits');
    await relevo.producer().send({ topic: 't', value: 'second' });
    expect(await work('n0')).toBe('second');
  }));

test('a new idempotency key is refused, and a repeat gets its receipt', () =>
  staged(async ({ cluster }) => {
    const value = new Uint8Array(1);
    const send = (key: string) =>
      cluster.parts(0).stateless.keyedSends.send(CALLER, {
        topic: 't',
        key,
        source: [value],
        records: [{ value }],
      });
    const { answer } = await fill((key) =>
      send(key).then(
        () => 'sent',
        ({ code, message }) => `${code}: ${message}`,
      ),
    );
    expect(answer).toMatch(
      /^THROTTLED: .*budget for idempotency keys.*http.idempotency.retention.ms/,
    );
    const [{ overloads }] = (await cluster.parts(0).inspection.overview.resources(CALLER)).values();
    expect(overloads).toMatchObject([
      { resource: 'idempotency_keys', problem: expect.stringMatching(/10\d % full/) },
    ]);
    expect(await send('n0')).toMatchObject([{ offset: 1 }]);
  }));

test('takes over HTTP are refused until leases have ended', () =>
  staged(async ({ world, cluster, relevo }) => {
    await relevo.admin.createTopic({ topic: 'wide', partitions: 6 });
    for (let partition = 0; partition < 6; partition++)
      await relevo.producer().send({ topic: 'wide', partition, value: 'a' });
    const { signal } = new AbortController();
    const wanted = {
      topic: 'wide',
      limit: 100,
      leaseMs: 3_000,
      waitMs: 0,
      start: 'earliest',
      signal,
    };
    const { stateless, fetchBudget } = cluster.parts(0);
    const take = (group: string) =>
      stateless.groupTakes
        .take(CALLER, { ...wanted, group, reservation: fetchBudget.responses.reservation() })
        .then(
          () => 'taken',
          ({ message }) => message,
        );
    expect((await fill(take)).answer).toContain('budget for leases');
    await world.sleep(3_000);
    expect(await take('another')).toBe('taken');
  }));

test('a new MQTT session is refused, and an old one gets its messages', () =>
  staged(async (stage) => {
    const { answer } = await fill(async (id) => (await visit(stage, id, subscribe('door')))[0]);
    // Devices connect again after a close, but many give up after a CONNACK with an error.
    expect([answer, stage.metric('refusals_total', 'mqtt_sessions')]).toEqual([undefined, 1]);
    await visit(stage, { clientId: 'sensor', clean: true }, publish('open'));
    expect(await visit(stage, 'n0')).toEqual(['resumed', 'open']);
    expect(stage.metric('bytes', 'mqtt_subscriptions')).toBe(0);
  }));

test('MQTT keeps no new retained names and subscriptions, but replaces old ones', () =>
  staged(async (stage) => {
    const names = Array.from({ length: 60 }, (_, at) => `n${at}`);
    const retain = (payload: string) => (topic: string) =>
      publish(payload, { topic, retain: true });
    await visit(stage, 'sensor', ...names.map(retain('old')));
    await visit(stage, 'sensor', ...['n0', 'late'].map(retain('changed')));
    const seen = async (filter: string) =>
      (await visit(stage, { clientId: 'reader', clean: true }, subscribe(filter))).slice(2);
    expect([await seen('n0'), await seen('late')]).toEqual([['changed'], []]);
    await visit(stage, { clientId: 'reader', clean: true }, ...names.map(subscribe));
    expect(stage.metric('refusals_total', 'mqtt_subscriptions')).toBeGreaterThan(0);
  }));
