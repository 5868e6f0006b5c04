/** All clocks jump ahead together, so that nobody can tell a mistake from a long stop. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { blocksOf, commandsOf } from '../../guides/blocks.ts';
import { API, clientOf } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';
import { DAY_MS, YEAR_MS, startWithClocks } from './shifted-clocks.ts';

const TIMEOUT = { timeout: 240_000 };
const WEEK_MS = 7 * DAY_MS;

async function site(brokers: number) {
  const store = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  onTestFinished(() => rmSync(store, { recursive: true, force: true }));
  const settings = {
    ...API,
    'archive.store': store,
    'backup.interval.ms': 0,
    'log.retention.ms': 3 * DAY_MS,
    'log.retention.check.interval.ms': 200,
    'offsets.retention.check.interval.ms': 1000,
    'default.replication.factor': brokers,
    'offsets.topic.replication.factor': brokers,
    'min.insync.replicas': Math.min(brokers, 2),
  };
  const { cluster, clocks } = await startWithClocks({ brokers, settings });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close({ timeoutMs: 0 }));
  const { admin } = relevo;
  const producer = relevo.producer({ compression: 'none' });
  await admin.createTopic({ topic: 'orders', partitions: 1 });
  await admin.createTopic({ topic: 'sized', partitions: 1, config: { 'retention.bytes': 0 } });
  const startOf = async (topic = 'orders') =>
    (await admin.listOffsets({ topic, at: 'earliest' }))[0].offset;
  const command = (...words: string[]) =>
    new Promise<string>((done) =>
      execFile(
        process.execPath,
        [cluster.cli, ...words, '--bootstrap', cluster.brokers[0].address],
        (_, out, errors) => done(out + errors),
      ),
    );

  /** Waits until all brokers have the new time, and retention, which goes on by size, has run twice. */
  const untilRetentionRan = async (aheadMs: number) => {
    const probe = `probe-${crypto.randomUUID()}`;
    const config = { 'message.timestamp.type': 'LogAppendTime' } as const;
    await admin.createTopic({ topic: probe, partitions: brokers, config });
    for (let partition = 0; partition < brokers; partition++)
      await until('the new time', async () => {
        const { timestamp } = await producer.send({ topic: probe, partition, value: 'v' });
        return Math.abs(timestamp - Date.now() - aheadMs) < 600_000;
      });
    for (let round = 0; round < 2; round++) {
      const large = { topic: 'sized', value: Buffer.alloc(600_000) };
      const { offset } = await producer.send(large);
      await producer.send(large);
      await until('retention by size', async () => (await startOf('sized')) > offset);
    }
  };
  const jumpTo = async (aheadMs: number) => {
    clocks.setAll(aheadMs);
    await untilRetentionRan(aheadMs);
  };
  const restartAt = async (aheadMs: number) => {
    for (const broker of cluster.brokers) await broker.kill();
    clocks.setAll(aheadMs);
    for (const broker of cluster.brokers) broker.start();
    await cluster.ready();
    await untilRetentionRan(aheadMs);
  };
  const write = (aheadMs = 0) =>
    producer.send({ topic: 'orders', value: 'v', timestamp: Date.now() + aheadMs });
  const pause = async () => (await clientOf(cluster).ok('GET /v1/cluster')).expiryPause;
  return { cluster, clocks, relevo, admin, startOf, command, jumpTo, restartAt, write, pause };
}

test.for(['jumpTo', 'restartAt'] as const)(
  'with all clocks a year ahead (%s) nothing is lost, all are told, and the pause ends when they are right',
  TIMEOUT,
  async (go) => {
    const { cluster, admin, startOf, command, write, pause, ...clock } = await site(3);
    await write();
    await admin.createTopic({ topic: 'deleted' });
    await admin.deleteTopic('deleted');
    const reset = { group: 'idle', topics: [{ topic: 'orders' }], temporary: true, execute: true };
    await admin.resetGroupOffsets({ ...reset, to: 'earliest' });
    await admin.backups.create();
    await admin.backups.create();
    const kept = async () => ({
      start: await startOf(),
      deleted: (await admin.listDeletedTopics()).length,
      points: (await admin.backups.list()).points.length,
      groups: (await admin.listGroups()).groups.length,
    });
    const all = { start: 0, deleted: 1, points: 2, groups: 1 };

    await clock[go](YEAR_MS);
    expect(await until('an answer', kept)).toEqual(all);
    const { heldMs, untilMs } = await until('a confirmed pause', async () => {
      const found = await pause();
      return found?.untilMs > 0 && found;
    });
    expect(Math.abs(heldMs - Date.now())).toBeLessThan(600_000);
    expect(Math.abs(untilMs - Date.now() - YEAR_MS - DAY_MS)).toBeLessThan(600_000);
    expect(await command('doctor')).toMatch(/warn +expiry +cluster: deletion by age is paused/);
    const isPaused = async (httpAddress: string) =>
      /^relevo_expiry_paused\S* 1$/m.test(
        await (await fetch(`http://${httpAddress}/metrics`)).text(),
      );
    for (const broker of cluster.brokers) {
      expect(await isPaused(broker.httpAddress)).toBe(true);
      await until('the warning', () => broker.logText().includes('deletion by age is paused'));
    }
    expect(await kept()).toEqual(all);

    await clock[go](0);
    for (const { httpAddress } of cluster.brokers)
      await until('the end of the pause', async () => !(await isPaused(httpAddress)));
    expect(await until('an answer', kept)).toEqual(all);
    await admin.alterTopicConfig({ topic: 'orders', set: { 'retention.ms': 1 } });
    await until('retention by age', async () => (await startOf()) === 1);
  },
);

test('an operator extends the pause of a single node, and ends it', TIMEOUT, async () => {
  const { startOf, command, jumpTo, restartAt, write, pause } = await site(1);
  await write();
  await restartAt(WEEK_MS);
  expect(await startOf()).toBe(0);
  const [extend, end, unset] = commandsOf(blocksOf('docs/operating/gaps.md')[0]).map(({ text }) =>
    text.split(/ +#/)[0].split(' ').slice(1),
  );
  await command(...extend);
  for (const days of [0.9, 1.8]) await jumpTo(WEEK_MS + days * DAY_MS);
  expect(await startOf()).toBe(0);

  await command(...end);
  await command(...unset);
  await until('retention by age', async () => (await startOf()) === 1);
  expect(await pause()).toBeUndefined();
});

test('a laptop that sleeps for weeks goes on, and deletes one sleep late', TIMEOUT, async () => {
  const { cluster, clocks, relevo, startOf, jumpTo, write } = await site(3);
  const read: number[] = [];
  const consumer = relevo.consumer({ group: 'readers', topics: ['orders'], from: 'earliest' });
  const reading = (async () => {
    for await (const { offset } of consumer) if (read.push(offset) === 4) break;
  })();
  await write();
  for (const sleeps of [1, 2, 3]) {
    await until('the consumer', () => read.length === sleeps);
    const aheadMs = sleeps * 2 * WEEK_MS;
    for (const broker of cluster.brokers) broker.signal('SIGSTOP');
    clocks.setAll(aheadMs);
    for (const broker of cluster.brokers) broker.signal('SIGCONT');
    await jumpTo(aheadMs);
    await until('deletion to catch up', async () => (await startOf()) >= sleeps - 1);
    expect(await startOf()).toBe(sleeps - 1);
    await write(aheadMs);
  }
  await reading;
  expect(read).toEqual([0, 1, 2, 3]);
});
