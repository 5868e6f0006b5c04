/** What a restore does about the clients and the settings of the cluster before it. */
import { KAFKA_PRODUCER_RULES } from '@relevo/kafka-server/producer-rules';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { RELAY_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { MirrorStage } from '../stages/mirrors-stage.ts';

/** An empty cluster takes the addresses of this one, whose clients keep running. */
async function replace({ cluster, settings, world }: Stage, changed: Record<string, string> = {}) {
  Object.assign(settings, changed);
  for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
  for (const id of cluster.ids) {
    cluster.process(id).disk.wipe();
    cluster.reconfigure(id);
  }
  await cluster.start();
  await world.sleep(4000);
}

const teller = ({ relevo }: Stage) =>
  relevo.producer({ transactionalId: 'teller', transactionTimeoutMs: 900_000 });
const entry = (value: number, partition = 0) => ({ topic: 't', partition, value: `${value}` });

test.each(['at once', 'after a power cut', 'after a second restore'])(
  'a transaction that was open at the point cannot commit %s',
  (when) =>
    staged({}, async (stage) => {
      const { backups } = stage;
      await stage.create('t', {});
      const transfer = teller(stage).transaction(async (tx) => {
        await tx.send(entry(-5));
        const { id } = await backups.create();
        await tx.send(entry(5));
        await replace(stage);
        await backups.restoreCluster(id, { wait: when !== 'after a power cut' });
        if (when === 'after a power cut') await stage.restart();
        if (when !== 'after a second restore') return;
        const next = await backups.create();
        await replace(stage);
        await backups.restoreCluster(next.id);
      });
      await expect(transfer).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
      await teller(stage).transaction((tx) => tx.send(entry(1)));
      await stage.world.sleep(500);
      expect(await stage.read('t')).toEqual([1]);
    }),
);

test.each([0, 1])('a transaction that began %i epoch(s) after the point cannot commit', (epochs) =>
  staged({}, async (stage) => {
    await stage.create('t', {}, 2);
    const old = teller(stage);
    await old.transaction((tx) => tx.send(entry(1)));
    const { id } = await stage.backups.create();
    if (epochs > 0) await old.transaction((tx) => tx.send(entry(2)));
    const transfer = old.transaction(async (tx) => {
      await tx.send(entry(-5));
      await replace(stage);
      await stage.backups.restoreCluster(id);
      // A successor must not get the epoch that the old producer has reached.
      if (epochs > 0) await teller(stage).transaction(() => undefined);
      await tx.send(entry(5, 1));
    });
    await expect(transfer).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(await stage.read('t')).toEqual([1]);
  }),
);

const FENCED = { code: 'PRODUCER_FENCED', message: expect.stringContaining('was restored') };

test.each([
  ['the same id', {}],
  ['another id', { 'cluster.id': 'next' }],
  ['a wait for its restore', { 'backup.restore.wait': 'true' }],
])('a cluster with %s fences the producers from before and after the point', (_, settings) =>
  staged({}, async (stage) => {
    await stage.create('t', {}, 2);
    const client = stage.relevo;
    // With the same default options, both would have one id.
    const [early, late] = [client.producer(), client.producer({ lingerMs: 0 })];
    await early.send(entry(0));
    await stage.backups.create();
    await stage.restart();
    await late.send(entry(-1));
    await replace(stage, settings);
    await stage.backups.restoreCluster('latest');
    await stage.create('new', {});
    await stage.restart();
    for (const producer of [early, late]) {
      for (const record of [entry(-2), entry(-3), entry(-4, 1), { topic: 'new', value: '-5' }])
        await expect(producer.send(record)).rejects.toMatchObject(FENCED);
    }
    expect(await client.producer().send({ topic: 'new' })).toMatchObject({ offset: 0 });
    await stage.write('t', 1, 2);
    expect(await stage.read('t')).toEqual([0, 1]);
  }),
);

/** Hands a Kafka client's or a service's batch to the leader, and returns the outcome's code. */
function append(stage: Stage, topic: string, producerId: number, kind?: 'kafka' | 'relay') {
  const producerRules = kind && { kafka: KAFKA_PRODUCER_RULES, relay: RELAY_PRODUCER_RULES }[kind];
  const builder = new BatchBuilder(100);
  builder.append(null, '0', NO_HEADERS, 0);
  const batch = builder.build({ producerId, producerEpoch: 0, baseSequence: 0 }, crc32c);
  const { at, io } = stage.led(topic);
  const options = { origin: 'client', acks: -1, leaderEpoch: -1, timeoutMs: 5000 } as const;
  return new Promise((done) =>
    io.append(at, batch, { ...options, producerRules }, (outcome) =>
      done(outcome.kind === 'refused' ? outcome.code : 'NONE'),
    ),
  );
}

test('old producer ids stay valid for the brokers themselves, and in a promoted mirror', () =>
  staged({ 'listener.kafka': '{host}:9092' }, async (old) => {
    await old.create('t', {});
    await old.backups.create();
    await old.create('moved', {});
    const fresh = await old.another('second', 3);
    await fresh.backups.restoreCluster('latest');
    await fresh.create('new', {});
    const mirror = new MirrorStage(old, fresh);
    await mirror.create({ topics: ['moved'] });
    await mirror.untilCopied('moved');
    await mirror.mirrors.promote('old', { execute: true, quietMs: 200 });
    await mirror.until('moved', ({ state }) => state === 'promoted');
    await fresh.restart();
    expect(await append(fresh, 't', 1, 'kafka')).toBe('PRODUCER_FENCED');
    expect(await append(fresh, 'new', 1, 'kafka')).toBe('PRODUCER_FENCED');
    expect(await append(fresh, 't', 2 ** 52, 'kafka')).toBe('LEADER_NOT_AVAILABLE');
    expect(await append(fresh, 'moved', 1, 'kafka')).toBe('NONE');
    expect(await append(fresh, 't', 2, 'relay')).toBe('NONE');
    expect(await append(fresh, 't', 3)).toBe('NONE');
  }));

test('a producer of a restored cluster cannot write after the same point is restored again', () =>
  staged({}, async (stage) => {
    await stage.create('t', {});
    const { id } = await stage.backups.create();
    const restore = async () => {
      await replace(stage);
      await stage.backups.restoreCluster(id);
      const producer = stage.relevo.producer({ deliveryTimeoutMs: 30_000 });
      await producer.send(entry(0));
      return producer;
    };
    const first = await restore();
    await restore();
    await expect(first.send(entry(1))).rejects.toThrow('was restored');
    expect(await stage.read('t')).toEqual([0]);
  }));

test('a leader ends the open transactions without waiting for their coordinator', () =>
  staged({ 'archive.range.bytes': '1000000' }, async (old) => {
    await old.create('t', {});
    await teller(old).transaction(async (tx) => {
      await tx.send(entry(-5));
      await old.write('t', 0, 1);
      await old.backups.create();
    });
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect(await fresh.read('t')).toEqual([0]);
    // Two records, the leader's marker, and the coordinator's.
    await fresh.world.sleep(1000);
    expect(await fresh.offset('t', 'latest')).toBe(4);
  }));

test('groups and queues come back with their offsets, but without members', () =>
  staged({ 'share.coordinator.state.topic.num.partitions': '1' }, async (old) => {
    await old.create('t', {});
    await old.write('t', 0, 5);
    const options = { group: 'g', topics: [/^t$/], from: 'earliest', instanceId: 'a' } as const;
    void old.relevo.consumer(options).run({ handler: () => undefined });
    void old.relevo.queue({ group: 'q', topics: ['t'] }).run({ handler: () => undefined });
    await old.world.sleep(8000);
    await old.backups.create();
    const counts = async ({ admin }: Stage) => [
      (await admin.describeGroup('g')).members.length,
      (await admin.queues.describe('q')).workers.length,
    ];
    expect(await counts(old)).toEqual([1, 1]);

    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect(await counts(fresh)).toEqual([0, 0]);
    await fresh.write('t', 5, 6);
    const consumer = fresh.relevo.consumer(options);
    expect((await consumer[Symbol.asyncIterator]().next()).value.offset).toBe(5);
    expect((await fresh.admin.describeGroup('g')).epoch).toBeGreaterThan(10_000);
  }));

test('failed and deleted jobs come back as such, also without their errors', () =>
  staged({ 'share.coordinator.state.topic.num.partitions': '1' }, async (old) => {
    await old.create('t', {});
    await old.admin.queues.create('q', { topics: ['t'] });
    await old.write('t', 0, 3);
    await old.admin.deleteRecords({ topic: 't', before: 1 });
    void old.relevo
      .queue({ group: 'q', topics: ['t'], resultRetentionMs: 0 })
      .run({ handler: (job) => (job.offset === 1 ? job.reject() : undefined) });
    await old.world.sleep(8000);
    await old.backups.create();
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect((await fresh.admin.queues.failed('q')).jobs).toMatchObject([
      { offset: 1, state: 'failed' },
      { offset: 0, state: 'deleted' },
    ]);
  }));

test('damage in the log of a coordinator is named, and does not keep the topics away', () =>
  staged({ 'archive.range.bytes': '1024' }, async (old) => {
    await old.create('t', {});
    const producer = teller(old);
    for (const value of numbers(0, 10)) await producer.transaction((tx) => tx.send(entry(value)));
    await old.world.sleep(1000);
    await old.backups.create();
    const folder = Buffer.from(old.led('__transaction_state').at.topicId, 'base64url');
    old.store.damage(old.store.keys(`/ranges/${folder.toString('hex')}/`)[0], 70);
    const fresh = await old.another('second', 1);
    const { warnings } = await fresh.backups.restoreCluster('latest', { wait: false });
    expect(warnings.join()).toContain('the clients of __transaction_state-0 are not fenced');
    expect(await fresh.read('t')).toEqual(numbers(0, 10));
  }));

const FOREVER = { 'log.retention.ms': '-1', 'backup.restore.pause.ms': '0' };
const configOf = ({ cluster }: Stage, topic: string) =>
  Object.fromEntries(cluster.parts(0)?.image().topicsByName.get(topic)?.config ?? []);

test('a restored cluster keeps the limits of retention that its own files would lower', () =>
  staged({ ...FOREVER, 'log.retention.bytes': '100000' }, async (old) => {
    const topics = { t: {}, own: { 'retention.ms': 5 }, table: { 'cleanup.policy': 'compact' } };
    for (const [topic, config] of Object.entries(topics)) await old.create(topic, config);
    await old.write('t', 0, 5);
    const offsets = [{ topic: 't', partition: 0, offset: 3 }];
    await old.admin.resetGroupOffsets({ group: 'g', to: { offsets }, execute: true });
    await old.backups.create();

    const fresh = await old.another('second', 3, {
      'log.retention.ms': '1000',
      'log.retention.bytes': '-1',
      'offsets.retention.minutes': '1',
    });
    const { warnings } = await fresh.backups.restoreCluster('latest', { validateOnly: true });
    expect(warnings).toEqual([
      expect.stringMatching(/^retention.ms=-1 is set on "t" as /),
      expect.stringMatching(/^offsets.retention.minutes=10080 is set/),
    ]);
    await fresh.backups.restoreCluster('latest');
    await fresh.world.sleep(5000);
    expect(await fresh.read('t')).toEqual(numbers(0, 5));
    expect(Object.keys(topics).map((topic) => configOf(fresh, topic))).toEqual([
      { 'retention.ms': '-1' },
      { 'retention.ms': '5' },
      topics.table,
    ]);
    expect([...(fresh.cluster.parts(0)?.image().brokerSettings.values() ?? [])]).toEqual([
      new Map([['offsets.retention.minutes', '10080']]),
    ]);
  }));

test('a restored topic keeps the default that was lowered after the point', () =>
  staged(FOREVER, async (stage) => {
    await stage.create('t', {});
    await stage.backups.create();
    await stage.admin.alterBrokerSettings({ set: { 'log.retention.bytes': '1' } });
    await stage.backups.restoreTopic('latest', { topic: 't', as: 'copy' });
    expect(configOf(stage, 'copy')).toEqual({ 'retention.bytes': '-1' });
  }));

test('the files of the brokers count, not that of a node that is only a controller', () =>
  staged({}, async (stage) => {
    const { world, store } = stage;
    const start = async (name: string, ofBroker: string, ofController: string) => {
      const settings = (id: number) => ({
        'process.roles': id === 0 ? 'broker' : 'controller',
        'log.retention.ms': id === 0 ? ofBroker : ofController,
      });
      const options = { store, name, brokers: 2, voters: [1], settings };
      const cluster = new SimulatedCluster(world, options);
      cluster.bootAll();
      await world.sleep(3000);
      return (await bootSimulatedClient(world, name, [cluster.addressOf(0)])).admin;
    };
    const [old, fresh] = [await start('old', '-1', '1000'), await start('fresh', '1000', '-1')];
    await old.createTopic({ topic: 't', assignment: [[0]] });
    const { warnings } = await fresh.backups.restoreCluster((await old.backups.create()).id);
    expect(warnings.join()).toContain('retention.ms=-1 is set on "t"');
  }));

const WAIT = { 'backup.restore.wait': 'true' };

test('clients wait with a cluster for its restore, and then go on', () =>
  staged({}, async (stage) => {
    const { relevo, world } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 5);
    await stage.backups.create();
    await replace(stage, { ...WAIT, 'cluster.id': 'next' });
    const seen: number[] = [];
    const consumer = relevo.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    void consumer.run({ handler: ({ offset }) => void seen.push(offset) });
    const writes = [
      relevo.producer().send(entry(5)),
      teller(stage).transaction((tx) => tx.send(entry(6))),
    ];
    await expect(stage.admin.createTopic({ topic: 'u', timeoutMs: 5000 })).rejects.toThrow(
      'waits for its restore',
    );
    await stage.backups.restoreCluster('latest');
    await Promise.all(writes);
    await world.until('the group has read all', () => seen.length === 7, 30_000);
    await stage.restart();
    await stage.create('u', {});
  }));

