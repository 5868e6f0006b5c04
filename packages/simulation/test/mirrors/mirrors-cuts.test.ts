/** What a cut of the logs does to open transactions, and which moment a failover finds. */
import { expect, test } from 'vitest';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { SimulatedKafkaClientFactory } from '#compiled/workloads/kafka/simulated-kafka-client-factory';
import {
  RetryingKafkaTransactionClient,
  transactionApiVersionLimits,
} from '#compiled/workloads/kafka/retrying-kafka-transaction-client';
import { numbers } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { copyUntil, mirrored } from '../stages/mirrors-stage.ts';
import type { MirrorStage } from '../stages/mirrors-stage.ts';

const THREE = { sourceBrokers: 3, targetBrokers: 3 };
const TIMEOUT_MS = 300_000;

/** Begins a transaction over Kafka's protocol. Its steps return their error code. */
async function kafkaTransaction({ world, cluster }: Stage, version: 1 | 2, topics: string[]) {
  const transactionalId = topics.join('-');
  const ports = await world.boot(transactionalId);
  const client = new SimulatedKafkaClientFactory(world, ports).connect(transactionalId, {
    bootstrap: cluster.hosts.map((host) => `${host}:9092`),
    versions: transactionApiVersionLimits(version),
  });
  const calls = new RetryingKafkaTransactionClient(client, topics);
  const first = { transactionalId, producerId: -1, producerEpoch: -1 };
  const { producerId, producerEpoch } = (await calls.init(first, TIMEOUT_MS)).response;
  const claim = { transactionalId, producerId, producerEpoch };
  return {
    async write(topic: string) {
      const at = { topic, partition: 0 };
      if (version === 1) await calls.addPartition(claim, at);
      const builder = new BatchBuilder();
      builder.append(null, Buffer.from('1'), NO_HEADERS, ports.clock.wallMs());
      const header = { producerId, producerEpoch, baseSequence: 0, isTransactional: true };
      return (await calls.produce(claim, at, builder.build(header, ports.crc32c))).error;
    },
    async markRead(topic: string, offset: number) {
      if (version === 1) await calls.addOffsets(claim, 'g');
      const member = { groupId: 'g', generationId: -1, memberId: '', groupInstanceId: null };
      const offsets = new Map([[0, offset]]);
      return (await calls.commitOffsets(claim, { member, topic, offsets })).error;
    },
    commit: async () => (await calls.end(claim, true)).error,
  };
}

async function untilMarked({ admin, world }: Stage) {
  const states = ['PrepareCommit', 'PrepareAbort'];
  while ((await admin.transactions.list({ states })).transactions.length > 0) await world.sleep(50);
}

async function mirrorBooks(stage: MirrorStage) {
  for (const name of ['debits', 'credits', 'local']) await stage.source.create(name, {});
  await stage.create({ excludedTopics: ['local'] });
  await stage.untilMoment();
}

async function failOver(stage: MirrorStage) {
  const join = stage.separate();
  const topics = await stage.mirrors.failover('old');
  join();
  return topics;
}

async function thereAndBack(stage: MirrorStage) {
  await failOver(stage);
  const back = await stage.rejoin();
  await back.untilMoment();
  await back.mirrors.switch('old', { execute: true });
}

async function abandonedRejoin(stage: MirrorStage) {
  await failOver(stage);
  const back = await stage.rejoin({ topics: ['debits', 'credits'] });
  stage.separate();
  await back.mirrors.failover('old', { asCopied: true });
}

test.each([thereAndBack, abandonedRejoin])('the SDK commits no half transaction: %o', (move) =>
  mirrored(async (stage) => {
    const { source } = stage;
    await mirrorBooks(stage);
    const options = { transactionalId: 'bank', transactionTimeoutMs: TIMEOUT_MS };
    const transfer = source.relevo.producer(options).transaction(async (tx) => {
      await tx.send({ topic: 'debits', value: '1' });
      await move(stage);
      await tx.send({ topic: 'credits', value: '1' });
    });
    await expect(transfer).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
    await source.relevo.producer(options).transaction(async (tx) => {
      for (const topic of ['debits', 'credits']) await tx.send({ topic, value: '2' });
    });
    await untilMarked(source);
    for (const topic of ['debits', 'credits']) expect(await source.read(topic)).toEqual([2]);
  }, THREE),
);

test.each([1, 2] as const)('a rejoin fences only the Kafka producers it touches (v%i)', (version) =>
  mirrored(async (stage) => {
    const { source } = stage;
    await mirrorBooks(stage);
    const writer = await kafkaTransaction(source, version, ['debits', 'credits']);
    const reader = await kafkaTransaction(source, version, ['debits', 'local']);
    const bystander = await kafkaTransaction(source, version, ['local']);
    expect(await writer.write('debits')).toBeUndefined();
    for (const one of [reader, bystander]) expect(await one.write('local')).toBeUndefined();
    expect(await reader.markRead('debits', 1)).toBeUndefined();
    expect(await bystander.markRead('local', 1)).toBeUndefined();
    await thereAndBack(stage);
    await writer.write('credits');
    for (const one of [writer, reader]) expect.soft(await one.commit()).toMatch(/FENCED|EPOCH/);
    expect(await bystander.commit()).toBeUndefined();
    await untilMarked(source);
    expect(await source.read('credits')).toEqual([]);
    expect(await source.read('local')).toEqual([1]);
  }),
);

