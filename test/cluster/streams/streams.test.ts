import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo, serializers } from '@relevo/client';
import { streams, tumbling } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';

let cluster;
let relevo: Relevo;
const stateDir = mkdtempSync(join(tmpdir(), 'relevo-streams-'));
const json = { value: serializers.json() };

beforeAll(async () => {
  // Some events are from 1970, and retention would delete them.
  cluster = await startCluster({ brokers: 3, settings: { 'log.retention.ms': -1 } });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  rmSync(stateDir, { recursive: true });
});

async function start(options, build) {
  const app = streams({ stateDir, ...options });
  build(app);
  const running = app.run(relevo);
  onTestFinished(() => app.close());
  await Promise.race([running, app.ready()]);
  return Object.assign(app, { running });
}

async function write(topic, records, partitions = 4) {
  await relevo.admin.createTopic({ topic, partitions, ifNotExists: true });
  await relevo.producer(json).send(records.map((record) => ({ topic, ...record })));
}

async function read(topic, count) {
  const values = [];
  for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest', ...json })) {
    if (values.push(value) === count) break;
  }
  return values;
}

const KEYS = Array.from({ length: 20 }, (_, index) => `k${index}`);
const ones = KEYS.map((key) => ({ key, value: 1 }));
const counting =
  (topic, name = 'n', options = {}) =>
  (app) =>
    app.stream(topic, options).groupByKey().count(name);
const hasRead = (count, ...apps) =>
  until(
    `${count} records`,
    () => apps.reduce((sum, app) => sum + app.metrics().recordsRead, 0) === count,
  );

test('a window closes on a quiet topic, and stays closed after a restart', async () => {
  await write(
    'clicks',
    [1, 2].map((timestamp) => ({ key: 'a', value: 'home', timestamp })),
  );
  const build = (app) =>
    app
      .stream('clicks')
      .groupBy((page) => page)
      .window(tumbling('1s', { grace: 0, late: 'late' }))
      .count('views')
      .to('views');
  const first = await start({ id: 'quiet', idle: '200ms' }, build);
  expect(await read('views', 1)).toEqual([{ key: 'home', start: 0, end: 1_000, value: 2 }]);
  await first.close();
  await write('clicks', [{ key: 'a', value: 'cart', timestamp: 3 }]);
  await start({ id: 'quiet', idle: false, state: 'memory' }, build);
  expect(await read('late', 1)).toEqual(['cart']);
});

test('instances share the keys, find each other, and read only the tail of a changelog', async () => {
  await write('shared', ones);
  const a = await start({ id: 'shared', address: 'http://a:1' }, counting('shared'));
  await hasRead(20, a);
  const b = await start({ id: 'shared', address: 'http://b:2' }, counting('shared'));
  await write('shared', ones);
  await hasRead(40, a, b);
  let moved = 0;
  for (const key of KEYS) {
    const { isLocal, address } = await a.store('n').locate(key);
    moved += Number(!isLocal);
    expect(address).toBe(isLocal ? 'http://a:1' : 'http://b:2');
    expect(await (isLocal ? a : b).store('n').get(key)).toBe(2);
    await expect((isLocal ? b : a).store('n').get(key)).rejects.toMatchObject({
      code: 'NOT_LEADER_OR_FOLLOWER',
    });
  }
  await b.close();
  await a.ready();
  const entries = new Map();
  for await (const [key, count] of a.store('n').entries()) entries.set(key, count);
  expect(entries).toEqual(new Map(KEYS.map((key) => [key, 2])));
  expect(moved).toBeGreaterThan(0);
  expect(a.metrics().recordsRestored).toBe(moved);
});

test('a record meets a table as it was at its time, also after an asynchronous step', async () => {
  const times = Array.from({ length: 300 }, (_, index) => index);
  const padding = 'x'.repeat(10_000);
  await write(
    'rates',
    times.map((time) => ({ key: 'eur', value: { time, padding }, timestamp: time })),
    1,
  );
  await write(
    'prices',
    times.map((time) => ({ key: 'eur', value: time, timestamp: time })),
    1,
  );
  await start({ id: 'as-of' }, (app) =>
    app
      .stream('prices')
      .mapAsync(async (price) => price)
      .join(app.table('rates'), (_, rate) => rate.time)
      .to('priced'),
  );
  expect(await read('priced', times.length)).toEqual(times);
});

