/** The short programs, each killed in the middle and started again. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Relevo, serializers, stringHeaders } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import Database from 'libsql';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';

const PARTITIONS = 3;
const KILLS = 2;
/** Long, because the machine may be busy. */
const LONG_WAIT = { timeout: 60_000, interval: 5 };

let cluster: TestCluster;
let relevo: Relevo;
let directory: string;
const children = new Set<ChildProcess>();

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'relevo-examples-'));
  cluster = await startCluster();
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  for (const topic of ['account-events', 'orders', 'invoices', 'customers']) {
    await relevo.admin.createTopic({ topic, partitions: PARTITIONS });
  }
});

afterEach(async () => {
  await Promise.all([...children].map(kill));
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  rmSync(directory, { recursive: true, force: true });
});

interface Program {
  readonly child: ChildProcess;
  readonly ended: Promise<unknown[]>;
  readonly errors: () => string;
}

function start(name: string, ...args: string[]): Program {
  const file = new URL(`../dist/${name}.js`, import.meta.url);
  const child = spawn(process.execPath, [fileURLToPath(file), ...args], {
    env: { PATH: process.env['PATH'], RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  children.add(child);
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
  return { child, ended: once(child, 'close'), errors: () => errors };
}

async function kill(child: ChildProcess): Promise<void> {
  children.delete(child);
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill('SIGKILL');
  await once(child, 'exit');
}

/** Sends values until the returned function is called, which resolves to their number. */
function keepSending(topic: string, valueOf: (index: number) => object): () => Promise<number> {
  const producer = relevo.producer({ serializers: { value: serializers.json<object>() } });
  let isOver = false;
  const sending = (async () => {
    let sent = 0;
    while (!isOver) {
      const indexes = Array.from({ length: 10 }, () => sent++);
      await producer.send(
        indexes.map((index) => ({ topic, key: `k${index}`, value: valueOf(index) })),
      );
      await pause(1);
    }
    return sent;
  })();
  return () => {
    isOver = true;
    return sending;
  };
}

/** The number of records that were ever written to the topic. */
async function written(topic: string): Promise<number> {
  const ends = await relevo.admin.listOffsets({ topic });
  return ends.reduce((sum, { offset }) => sum + offset, 0);
}

test('projection: each event counts once, whenever the process ends', async () => {
  const eventOf = (index: number): { type: string; account: string; cents: number } => ({
    type: index % 3 === 0 ? 'withdrawn' : 'deposited',
    account: `account ${index % 10}`,
    cents: index,
  });
  const file = join(directory, 'balances.db');
  const stopSending = keepSending('account-events', eventOf);
  const db = new Database(file);
  const counted = (): number => {
    const row = db.prepare('SELECT sum(next) AS events FROM positions').get();
    return (row as { events: number | null }).events ?? 0;
  };
  for (let kills = 0, before = 0; kills < KILLS; kills++, before = counted()) {
    // Two at once, as during a deployment.
    const programs = [start('projection', file), start('projection', file)];
    await expect.poll(counted, LONG_WAIT).toBeGreaterThan(before + 100);
    await Promise.all(programs.map(({ child }) => kill(child)));
    expect(programs.map(({ errors }) => errors())).toEqual(['', '']);
  }

  // The process ends between the change of a balance and the change of the position.
  db.exec(`CREATE TRIGGER stop BEFORE INSERT ON positions WHEN NEW.next > ${counted()}
    BEGIN SELECT raise(ABORT, 'stopped by the test'); END`);
  const { ended, errors } = start('projection', file);
  expect(await ended).toEqual([1, null]);
  expect(errors()).toContain('stopped by the test');
  db.exec('DROP TRIGGER stop');

  const programs = [start('projection', file), start('projection', file)];
  await expect.poll(counted, LONG_WAIT).toBeGreaterThan(counted() + 1_000);
  const sent = await stopSending();
  await expect.poll(counted, LONG_WAIT).toBe(sent);
  expect(programs.map(({ errors }) => errors())).toEqual(['', '']);
  const expected = new Map<string, number>();
  for (let index = 0; index < sent; index++) {
    const { type, account, cents } = eventOf(index);
    const change = type === 'deposited' ? cents : -cents;
    expected.set(account, (expected.get(account) ?? 0) + change);
  }
  const balances = db.prepare('SELECT account, cents FROM balances').raw().all();
  expect(Object.fromEntries(balances as [string, number][])).toEqual(Object.fromEntries(expected));
  db.close();
});

test('pipeline: each order gets one invoice, whenever the process ends', async () => {
  const stopSending = keepSending('orders', (index) => ({
    customer: `customer ${index}`,
    items: [
      { cents: index, count: 2 },
      { cents: 5, count: 1 },
    ],
  }));
  const count = (): Promise<number> => written('invoices');
  for (let kills = 0, before = 0; kills < KILLS; kills++, before = await count()) {
    const { child } = start('pipeline');
    await expect.poll(count, LONG_WAIT).toBeGreaterThan(before + 100);
    await kill(child);
  }
  start('pipeline');
  const sent = await stopSending();
  await expect.poll(count, LONG_WAIT).toBeGreaterThanOrEqual(sent);

  const next = new Map<number, number>();
  const customers = new Set<string>();
  const consumer = relevo.consumer({
    topics: ['invoices'],
    from: 'earliest',
    serializers: { value: serializers.json<{ customer: string; cents: number }>() },
  });
  for await (const invoice of consumer) {
    const { partition, value } = invoice;
    const offset = next.get(partition) ?? 0;
    expect(stringHeaders(invoice)).toEqual({ 'order-offset': String(offset) });
    next.set(partition, offset + 1);
    const customer = value?.customer ?? '';
    expect(value?.cents).toBe(Number(customer.replace('customer ', '')) * 2 + 5);
    customers.add(customer);
    if (customers.size === sent) break;
  }
  expect(await count()).toBe(sent);
});

test('bulk import: nothing is missing after a kill, and at most one block is there twice', async () => {
  const count = 40_000;
  const lineOf = (index: number): string =>
    JSON.stringify({ id: `id ${index}`, name: `\u2028 Zoë ${index}`.padEnd(150, '–') });
  const file = join(directory, 'customers.ndjson');
  // The last line has no newline.
  writeFileSync(file, Array.from({ length: count }, (_, index) => lineOf(index)).join('\n'));

  const { child } = start('bulk-import', file);
  const progress = (): number => Number(readFileSync(`${file}.progress`, 'utf8'));
  await expect.poll(progress, LONG_WAIT).toBeGreaterThan(0);
  await kill(child);
  expect(progress()).toBeLessThan(statSync(file).size);
  const again = start('bulk-import', file);
  expect(await again.ended, again.errors()).toEqual([0, null]);

  const total = await written('customers');
  const blockLines = (1024 * 1024) / lineOf(0).length;
  expect(total - count).toBeLessThan(blockLines);
  const values = new Map<string, string>();
  let read = 0;
  const consumer = relevo.consumer({
    topics: ['customers'],
    from: 'earliest',
    serializers: { key: serializers.string, value: serializers.string },
  });
  for await (const { key, value } of consumer) {
    values.set(key ?? '', value ?? '');
    if (++read === total) break;
  }
  expect(values.size).toBe(count);
  for (let index = 0; index < count; index++) {
    if (values.get(`id ${index}`) !== lineOf(index)) expect.fail(`line ${index} is wrong`);
  }

  // Lines that are added later are imported by the next start, and nothing else.
  writeFileSync(file, `\n${lineOf(count)}\n`, { flag: 'a' });
  expect(await start('bulk-import', file).ended).toEqual([0, null]);
  expect(await written('customers')).toBe(total + 1);
});

test('bulk import: a bad line ends it with a message', async () => {
  const file = join(directory, 'bad.ndjson');
  writeFileSync(file, '{"id":"1"}\n{"id":2}\n');
  const { ended, errors } = start('bulk-import', file);
  expect(await ended).toEqual([1, null]);
  expect(errors()).toContain('bad.ndjson: not a JSON object with an id of type string: {"id":2}');
});

test('the link checker retries a failing server, and rejects what is not a URL', async () => {
  let requests = 0;
  const server = createServer((_, response) =>
    response.writeHead(++requests === 1 ? 503 : 204).end(),
  );
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  for (const topic of ['links', 'links-failed']) await relevo.admin.createTopic({ topic });
  const values = [`http://127.0.0.1:${(server.address() as AddressInfo).port}/`, 'nonsense'];
  const receipts = await relevo.producer().send(values.map((value) => ({ topic: 'links', value })));
  const { child, ended } = start('link-checker');
  const jobs = await Promise.all(
    receipts.map((receipt) =>
      relevo.admin.queues.waitForJob('link-checker', receipt, { timeoutMs: LONG_WAIT.timeout }),
    ),
  );
  expect(jobs.map(({ result, error }) => String(result ?? error))).toEqual([
    '{"status":204}',
    'not a URL',
  ]);
  child.kill('SIGTERM');
  expect(await ended).toEqual([0, null]);
  server.close();
});

test('transfers: each one is in the ledger once, with both entries', async () => {
  for (const topic of ['transfers', 'ledger'])
    await relevo.admin.createTopic({ topic, partitions: PARTITIONS });
  const entries: number[] = [];
  const ledger = relevo.consumer({
    topics: ['ledger'],
    from: 'earliest',
    value: serializers.json<{ cents: number }>(),
  });
  ledger.stream().on('data', ({ value }) => entries.push(value?.cents ?? 0));
  const stop = keepSending('transfers', (index) => ({
    from: 'anna',
    to: `shop ${index % 7}`,
    cents: index + 1,
  }));
  for (let round = 0; round < KILLS; round++) {
    const before = entries.length;
    const { child } = start('transfers');
    await expect.poll(() => entries.length, LONG_WAIT).toBeGreaterThan(before);
    await kill(child);
  }
  const count = await stop();
  const last = start('transfers');
  // Only the last instance can handle this one, so it is running when it gets the signal.
  await relevo
    .producer()
    .send({ topic: 'transfers', value: JSON.stringify({ from: 'a', to: 'b', cents: count + 1 }) });
  await expect.poll(() => new Set(entries).size, LONG_WAIT).toBe(2 * (count + 1));
  last.child.kill('SIGTERM');
  expect(await last.ended, last.errors()).toEqual([0, null]);
  expect(entries).toHaveLength(2 * (count + 1));
  await ledger.close();
});
