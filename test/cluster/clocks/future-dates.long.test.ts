/** What a clock leaves behind that was ahead for a moment, in clusters too small to outvote it. */
import { Relevo, tickOf } from '@relevo/client';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { relevo as cli } from '../../../packages/cli/test/host.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { DAY_MS, startWithClocks } from './shifted-clocks.ts';

const ALONE = { 'default.replication.factor': 1, 'offsets.topic.num.partitions': 1 };
const SOON = { deadlineMs: 30_000 };

async function connect(cluster: TestCluster): Promise<Relevo> {
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  return relevo;
}

async function restart(cluster: TestCluster, id: number): Promise<void> {
  await cluster.broker(id).stop();
  cluster.broker(id).start();
  await cluster.ready();
}

test('a follower whose clock is ahead keeps its records, and has them when it leads', async () => {
  const settings = { 'log.retention.check.interval.ms': 200, 'default.replication.factor': 2 };
  const { cluster, clocks } = await startWithClocks({ brokers: 2, settings });
  const relevo = await connect(cluster);
  const [admin, producer] = [relevo.admin, relevo.producer()];
  await admin.createTopic({ topic: 'orders', partitions: 2, config: { 'min.insync.replicas': 1 } });
  const { partitions } = await admin.describeTopic('orders');
  const [leader, follower] = partitions[0].replicas;
  expect(partitions.map((one) => one.leader)).toEqual([leader, follower]);
  for (const partition of [0, 1])
    await producer.send({ topic: 'orders', partition, value: 'fresh' });
  const starts = async (): Promise<number[]> =>
    (await admin.listOffsets({ topic: 'orders', at: 'earliest' })).map(({ offset }) => offset);

  // The broker also leads partition 1, which shows when its retention has run. Less than a day does not pause that.
  await admin.alterTopicConfig({ topic: 'orders', set: { 'retention.ms': 3_600_000 } });
  clocks.set(follower, DAY_MS / 2);
  await until('retention has run on the wrong clock', async () => (await starts())[1] === 1);
  clocks.set(follower, 0);
  await restart(cluster, leader);

  expect((await until('the log start', starts))[0]).toBe(0);
  const deletions = cluster
    .broker(follower)
    .logLines()
    .filter((line) =>
      /deleted old segments.*orders-0|orders-0.*deleted old/.test(JSON.stringify(line)),
    );
  expect(deletions).toEqual([]);
});

test('restore points and deleted topics that are dated in the future expire, and the latest point is the last one made', async () => {
  const store = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  onTestFinished(() => rmSync(store, { recursive: true, force: true }));
  const { cluster, clocks } = await startWithClocks({
    brokers: 1,
    settings: {
      ...ALONE,
      'archive.store': store,
      // A new controller deletes nothing in the store for two of these.
      'archive.heartbeat.interval.ms': 1_000,
      'backup.interval.ms': 0,
      'backup.retention.ms': 10_000,
      'deleted.topic.retention.ms': 3_000,
    },
  });
  const { admin } = await connect(cluster);
  for (const topic of ['orders', 'gone']) await admin.createTopic({ topic, partitions: 1 });
  const ids = async (): Promise<string[]> =>
    (await admin.backups.list()).points.map(({ id }) => id);

  clocks.setAll(DAY_MS);
  const early = await admin.backups.create();
  await admin.deleteTopic('gone');
  clocks.setAll(0);
  const late = await admin.backups.create();
  expect.soft((await ids()).at(-1)).toBe(late.id);
  await restart(cluster, 1);

  await until('the point has expired', async () => !(await ids()).includes(early.id), SOON);
  await until(
    'the topic is purged',
    async () => (await admin.listDeletedTopics()).length === 0,
    SOON,
  );
  expect(await ids()).toEqual([late.id]);
});

test('a back-off that is dated in the future ends, also after a restart, and a deliverAt stays', async () => {
  const { cluster, clocks } = await startWithClocks({ brokers: 1, settings: ALONE });
  const relevo = await connect(cluster);
  await relevo.admin.createTopic({ topic: 'jobs', partitions: 1 });
  const producer = relevo.producer();
  await producer.send({ topic: 'jobs', value: 'later', deliverAt: Date.now() + 20 * DAY_MS });
  await producer.send({ topic: 'jobs', value: 'flaky' });
  const seen: string[] = [];
  const [ahead, back] = [() => clocks.setAll(DAY_MS), () => clocks.setAll(0)];
  const work = async (): Promise<void> => {
    for await (const job of relevo.queue({ group: 'workers', topics: ['jobs'] })) {
      if (seen.push(`${String(job.value)} ${job.attempt}`) === 3) return job.accept();
      ahead();
      if (seen.length === 1) await job.release({ delayMs: 2_000 });
      else {
        await job.postpone({ delayMs: 5_000 });
        await cluster.broker(1).kill();
      }
      back();
      if (seen.length === 2) cluster.broker(1).start();
    }
  };
  const working = work();
  await until('the retry', () => seen.length >= 2, { ...SOON, state: () => seen });
  await until('the postponed job', () => seen.length === 3, { state: () => seen });
  await working;
  expect(seen).toEqual(['flaky 1', 'flaky 2', 'flaky 2']);
});

test('a schedule that has ticked in the future repeats nothing, and says that it waits', async () => {
  const { cluster, clocks } = await startWithClocks({ brokers: 1, settings: ALONE });
  const relevo = await connect(cluster);
  await relevo.admin.createTopic({ topic: 'reports', partitions: 1 });
  const declare = () =>
    relevo.producer().schedule({ topic: 'reports', value: 'x' }, { name: 'often', everyMs: 1000 });
  const listed = async () => (await relevo.admin.schedules.list())[0];
  const doctor = async () =>
    (await cli(['doctor'], { env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join() } })).stdout;
  await declare();

  clocks.setAll(DAY_MS);
  const isAhead = async () => (await listed()).nextMs > Date.now() + DAY_MS - 5_000;
  await until('it has ticked in the future', isAhead);
  clocks.setAll(0);

  await until(
    'its problem',
    async () => (await listed()).problem?.includes('no tick repeats'),
    SOON,
  );
  expect(await doctor()).toMatch(/relevo schedule remove --bootstrap \S+ reports often/);
  expect(
    cluster
      .broker(1)
      .logText()
      .match(/a schedule waits for the clock/g),
  ).toHaveLength(1);

  clocks.setAll(DAY_MS + 60_000);
  const { nextMs } = await listed();
  await until('it goes on', async () => (await listed()).nextMs > nextMs + 5_000);
  expect((await listed()).problem).toBeUndefined();
  const [{ offset }] = await relevo.admin.listOffsets({ topic: 'reports' });
  const partitions = [{ topic: 'reports', partition: 0, until: offset }];
  const ticks = [];
  for await (const record of relevo.consumer({ partitions, from: 'earliest' }))
    ticks.push(tickOf(record).plannedMs);
  expect(ticks).toEqual([...new Set(ticks)].sort((a, b) => a - b));
});
