/** An application of an earlier release goes on under this one, with its local stores, offsets and repartition topics. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo, serializers } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { until } from '../../lib/wait.ts';
import { earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';

const RELEASE = '245b8e30';
const APP = join(import.meta.dirname, '../../upgrade/streams-app.mjs');
const MINUTE = 60_000;
const START = (Math.floor(Date.now() / MINUTE) - 120) * MINUTE;
const CUSTOMERS = 7;
const ORDERS = Array.from({ length: 1_500 }, (_, number) => ({
  partition: number % 3,
  timestamp: START + number * 1_000,
  value: { number, customer: number % CUSTOMERS },
}));
/** These only move time, so that all windows close. */
const ENDS = ORDERS.map(({ partition }) => ({
  partition,
  timestamp: START + 40 * MINUTE,
  value: {},
}));
const json = { value: serializers.json() };
const countryOf = (customer) => `country-${customer % 3}`;

let cluster;
let earlier;
let relevo: Relevo;

beforeAll(async () => {
  earlier = earlierWriter(RELEASE);
  copyFileSync(APP, join(earlier.folder, 'app.mjs'));
  cluster = await startCluster({ brokers: 1 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  earlier?.remove();
});

async function start(release: 'old' | 'new', options) {
  const program = release === 'old' ? [join(earlier.folder, 'app.mjs')] : [APP];
  const settings = {
    bootstrap: cluster.bootstrap,
    stateDir: join(earlier.folder, 'state'),
    ...options,
  };
  const child = spawn(process.execPath, [...program, JSON.stringify(settings)]);
  onTestFinished(() => void child.kill('SIGKILL'));
  const app = { child, log: '', exited: once(child, 'exit') };
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (app.log += data));
  await until(`the ${release} instance`, () => /^ready$/m.test(app.log), { state: () => app.log });
  return app;
}

function expectedResults(): string[] {
  const sums = new Map();
  const results: string[] = [];
  for (const { timestamp, value } of ORDERS) {
    const { number, customer } = value;
    const window = `sum ${countryOf(customer)} ${timestamp - (timestamp % MINUTE)}`;
    sums.set(window, (sums.get(window) ?? 0) + number);
    results.push(`reminder ${customer} ${timestamp + 90_000}`);
    if (number % 2 === 0)
      results.push(`pair ${number} ${ORDERS[number + CUSTOMERS]?.value.number}`);
  }
  return [...results, ...[...sums].map((entry) => entry.join(' '))];
}

test
  .skipIf(!hasCommit(RELEASE))
  .each([
    { id: 'stopped', signal: 'SIGTERM' },
    { id: 'killed', signal: 'SIGKILL' },
    { id: 'side-by-side' },
    { id: 'superseded', addsStore: true },
  ])('the results are right when the old instance is $id', async ({ id, signal, addsStore }) => {
  const write = (name, records) =>
    relevo.producer(json).send(records.map((record) => ({ topic: `${id}-${name}`, ...record })));
  for (const name of ['orders', 'customers', 'results'])
    await relevo.admin.createTopic({ topic: `${id}-${name}`, partitions: 3 });
  await write(
    'customers',
    Array.from({ length: CUSTOMERS }, (_, key) => ({ key: `${key}`, value: countryOf(key) })),
  );
  const results: string[] = [];
  const consumer = relevo.consumer({ topics: [`${id}-results`], from: 'earliest', ...json });
  const reading = (async () => {
    for await (const { value } of consumer) results.push(value);
  })();
  const hasReached = (number) =>
    until(`order ${number}`, () =>
      results.includes(`reminder ${number % CUSTOMERS} ${ORDERS[number].timestamp + 90_000}`),
    );

  const old = await start('old', { id, signal, stopAt: signal && 700 });
  await write('orders', ORDERS.slice(0, 500));
  await hasReached(407);
  const beside = signal ? undefined : await start('new', { id, addsStore });
  await write('orders', ORDERS.slice(500, 1_000));
  if (beside) {
    await hasReached(800);
    old.child.kill('SIGTERM');
  }
  expect(await old.exited, old.log).toEqual(signal === 'SIGKILL' ? [null, signal] : [0, null]);
  await write('orders', [...ORDERS.slice(1_000), ...ENDS]);
  const app = beside ?? (await start('new', { id }));

  const added = addsStore ? ORDERS.slice(500).map((_, index) => `added ${index + 1}`) : [];
  const expected = [...expectedResults(), ...added];
  await until(`${expected.length} results`, () => results.length >= expected.length, {
    state: () => [results.length, app.log],
  });
  app.child.kill('SIGTERM');
  expect(await app.exited, app.log).toEqual([0, null]);
  await consumer.close();
  await reading;
  expect(results.toSorted()).toEqual(expected.toSorted());
  expect(app.log).not.toMatch(/damaged|are late/);
});
