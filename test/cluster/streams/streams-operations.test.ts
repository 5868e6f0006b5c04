/** Deploys, retention, wrong settings, standstills and damaged disks: an application is right, or says why not. */
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Relevo, serializers } from '@relevo/client';
import { streams, tumbling } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { until } from '../../lib/wait.ts';

let cluster;
let relevo: Relevo;
const stateDir = mkdtempSync(join(tmpdir(), 'relevo-streams-'));
const json = { value: serializers.json() };
const warnings: string[] = [];
const apps = [];

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  const warn = (event, fields) => warnings.push([event, ...Object.values(fields ?? {})].join(' '));
  const logger = { debug() {}, info() {}, warn, error: warn };
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logger });
});

afterAll(async () => {
  await Promise.all(apps.map((app) => app.close()));
  await relevo?.close();
  await cluster?.stop();
  rmSync(stateDir, { recursive: true });
});

/** The application reads the topic with its id. */
function launch(id, build, options = {}) {
  const app = streams({ id, stateDir, ...options });
  build(app.stream(id), app);
  const running = app.run(relevo);
  // The tests that expect a failure await it later.
  running.catch(() => undefined);
  apps.push(app);
  return Object.assign(app, { running });
}

async function start(id, build, options = {}) {
  const app = launch(id, build, options);
  await app.ready();
  return app;
}

const create = (topic, partitions = 2, config = {}) =>
  relevo.admin.createTopic({ topic, partitions, config });
const write = (topic, records) =>
  relevo.producer(json).send(records.map((record) => ({ topic, ...record })));
const keyed = (length, value: unknown = 1) =>
  Array.from({ length }, (_, index) => ({ key: `k${index}`, value }));