test('a cluster that has had a topic waits for no restore', () =>
  staged({}, async (stage) => {
    await stage.create('t', {});
    Object.assign(stage.settings, WAIT);
    for (const id of stage.cluster.ids) stage.cluster.reconfigure(id);
    await stage.restart();
    await stage.admin.deleteTopic('t', { purge: true });
    await expect(stage.create('u', {})).resolves.toBeDefined();
  }));

test('a client of the old cluster follows the metadata of a restored one with the same id', () =>
  staged({}, async (stage) => {
    await stage.create('t', {});
    const { id } = await stage.backups.create();
    for (const at of numbers(0, 50)) await stage.create(`later${at}`, {});
    await replace(stage);
    await stage.backups.restoreCluster(id);
    await stage.create('later0', {});
    await stage.write('later0', 0, 5);
    expect(await stage.read('later0')).toEqual(numbers(0, 5));
  }));

test('records that are deleted just after a restore stay deleted through a power cut', () =>
  staged({}, async (stage) => {
    await stage.create('t', {});
    await stage.write('t', 0, 15);
    await stage.admin.deleteRecords({ topic: 't', before: 5 });
    await stage.backups.create();
    await stage.backups.restoreTopic('latest', { topic: 't', as: 'copy' });
    await stage.admin.deleteRecords({ topic: 'copy', before: 10 });
    await stage.restart();
    expect(await stage.read('copy')).toEqual(numbers(10, 15));
  }));

