/** The examples of stream processing, as programs on a cluster. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo, type ProducerRecord } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';

const LONG_WAIT = { timeout: 60_000 };
const MINUTE = 60_000;
/** Recent, because retention deletes old records. */
const START = (Math.floor(Date.now() / MINUTE) - 100) * MINUTE;

let cluster: TestCluster;
let relevo: Relevo;
const cwd = mkdtempSync(join(tmpdir(), 'relevo-examples-'));

beforeAll(async () => {
  cluster = await startCluster({ brokers: 3 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
});

afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  rmSync(cwd, { recursive: true });
});

/** Returns a function that ends the program, and resolves to its exit code. */
function start(name: string) {
  const child = spawn(process.execPath, [join(import.meta.dirname, '..', 'dist', `${name}.js`)], {
    cwd,
    env: { RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const ended = once(child, 'exit');
  const stop = async (signal: NodeJS.Signals) => {
    child.kill(signal);
    return (await ended)[0];
  };
  onTestFinished(() => stop('SIGKILL'));
  return stop;
}

async function write(topic: string, partitions: number, records: Omit<ProducerRecord, 'topic'>[]) {
  await relevo.admin.createTopic({ topic, partitions, ifNotExists: true });
  await relevo.producer().send(records.map((record) => ({ topic, ...record })));
}

/** Waits until the topic has exactly these values, in any order. */
async function expectIn(topic: string, values: unknown[]) {
  const read = async () => {
    const ends = await relevo.admin.listOffsets({ topic });
    const partitions = ends.map(({ partition, offset: until }) => ({ topic, partition, until }));
    const found: string[] = [];
    for await (const { value } of relevo.consumer({ partitions, from: 'earliest' }))
      found.push(String(value));
    return found.toSorted();
  };
  const texts = values.map((value) => (typeof value === 'string' ? value : JSON.stringify(value)));
  await expect.poll(read, LONG_WAIT).toEqual(texts.toSorted());
}

test('errors-per-minute counts generated logs, and sets late and broken lines aside', async () => {
  const entry = (timeMs: number, level: string, service: string) => {
    const line = `${new Date(timeMs).toISOString()} ${level} ${service} something happened`;
    return { timeMs, level, service, line };
  };
  // Five minutes, up to 8 s out of order.
  const logs = Array.from({ length: 3_000 }, (_, n) =>
    entry(
      START + n * 100 - ((n * 7_919) % 8_000),
      n % 7 < 2 ? 'ERROR' : 'INFO',
      `service-${n % 3}`,
    ),
  );
  const end = entry(START + 10 * MINUTE, 'INFO', 'cron');
  const late = entry(START, 'ERROR', 'service-0');
  const lines = ['at main.js:1', ...[...logs, end, end, late].map(({ line }) => line)];
  await write(
    'service-logs',
    2,
    lines.map((value, n) => ({ value, partition: n % 2 })),
  );
  const counts = {};
  for (const { service, line } of logs.filter(({ level }) => level === 'ERROR')) {
    const minute = `${line.slice(0, 16)}:00.000Z`;
    (counts[service + minute] ??= { service, minute, errors: 0 }).errors++;
  }
  const stop = start('errors-per-minute');
  await expectIn('errors-per-minute', Object.values(counts));
  await expectIn('service-logs.late', [late]);
  await expectIn('service-logs.failed', ['at main.js:1']);
  expect(await stop('SIGTERM')).toBe(0);
});

test('web-sessions ends a visit after a pause, and joins two that a delayed view connects', async () => {
  const view = (key: string, minute: number, page = '/home') => ({
    key,
    value: JSON.stringify({ page }),
    timestamp: START + minute * MINUTE,
  });
  await write('page-views', 1, [
    view('anna', 0),
    view('ben', 1),
    view('anna', 32, '/checkout'),
    view('anna', 29),
    view('ben', 40),
    view('ben', 42),
    view('cleo', 90),
  ]);
  const stop = start('web-sessions');
  await expectIn('visits', [
    { visitor: 'anna', start: START, durationMs: 32 * MINUTE, views: 3, hasBought: true },
    { visitor: 'ben', start: START + MINUTE, durationMs: 0, views: 1, hasBought: false },
    {
      visitor: 'ben',
      start: START + 40 * MINUTE,
      durationMs: 2 * MINUTE,
      views: 2,
      hasBought: false,
    },
  ]);
  expect(await stop('SIGINT')).toBe(0);
});

test('account-balances goes on from its balances after it is killed', async () => {
  const totals: Record<string, number> = {};
  const balances: number[] = [];
  await write('ledger', 3, [{ key: 'account-0', value: '{"cents":"ten"}' }]);
  for (let round = 0; round < 2; round++) {
    const entries = Array.from({ length: 500 }, (_, n) => {
      const [key, cents] = [`account-${n % 10}`, ((n * 7_919) % 2_001) - 1_000];
      balances.push((totals[key] = (totals[key] ?? 0) + cents));
      return { key, value: JSON.stringify({ cents }) };
    });
    await write('ledger', 3, entries);
    const stop = start('account-balances');
    await expectIn('balances', balances);
    await stop('SIGKILL');
  }
  await expectIn(
    'overdrafts',
    balances.filter((cents) => cents < 0),
  );
  await expectIn('ledger.failed', ['{"cents":"ten"}']);
});
