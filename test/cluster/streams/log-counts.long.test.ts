/** The example log-counts: instances share real logs, die in the middle, and every line counts once. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { Relevo, serializers } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { realInput } from '../../lib/real-input.ts';
import { until } from '../../lib/wait.ts';

const PARTITIONS = 6;
const PROGRAM = fileURLToPath(
  new URL('../../../packages/examples/dist/log-counts.js', import.meta.url),
);
/** Later than every line, so the last minutes are complete. */
const END = '9999-12-31 23:59 the end';

/** Ten lines per minute. Not all real logs begin with a date. */
const APP_LOG = Array.from({ length: 600 }, (_, at) =>
  Buffer.from(
    `2026-01-01 1${Math.floor(at / 100)}:${10 + (Math.floor(at / 10) % 10)}:00 INFO line ${at}`,
  ),
);

let cluster: TestCluster;
let relevo: Relevo;
const children: ChildProcess[] = [];
let errors = '';

beforeAll(async () => {
  cluster = await startCluster();
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'logs', partitions: PARTITIONS });
  await relevo.admin.createTopic({ topic: 'log-counts', partitions: PARTITIONS });
});

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL');
  await relevo?.close();
  await cluster?.stop();
});

function start(): ChildProcess {
  const args = [PROGRAM];
  const env = { PATH: process.env['PATH'], RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') };
  const child = spawn(process.execPath, args, { env, stdio: ['ignore', 'ignore', 'pipe'] });
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
  children.push(child);
  return child;
}

async function kill(child: ChildProcess | undefined): Promise<void> {
  if (child === undefined) return;
  child.kill('SIGKILL');
  await once(child, 'exit');
}

/** The last value of each key: a minute that was counted twice counts once. */
async function counted(): Promise<ReadonlyMap<string, number>> {
  const ends = await relevo.admin.listOffsets({ topic: 'log-counts' });
  const left = new Map(ends.map(({ partition, offset }) => [partition, offset]));
  const lines = new Map<string, number>();
  for (const [partition, end] of left) if (end === 0) left.delete(partition);
  if (left.size === 0) return lines;
  const consumer = relevo.consumer({
    topics: ['log-counts'],
    from: 'earliest',
    key: serializers.string,
    value: serializers.json<{ levels: Record<string, number> }>(),
  });
  for await (const { key, value, partition, offset } of consumer) {
    const sum = Object.values(value?.levels ?? {}).reduce((one, other) => one + other, 0);
    lines.set(key ?? '', sum);
    if (offset + 1 >= (left.get(partition) ?? 0)) left.delete(partition);
    if (left.size === 0) break;
  }
  return lines;
}

const total = async (): Promise<number> =>
  [...(await counted()).values()].reduce((one, other) => one + other, 0);

test('every line counts once, although instances are killed', async () => {
  const files = [...realInput(), { name: 'app', lines: APP_LOG }];
  const producer = relevo.producer();
  const lines = files.reduce((sum, file) => sum + file.lines.length, 0);
  start();
  const victim = start();
  // In two parts, with a kill between them.
  for (const part of [0, 1]) {
    await Promise.all(
      files.map(({ name, lines: all }) => {
        const half = Math.ceil(all.length / 2);
        const some = all.slice(part * half, (part + 1) * half);
        return producer.send(some.map((value) => ({ topic: 'logs', key: name, value })));
      }),
    );
    if (part === 0) {
      await until('the first counts', async () => (await total()) > 0, {
        everyMs: 200,
        state: () => errors,
      });
      await kill(victim);
      start();
    }
  }
  const ends = Array.from({ length: PARTITIONS }, (_, partition) => partition);
  await producer.send(ends.map((partition) => ({ topic: 'logs', partition, value: END })));
  const all = async (): Promise<boolean> => (await total()) >= lines;
  await until('all counts', all, { everyMs: 500, state: () => errors });
  expect(await total()).toBe(lines);
  expect(errors.replaceAll(/^.*the group has no committed offsets.*\n/gm, '')).toBe('');
}, 120_000);

test('an instance that is removed from its group joins again', async () => {
  const group = 'log-counts';
  for (const child of children) child.kill('SIGKILL');
  const members = async (): Promise<readonly { memberId: string }[]> =>
    (await relevo.admin.describeGroup(group).catch(() => undefined))?.members ?? [];
  await until('an empty group', async () => (await members()).length === 0);
  await relevo.admin.deleteTopic('logs');
  await relevo.admin.createTopic({ topic: 'logs', partitions: 1 });
  // Each line begins a minute, so the instance commits all the time.
  const lines = Array.from({ length: 200 }, (_, at) => `${3000 + at}-01-01 00:00 INFO`);
  await relevo.producer().send([...lines, END].map((value) => ({ topic: 'logs', value })));
  const before = await total();
  const child = start();
  await until('the first counts', async () => (await total()) > before, {
    everyMs: 200,
    state: () => ({ exitCode: child.exitCode, errors }),
  });
  for (const { memberId } of await members())
    await relevo.admin.removeGroupMember({ group, memberId });
  const isOver = async (): Promise<boolean> =>
    child.exitCode !== null || (await total()) >= before + lines.length;
  await until('all counts', isOver, { everyMs: 500, state: () => errors });
  expect(await total()).toBe(before + lines.length);
});