test('a deadline for erasure that comes with the restore shortens the pause of retention', () =>
  staged({}, async (old) => {
    await old.admin.alterBrokerSettings({ set: { 'erasure.deadline.ms': 40_000 } });
    await old.create('t', { 'retention.ms': 5000 });
    await old.write('t', 0, 5);
    await old.backups.create();
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    await fresh.world.sleep(10_000);
    expect(await fresh.offset('t', 'earliest')).toBe(5);
  }));

test('a restore starts a timeline that leaves the old one at the point', () =>
  staged({}, async (old) => {
    const topicOf = ({ cluster }: Stage, name: string) =>
      cluster.parts(0)?.image().topicsByName.get(name);
    await old.create('t', {}, 2);
    await old.create('frozen', { 'topic.frozen': true });
    await old.write('t', 0, 5);
    await teller(old).transaction(async (tx) => {
      await tx.send(entry(5));
      await old.backups.create();
    });
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    for (const topic of ['t', 'frozen'])
      await old.backups.restoreTopic('latest', { topic, as: `${topic}-copy` });

    const fork = { id: topicOf(old, 't')?.id, ends: [6, 0], stables: [5, 0], committed: [] };
    const [restored, copy] = [
      topicOf(fresh, 't')?.history.timeline,
      topicOf(old, 't-copy')?.history.timeline,
    ];
    expect(restored?.ancestors).toEqual([{ ...fork, isConsistent: true }]);
    expect(copy?.ancestors).toEqual([{ ...fork, isConsistent: false }]);
    expect(new Set([fork.id, restored?.id, copy?.id]).size).toBe(3);
    expect(topicOf(fresh, '__transaction_state')?.history.timeline).toBeUndefined();
    expect(configOf(fresh, 'frozen')).toEqual({ 'topic.frozen': 'true' });
    expect(configOf(old, 'frozen-copy')).toEqual({});
  }));

