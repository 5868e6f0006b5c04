/** Compiles the programs of docs/start/from-*.md with the real libraries, and runs them against three brokers. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { Relevo, stringHeaders } from '@relevo/client';
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import { LineProcess } from '../lib/line-process.ts';
import { fileOfPage } from '../lib/page-files.ts';
import { ROOT } from '../lib/paths.ts';
import { DEADLINE_MS, until } from '../lib/wait.ts';
import { fromNpm, installed } from './install.ts';

const NEST = ['common', 'core', 'microservices'].map((name) => `@nestjs/${name}@12.9.0`);
const libraries = installed('NestJS', {
  ...fromNpm('', ...NEST, 'kafkajs@2.2.4', 'reflect-metadata@0.2.2', 'rxjs@7.8.2'),
  command: (folder) => [join(folder, 'node_modules')],
});
const PROGRAMS = {
  'before.mjs': 'start/from-kafkajs.md',
  'after.mts': 'start/from-kafkajs.md',
  'main.ts': 'start/from-nestjs.md',
  'repeat.mts': 'start/from-bullmq.md',
  'calls.mts': 'start/from-bullmq.md',
  'worker.mts': 'start/from-bullmq.md',
  'add-once.mts': 'start/from-bullmq.md',
  'name.mts': 'programming/job-names.md',
  'replace.mts': 'programming/job-names.md',
  'add.mts': 'start/from-bullmq.md',
};
const WAIT = { timeout: DEADLINE_MS };

let cluster: TestCluster, relevo: Relevo, cwd: string;

beforeEach(({ skip }) => {
  if ('missing' in libraries) skip(libraries.missing);
});
beforeAll(async () => {
  if ('missing' in libraries) return;
  cluster = await TestCluster.start({ settings: { 'group.initial.rebalance.delay.ms': 0 } });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  cwd = join(cluster.directory, 'project');
  mkdirSync(join(cwd, 'node_modules'), { recursive: true });
  const link = (from: string, name: string): void =>
    symlinkSync(join(from, name), join(cwd, 'node_modules', name), 'junction');
  const [modules] = libraries.command;
  for (const name of readdirSync(modules)) link(modules, name);
  for (const name of ['@relevo', '@types']) link(join(ROOT, 'node_modules'), name);
  for (const [name, page] of Object.entries(PROGRAMS)) {
    const text = fileOfPage(page, name)
      .replaceAll("'relevo/", "'@relevo/")
      .replace('localhost:9092', cluster.kafka.split(',')[0])
      .replace('localhost:9093', cluster.bootstrap[0]);
    writeFileSync(join(cwd, name), text);
  }
  const compilerOptions = {
    strict: true,
    module: 'nodenext',
    types: ['node'],
    skipLibCheck: true,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
  };
  writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  writeFileSync(join(cwd, 'package.json'), '{}');
  const tsc = join(ROOT, 'node_modules/typescript/bin/tsc');
  const { status, stdout } = spawnSync(process.execPath, [tsc], { cwd, encoding: 'utf8' });
  expect(status, stdout).toBe(0);
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

function start(file: string) {
  const lines: string[] = [];
  const program = new LineProcess(process.execPath, [file], {
    cwd,
    onLine: (line) => lines.push(line),
  });
  const stop = (signal: NodeJS.Signals = 'SIGTERM'): Promise<void> => {
    program.signal(signal);
    return program.ended();
  };
  onTestFinished(() => stop('SIGKILL'));
  return { lines, stop, ended: program.ended() };
}

test('the SDK takes over the group of KafkaJS while it runs, and bills each purchase once', async () => {
  await relevo.admin.createTopic({ topic: 'purchases', partitions: 6 });
  const programs = [start('before.mjs')];
  const billed = ({ lines }: { lines: string[] }): string[] =>
    lines.filter((line) => line.startsWith('billed'));
  const expected: string[] = [];
  const buyInEachPartition = async (): Promise<void> => {
    for (let partition = 0; partition < 6; partition++) {
      const id = expected.length;
      expected.push(`billed ${id}`);
      await relevo.producer().send({ topic: 'purchases', partition, value: `{"id":${id}}` });
    }
    await expect.poll(() => programs.flatMap(billed).toSorted(), WAIT).toEqual(expected.toSorted());
    await until('the commits', async () => {
      const { partitions } = await relevo.admin.describeGroup('invoicing');
      return partitions.filter(({ offset }) => offset === expected.length / 6).length === 6;
    });
  };
  await buyInEachPartition();
  programs.push(start('after.mjs'));
  await until('both to have partitions', async () => {
    const { members, state } = await relevo.admin.describeGroup('invoicing');
    return members.length === 2 && /stable/i.test(state);
  });
  await buyInEachPartition();
  await programs[0].stop();
  await buyInEachPartition();
  await programs[1].stop();
  expect(programs.map((program) => billed(program).length)).toEqual([9, 9]);
});

test('keys keep the partitions that KafkaJS gives them', async () => {
  const { Partitioners } = createRequire(join(cwd, 'package.json'))('kafkajs');
  await relevo.admin.createTopic({ topic: 'keys', partitions: 7 });
  const partitionMetadata = Array.from({ length: 7 }, (_, partitionId) => ({ partitionId }));
  const records = Array.from({ length: 200 }, (_, id) => ({ topic: 'keys', key: `Müller-${id}` }));
  const receipts = await relevo.producer().send(records);
  expect(receipts.map(({ partition }) => partition)).toEqual(
    records.map((message) => Partitioners.DefaultPartitioner()({ partitionMetadata, message })),
  );
});

test('a job with a name is added once, replaced and cancelled', async () => {
  const adding = start('add-once.mjs');
  await adding.ended;
  expect(adding.lines).toEqual(['true true', 'waiting', 'cancelled', 'false']);
});

test.each([
  ['name.mjs', ['true', 'cancelled', 'cancelled']],
  ['replace.mjs', ['undefined', 'waiting']],
])('%s of the page on names prints what it says', async (file, lines) => {
  const program = start(file);
  await program.ended;
  expect(program.lines).toEqual(lines);
});

test('NestJS handles an event, and replies to a request', async () => {
  const { lines } = start('main.js');
  await expect
    .poll(() => lines, WAIT)
    .toEqual(expect.arrayContaining(['placed 1', 'price { cents: 500 }']));
  expect((await relevo.admin.describeGroup('shop-server')).members).toHaveLength(1);
});

test('a job is cancelled, and another one is postponed twice and then found among the failed', async () => {
  const calls = start('calls.mjs');
  await calls.ended;
  expect(calls.lines).toEqual(['cancelled', 'anna, attempt 1: status 404', 'true', 'accepted']);
});

test("the worker that replaces BullMQ's retries, stores a result, and rejects", async () => {
  const worker = start('worker.mjs');
  await until('the queue', () => relevo.admin.queues.describe('mailer'));
  const adding = start('add.mjs');
  await adding.ended;
  expect(adding.lines).toEqual(['accepted in attempt 2']);
  expect((await relevo.admin.queues.describe('mailer')).settings).toContainEqual({
    name: 'share.rate.limit.max',
    value: '100',
    isDefault: false,
  });
  await relevo.producer().send({ topic: 'emails', value: '{}' });
  const letters = relevo.consumer({ topics: ['emails-failed'], from: 'earliest' });
  const { value: letter } = await letters[Symbol.asyncIterator]().next();
  expect(Object.values(stringHeaders(letter)).join()).toContain('no recipient');
  const reports = ['sent to anna@example.com', 'gave up: no recipient'];
  await expect.poll(() => worker.lines, WAIT).toEqual(reports);
  await worker.stop();
});

test('a repeating job is planned for 9:00 in Tokyo', async () => {
  const declaring = start('repeat.mjs');
  await declaring.ended;
  expect(declaring.lines).toEqual([expect.stringMatching(/T00:00:00.000Z$/)]);
});