test('a topology that does not fit its state is refused, and the advice works', async () => {
  await write('changed', ones);
  const id = 'changed';
  const first = await start({ id }, counting(id));
  await hasRead(20, first);
  await relevo.admin.createPartitions(id, 7);
  await expect(first.running).rejects.toThrow(/partitions were added/);
  await expect(start({ id }, counting(id))).rejects.toThrow(/has 4 partitions.*repartition: true/);
  await expect(start({ id }, counting(id, 'm'))).rejects.toThrow(/"n" is gone.*retired: \['n'\]/);
  await expect(start({ id }, (app) => app.table(id, { name: 'n' }))).rejects.toThrow(
    /was "count", and is now "table"/,
  );
  await write(id, ones);
  const second = await start({ id }, counting(id, 'n', { repartition: true }));
  for (const key of KEYS)
    await until(key, async () => (await second.store('n').get(key)) === 2, {
      state: () => second.metrics(),
    });
  await second.close();
  await (await start({ id, retired: ['n'] }, counting(id, 'm'))).close();
  await expect(start({ id, retired: ['m'] }, counting(id))).rejects.toThrow(/"n" was retired/);
});

const hasCounted = async (app, count) => {
  for (const key of KEYS) await until(key, async () => (await app.store('n').get(key)) === count);
};
const rewind = (group) =>
  relevo.admin.resetGroupOffsets({
    group,
    topics: [{ topic: group }],
    to: 'earliest',
    execute: true,
  });

test.each([
  ['deleted', false],
  ['deleted', true],
  ['reset', true],
])(
  'offsets that were %s are refused until they are confirmed (repartition: %s)',
  async (how, repartition) => {
    const id = `${how}-${repartition}`;
    const build = counting(id, 'n', { repartition });
    await write(id, ones, 2);
    const app = await start({ id }, build);
    await hasCounted(app, 1);
    await app.close();
    const names = new Set(
      (await relevo.admin.describeGroup(id)).partitions.map(({ topic }) => topic),
    );
    const topics = [...names].map((topic) => ({ topic }));
    await (how === 'reset' ? rewind(id) : relevo.admin.deleteGroup(id));
    await expect(start({ id }, build)).rejects.toThrow(/was deleted or reset.*topic delete/);

    await relevo.admin.resetGroupOffsets({ group: id, topics, to: 'latest', execute: true });
    await relevo.admin.deleteTopic(`${id}.streams-inputs`);
    await (await start({ id }, build)).close();
    await hasCounted(await start({ id }, build), 1);
  },
);

test('an input that feeds no state can be read again', async () => {
  const id = 'again';
  await write(id, ones, 1);
  await write('rows', ones, 1);
  for (let run = 0; run < 2; run++) {
    const app = await start({ id }, (each) =>
      each.stream(id).leftJoin(each.table('rows'), () => 1),
    );
    await hasRead(run === 0 ? 40 : 20, app);
    await app.close();
    await rewind(id);
  }
});

test('an input that was created again is refused, and after a reset no old local state counts', async () => {
  const id = 'anew';
  await write(id, ones, 1);
  const first = await start({ id }, counting(id));
  await hasRead(20, first);
  await relevo.admin.deleteTopic(id);
  await write(
    id,
    KEYS.map((key) => ({ key: `new-${key}`, value: 1 })),
    1,
  );
  await expect(first.running).rejects.toThrow(/"anew" was deleted and created again while/);
  await expect(start({ id }, counting(id))).rejects.toThrow(/"anew" was deleted and created again/);

  for (const name of ['n.changelog', 'streams-inputs', 'streams-topology'])
    await relevo.admin.deleteTopic(`${id}.${name}`);
  await relevo.admin.deleteGroup(id);
  // The new changelog gets as long as the old one, so the position on disk would fit.
  const second = await start({ id, state: 'memory' }, counting(id));
  await hasRead(20, second);
  await second.close();
  const store = (await start({ id }, counting(id))).store('n');
  expect([await store.get('k0'), await store.get('new-k0')]).toEqual([undefined, 1]);
});

test('an instance does not restore from a changelog that was created again', async () => {
  const id = 'swapped';
  await write(id, ones, 2);
  const [a, b] = [await start({ id }, counting(id)), await start({ id }, counting(id))];
  await hasRead(20, a, b);
  await relevo.admin.deleteTopic(`${id}.n.changelog`);
  await write(`${id}.n.changelog`, ones, 2);
  await b.close();
  await expect(a.running).rejects.toThrow(/changelog" was deleted and created again/);
  await expect(start({ id }, counting(id))).rejects.toThrow(/changelog" was deleted and created/);
});

test('closing the client commits, and ends the run', async () => {
  await write('closing', ones);
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const app = streams({ id: 'closing', commitInterval: '1h' });
  let seen = 0;
  app
    .stream('closing')
    .map(() => ++seen)
    .to('closed');
  const running = app.run(client);
  await until('all records', () => seen === 20);
  await client.close();
  await running;
  expect(app.metrics()).toMatchObject({ recordsRead: 20, recordsWritten: 20, commits: 1 });
});