const run = (line) =>
  command(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') } });
/** The error that ends an application, or undefined if it still runs after ten seconds. */
const failureOf = (id, build) =>
  Promise.race([launch(id, build).running.catch((error) => error), sleep(10_000)]);
const runAdvice = async ({ message }) =>
  expect(await run(message.split('run: relevo ')[1])).toMatchObject({ exitCode: 0 });
const warned = (pattern: RegExp) =>
  until(`${pattern}`, () => warnings.some((line) => pattern.test(line)), { state: () => warnings });

async function first(topic) {
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest', ...json }))
    return record;
  throw new Error('the client is closed');
}

/** Waits until the values of the store have this sum. */
async function hasSum(app, store, expected) {
  let sum;
  const isReached = async () => {
    sum = 0;
    for await (const [, value] of app.store(store).entries()) sum += value;
    return sum === expected;
  };
  await Promise.race([
    app.running,
    until(`${expected} in ${store}`, isReached, { state: () => sum }),
  ]);
}

const v1 = (input) => input.groupByKey().count('n');
const adding = (more) => (input, app) => [v1(input), more(input, app)];
const failingAt = (bad, name = 'added') =>
  adding((input) =>
    input
      .groupBy((_, { key }) => key)
      .aggregate(name, {
        initial: () => 0,
        add(sum, value) {
          if (value === bad) throw new Error('a bug');
          return sum + 1;
        },
      }),
  );

describe.concurrent('a stream application', () => {
  test('closes without waiting for a call of mapAsync that keeps failing', async () => {
    await create('down', 1);
    await write('down', keyed(1));
    let attempts = 0;
    const app = await start('down', (input) =>
      input.mapAsync(async (_, { attempt }) => {
        attempts = attempt;
        throw new Error('the service is down');
      }),
    );
    await until('five attempts', () => attempts >= 5);
    await app.close();
    // The whole time limit of a close would last until the ninth.
    expect(attempts).toBeLessThan(9);
  });

  test('has true lag and a warning while a call of mapAsync hangs', async () => {
    await create('hung', 1);
    await write('hung', keyed(10));
    let release;
    const released = new Promise((resolve) => (release = resolve));
    const app = await start('hung', (input) =>
      input.mapAsync(async (value, { key }) => (key === 'k0' ? released : value)),
    );
    const hasLag = (lag) => until(`lag ${lag}`, () => app.metrics().lag[0]?.records === lag);
    try {
      await hasLag(10);
      // These are more than the instance fetches ahead.
      for (const record of keyed(8, 'x'.repeat(600_000))) await write('hung', [record]);
      await hasLag(18);
      await warned(/mapAsync.*hung-0/);
    } finally {
      release(1);
    }
    await hasLag(0);
  });

  test('names the partition whose time stands still', async () => {
    await create('still', 3);
    const now = Date.now() - 1_000;
    for (const [partition, timestamp] of [now, now - 600_000, now].entries())
      await write(
        'still',
        keyed(200).map(() => ({ value: 1, partition, timestamp })),
      );
    const build = (input) =>
      input
        .groupBy(String)
        .window(tumbling('1m', { grace: 0 }))
        .count('minutes');
    const app = await start('still', build, { idle: false });
    await warned(/stands still.*still-1/);
    const slowest = { topic: 'still', partition: 1, behindMs: 600_000, holdsBack: ['minutes'] };
    const times = [{ holdsBack: [] }, slowest, { holdsBack: [] }];
    expect(app.metrics().times).toMatchObject(times);
    expect(JSON.parse((await run('streams describe still --json')).stdout)).toMatchObject({
      times,
    });
    expect((await run('streams describe still')).stdout).toMatch(/still-1 .* minutes/);
  });

  test.each([
    ['store', (input) => input.groupByKey().count('added')],
    ['repartition', (input) => input.groupBy(String).count('added')],
    ['input', (input, app) => input.merge(app.stream('more-input')).groupByKey().count('added')],
  ])('misses no record when a rolling deploy adds a %s', async (id, more) => {
    await Promise.all([create(id), create(`more-${id}`)]);
    const old = await start(id, v1);
    const next = await start(id, adding(more));
    await write(id, keyed(100));
    await hasSum(next, 'added', 100);
    await old.close();
    // An old instance that restarts meanwhile does not undo the deploy.
    await start(id, v1);
    await write(id, keyed(100));
    await hasSum(next, 'added', 200);
    await hasSum(next, 'n', 200);
  });

  test.each(['stopped', 'running'])(
    'goes back to a %s version, and refuses a store that has missed records since',
    async (id) => {
      await create(id);
      let old = await start(id, v1);
      if (id === 'stopped') await old.close();
      const next = await start(id, failingAt(2));
      await write(id, keyed(10));
      await hasSum(next, 'added', 10);
      await write(id, keyed(10, 2));
      await expect(next.running).rejects.toThrow('a bug');
      if (id === 'stopped') old = await start(id, v1);
      await write(id, keyed(10));
      await hasSum(old, 'n', 30);

      await expect(start(id, failingAt(3))).rejects.toThrow(/"added" has missed.*retired/);
      const repaired = await start(id, failingAt(3, 'renamed'), { retired: ['added'] });
      await write(id, keyed(10));
      await hasSum(repaired, 'renamed', 10);
      await hasSum(repaired, 'n', 40);
    },
  );

  test('goes back and forth while no store has a gap', async () => {
    await create('forth');
    await (await start('forth', v1)).close();
    for (const round of [1, 2]) {
      await (await start('forth', failingAt(2))).close();
      const old = await start('forth', v1);
      if (round === 1) await write('forth', keyed(10));
      await hasSum(old, 'n', 10 * round);
      await old.close();
      const next = await start('forth', failingAt(2));
      await write('forth', keyed(10));
      await hasSum(next, 'added', 10 * round);
      await next.close();
    }
  });

  test('does not go back to a retired store that has missed records', async () => {
    await create('replaced');
    const old = await start('replaced', v1);
    const next = await start('replaced', (input) => input.groupByKey().count('m'), {
      retired: ['n'],
    });
    await write('replaced', keyed(10));
    await hasSum(next, 'm', 10);
    await next.close();
    await expect(old.running).rejects.toThrow(/"n" has missed/);
  });

  test('does not go back while its results wait in a repartition topic of the other version', async () => {
    await Promise.all([create('left'), create('rows')]);
    const plain = (input) => input.to('left-out');
    const old = await start('left', plain);
    const next = await start('left', (input, app) =>
      input
        .keyBy(String)
        .leftJoin(app.table('rows'), (_, row) => row.name)
        .to('left-out'),
    );
    await write('left', keyed(1));
    await expect(next.running).rejects.toMatchObject({ code: 'HANDLER_FAILED' });
    await expect(old.running).rejects.toThrow(/has records.*retired: \['rows-join'\]/);
    await expect(start('left', plain)).rejects.toThrow(/has records/);
    await start('left', plain, { retired: ['rows-join'] });
  });

  test.each([
    ['with', v1],
    ['without', (input) => input.to('copies')],
  ])('%s a store stops at records that expired unread', async (id, build) => {
    await create(id, 1);
    await write(id, keyed(10));
    const before = await start(id, build);
    await until('10 records', () => before.metrics().recordsRead === 10);
    await before.close();
    await write(id, keyed(10));
    await relevo.admin.deleteRecords({ topic: id, before: 20 });
    const gap = { topic: id, partition: 0, from: 10, to: 20 };
    for (let tries = 2; tries > 0; tries--)
      expect(await failureOf(id, build)).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE', gap });
    const app = await start(id, build, { onExpired: 'skip' });
    await until('no lag', () => app.metrics().lag[0]?.records === 0);
    await write(id, keyed(1));
    await until('the last record', () => app.metrics().recordsRead === 1);
    expect(app.metrics().recordsExpired).toBe(10);
    await app.close();

    await write(id, keyed(3));
    await relevo.admin.deleteRecords({ topic: id, before: 23 });
    await runAdvice(await failureOf(id, build));
    const last = await start(id, build);
    await until('the record after the gap', () => last.metrics().recordsRead === 1);
  });

  test('expired markers and aborted records, and a purged repartition topic, are no gap', async () => {
    await create('marked', 1);
    const build = (input) => input.groupBy(String).count('n');
    const before = await start('marked', build);
    const record = { topic: 'marked', value: 1 };
    await relevo.producer(json).transaction((tx) => tx.send(record));
    const aborting = relevo.producer(json).transaction(async (tx) => {
      await tx.send(record);
      throw new Error('abort');
    });
    await expect(aborting).rejects.toThrow('abort');
    const offsets = async () => (await relevo.admin.describeGroup('marked')).partitions;
    await until('four offsets', async () =>
      (await offsets()).some(({ topic, offset }) => topic === 'marked' && offset === 4),
    );
    await before.close();
    for (const { topic, partition, offset } of await offsets())
      await relevo.admin.deleteRecords({ topic, partitions: [partition], before: offset });
    const app = await start('marked', build);
    await write('marked', keyed(1));
    await until('both counted', async () => (await app.store('n').get('1')) === 2);
  });

  test('a new table stops if the start of its log is gone', async () => {
    await create('stock', 1);
    await write('stock', keyed(10));
    await relevo.admin.deleteRecords({ topic: 'stock', before: 9 });
    const build = (input) => input.toTable('last').to('stock-copy');
    const error = await failureOf('stock', build);
    expect(error?.message).toMatch(/would lack rows.*offsets 0 to 8 of stock-0/);
    await runAdvice(error);
    const app = await start('stock', build);
    await until('the row that is left', () => app.metrics().recordsRead === 1);
  });

  test('stamps late records with the time of writing, and compacts the topics of tables', async () => {
    await Promise.all([create('old', 1), create('prices', 1)]);
    const now = Date.now();
    const seconds = Math.floor(now / 1_000);
    await write('old', [...keyed(200), { key: 'a', value: 1, timestamp: new Date(seconds) }]);
    await write('prices', keyed(1));
    await start('old', (input, app) => {
      input.to('old-copy');
      input
        .groupByKey()
        .window(tumbling('1m', { grace: '1m', late: 'old-late' }))
        .count('n');
      app.table('prices', { timestamp: () => 0 }).to('old-table');
    });
    const late = await first('old-late');
    expect(late.timestamp).toBeGreaterThanOrEqual(now);
    expect(String(late.headers)).toBe(`late.timestamp,${seconds}`);
    expect((await relevo.admin.describeTopic('old-table')).config).toContainEqual(
      expect.objectContaining({ name: 'cleanup.policy', value: 'compact' }),
    );
    await first('old-copy');
    await first('old-table');
    expect(warnings.join()).not.toMatch(/old-copy|old-table|old-late/);
  });

  test('checks the settings of its own topics, and its advice works', async () => {
    await create('own');
    await create('own.n.changelog', 2, { 'cleanup.policy': 'compact,delete' });
    await create('own.n.repartition', 2, { 'cleanup.policy': 'compact' });
    await create('own.streams-inputs', 1);
    const build = (input) => input.groupBy(String).count('n');
    const { message } = await start('own', build).catch((error) => error);
    const advice = message.match(/topic alter .*/g);
    expect(advice).toHaveLength(3);
    for (const line of advice) expect(await run(line)).toMatchObject({ exitCode: 0 });
    await write('own', keyed(10));
    await hasSum(await start('own', build), 'n', 10);
  });

  test('refuses a repartition topic that lets unread events expire', async () => {
    await Promise.all([create('brief'), create('brief.n.repartition')]);
    await expect(start('brief', (input) => input.groupBy(String).count('n'))).rejects.toThrow(
      /retention would delete: relevo topic alter brief.n.repartition .*retention.ms=-1/,
    );
  });

  test('refuses topics that lose records, warns of those that may, and follows onError for refused timestamps', async () => {
    const compact = { 'cleanup.policy': 'compact' };
    await Promise.all([
      ...['lossy', 'lossy-late'].map((topic) => create(topic, 1, compact)),
      ...['lossy-rows', 'lossy-table', 'lossy-global'].map((topic) => create(topic, 1)),
      create('lossy-strict', 1, { 'message.timestamp.before.max.ms': 3_600_000 }),
      ...['lossy-loop', 'lossy-out'].map((topic) =>
        create(topic, 1, { 'message.timestamp.type': 'LogAppendTime' }),
      ),
    ]);
    await write('lossy', [{ key: 'a', value: 1, timestamp: Date.now() - 7_200_000 }]);
    const build = (input, app) => {
      input.to('lossy-strict');
      input.to('lossy-loop');
      input.leftJoin(app.globalTable('lossy-global'), () => 1).to('lossy-out');
      input
        .merge(app.stream('lossy-loop'))
        .groupByKey()
        .window(tumbling('1m', { grace: 0, late: 'lossy-late' }))
        .count('n');
      app.table('lossy-rows').to('lossy-table');
    };
    const { message = '' } = await start('lossy', build, { onError: 'skip' }).catch(
      (error) => error,
    );
    const advice = message.match(/topic alter .*/g) ?? [];
    expect(advice.map((line) => line.split(' ')[2]).sort()).toEqual([
      'lossy-global',
      'lossy-late',
      'lossy-loop',
    ]);
    for (const line of advice) expect(await run(line)).toMatchObject({ exitCode: 0 });
    await start('lossy', build, { onError: 'skip' });
    for (const name of ['', '-rows', '-table', '-out'])
      await warned(new RegExp(`topic alter lossy${name} `));
    await warned(/skipping.*lossy-strict.*before.max.ms/);
  });

  test('rebuilds its state after a bit has flipped on the disk', async () => {
    await create('flip', 1);
    const build = (input) => input.toTable('rows');
    const rows = keyed(100, 'x'.repeat(1_000));
    const before = await start('flip', build);
    for (let count = 25; count <= 100; count += 25) {
      await write('flip', rows.slice(count - 25, count));
      await until('a commit', () => before.metrics().recordsRead === count);
    }
    await before.close();
    const folder = join(stateDir, 'flip', '0');
    const log = join(
      folder,
      readdirSync(folder).find((name) => name.endsWith('.log')),
    );
    const bytes = readFileSync(log);
    bytes[10_000] ^= 1;
    writeFileSync(log, bytes);
    const store = (await start('flip', build)).store('rows');
    for (const { key, value } of rows) expect(await store.get(key)).toBe(value);
    await warned(/damaged.*flip/);
  });
});