test('a failover aborts a transaction at the standby site that has read beyond the moment', () =>
  mirrored(async (stage) => {
    const { source, target } = stage;
    await mirrorBooks(stage);
    await target.create('report', {});
    await stage.stopCopy('credits');
    await source.write('debits', 0, 5);
    await stage.untilCopied('debits');
    const reader = await kafkaTransaction(target, 2, ['debits', 'report']);
    expect(await reader.write('report')).toBeUndefined();
    expect(await reader.markRead('debits', 5)).toBeUndefined();
    await failOver(stage);
    expect(await reader.commit()).toBe('PRODUCER_FENCED');
    expect(await target.read('report')).toEqual([]);
  }));

test('the switch is the first moment of the site that rejoins', () =>
  mirrored(async (stage) => {
    const { source: east, target: west } = stage;
    for (const name of ['in', 'out']) await east.create(name, {});
    await stage.create();
    await east.write('in', 0, 50);
    await copyUntil(east, 49);
    await stage.mirrors.switch('old', { execute: true });
    await west.create('new', {});
    for (const name of ['in', 'new']) await west.write(name, 50, 500);
    await copyUntil(west, 499);
    const back = await stage.rejoin({ bytesPerSecond: 4096 });
    await back.until('in', ({ partitions }) => partitions[0].endOffset > 50);
    stage.separate();
    await east.restart();
    const topics = await back.mirrors.failover('old');
    await east.write('in', 1000, 1001);
    await copyUntil(east, 1000);
    expect(await east.read('out')).toEqual([...numbers(0, 50), 1000]);
    expect(await east.read('new')).toEqual([]);
    for (const { handover } of topics) expect(handover.moment.isExact).toBe(true);
  }, THREE));

test('a site that lacks a broker still rejoins after a switch', () =>
  mirrored(async (stage) => {
    const { source: east, target: west } = stage;
    for (const name of ['in', 'out']) await east.create(name, {});
    await stage.create();
    await east.write('in', 0, 5);
    await copyUntil(east, 4);
    await stage.mirrors.switch('old', { execute: true });
    await west.write('in', 5, 10);
    await east.cluster.process(2).kill({ unsynced: 'lose' });
    await (await stage.rejoin()).untilCopied('in');
    expect(await east.read('in')).toEqual(numbers(0, 10));
  }, THREE));

test('an excluded topic leaves the moments, and its groups keep their place', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors, world } = stage;
    for (const name of ['in', 'out', 'orders']) await source.create(name, {});
    await stage.create();
    for (const name of ['in', 'orders']) await source.write(name, 0, 10);
    await stage.untilMoment();
    await mirrors.alter('old', stage.definition({ excludedTopics: ['in'] }));
    await world.sleep(1000);
    await source.write('in', 10, 20);
    await copyUntil(source, 19);
    await source.write('orders', 10, 1010);
    await world.sleep(40_000);
    expect(await mirrors.status('old')).toMatchObject({ problems: [], moment: { isExact: true } });
    const topics = await failOver(stage);
    expect(await target.read('orders')).toHaveLength(1010);
    expect(topics.map(({ handover }) => handover.moment.isExact)).toEqual([false, true, true]);
    await target.write('in', 20, 21);
    await copyUntil(target, 20);
    expect(await target.read('out')).toEqual(numbers(0, 21));
  }));

test.each(['added', 'selected again', 'resynced'])(
  'a large topic that is %s is outside the moment until it has caught up',
  (event) =>
    mirrored(async (stage) => {
      const { source, mirrors, world } = stage;
      const without = { excludedTopics: ['large'] };
      for (const name of ['large', 'orders']) await source.create(name, {});
      await stage.create(event === 'added' ? without : {});
      if (event === 'selected again') await mirrors.alter('old', stage.definition(without));
      await stage.untilMoment();
      await source.write('large', 0, 500);
      await stage.untilMoment();
      await mirrors.alter('old', stage.definition({ bytesPerSecond: 1024 }));
      if (event === 'resynced') await mirrors.resync('old', { topics: ['large'] });
      await source.write('orders', 0, 5);
      await world.sleep(20_000);
      const during = await mirrors.status('old');
      expect(during).toMatchObject({
        problems: [],
        warnings: [expect.stringMatching(/outside the moment.*: large$/)],
        topics: [{ name: 'large' }, { name: 'orders', lag: 0, failoverCut: 0 }],
      });
      expect(during.topics[0].failoverCut).toBeUndefined();
      await mirrors.alter('old', stage.definition());
      await stage.untilMoment();
      const status = await mirrors.status('old');
      expect(status).toMatchObject({ problems: [], moment: { isExact: true } });
    }),
);