test('a restore beyond max.broker.partitions changes nothing, and works once the limit is raised', () =>
  staged({}, async (stage) => {
    const limit = ({ admin }: Stage, value: number) =>
      admin.alterBrokerSettings({ set: { 'max.broker.partitions': value } });
    const refusal = {
      code: 'POLICY_VIOLATION',
      message: expect.stringContaining('max.broker.partitions'),
    };
    for (const topic of ['t', 'u']) await stage.create(topic, {}, 2);
    await stage.write('t', 0, 5);
    await limit(stage, 5);
    const { id } = await stage.backups.create();
    const copy = () => stage.backups.restoreTopic(id, { topic: 't', as: 'copy' });
    await expect(copy()).rejects.toMatchObject(refusal);
    await limit(stage, 6);
    await copy();
    expect(await stage.read('copy')).toEqual(numbers(0, 5));

    // Each topic would fit alone.
    const next = await stage.another('next', 3, { 'max.broker.partitions': '3' });
    await expect(next.backups.restoreCluster(id)).rejects.toMatchObject(refusal);
    expect(next.cluster.parts(0).image().storedTopics.size).toBe(0);
    await limit(next, 4);
    await next.backups.restoreCluster(id);
    expect(await next.read('t')).toEqual(numbers(0, 5));
  }));
