/**
 * A leader stays within 1 GiB, the limit of the Helm chart, whatever batches expand to. Its peak is
 * read from Linux. If BASE_IMAGE names an image with Node.js, it runs in a container with that cap.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { Relevo } from '@relevo/client';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { CompressionType } from '@relevo/record/compression';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { createIoPorts } from '@relevo/runtime/ports';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ROOT } from '../../lib/paths.ts';
import { atExit } from '../../lib/at-exit.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { consumeRaw, produceRaw } from '../../lib/raw-records.ts';
import { until } from '../../lib/wait.ts';

const MIB = 1024 * 1024;
const CAP_MIB = 1024;
const AT_ONCE = 64;
const IMAGE = process.env['BASE_IMAGE'];
const docker = (...args: string[]): string =>
  execFileSync('docker', args, { encoding: 'utf8' }).trim();

let cluster: TestCluster;
let relevo: Relevo;
let container: string | undefined;
let pid: string;

function removeContainer(): void {
  if (container !== undefined) docker('rm', '-f', container);
  container = undefined;
}
atExit(removeContainer);

function startLeader(): string {
  const leader = cluster.broker(1);
  if (IMAGE === undefined) {
    leader.start();
    return `${leader.pid}`;
  }
  const cap = ['--memory', `${CAP_MIB}m`, '--memory-swap', `${CAP_MIB}m`];
  const user = ['--user', `${process.getuid?.()}`];
  const mounts = ['-v', `${ROOT}:${ROOT}:ro`, '-v', `${cluster.directory}:${cluster.directory}`];
  const broker = ['node', cluster.cli, 'broker', '--config', leader.configFile];
  container = docker(
    'run',
    '-d',
    '--network',
    'host',
    ...cap,
    ...user,
    ...mounts,
    IMAGE,
    ...broker,
  );
  return docker('inspect', '-f', '{{.State.Pid}}', container);
}

/** Throws if the leader is dead. */
const peakMib = (): number =>
  Math.round(
    Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024,
  );

async function batchOf(type: CompressionType, values: readonly Uint8Array[]): Promise<Uint8Array> {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(null, value, NO_HEADERS, Date.now());
  if (type === 'none') return builder.build({}, crc32c);
  const records = await compressionCodecs.compress(type, builder.records());
  return builder.build({ compressed: { type, records } }, crc32c);
}

const zeros = (mib: number): Buffer[] => Array<Buffer>(mib).fill(Buffer.alloc(MIB));
const send = (topic: string, partition: number, batch: Uint8Array): Promise<string> =>
  produceRaw(cluster.broker(1).kafkaAddress, { topic, partition }, batch);

async function createTopic(topic: string, partitions: number): Promise<void> {
  const assignment = Array.from({ length: partitions }, () => [1, 2, 3]);
  const config = { 'max.message.bytes': `${BATCH_BYTES_MAX}` };
  await until(`${topic} exists`, () =>
    relevo.admin.createTopic({ topic, assignment, config, ifNotExists: true }).then(() => true),
  );
  const probe = await batchOf('none', [Buffer.from('first')]);
  for (const partition of assignment.keys()) {
    await until('broker 1 leads', async () => (await send(topic, partition, probe)) === 'NONE');
  }
}

/** The answers to small compressed batches that are sent one by one until `load` has ended. */
async function meanwhile(load: Promise<unknown>): Promise<string[]> {
  const small = await batchOf('gzip', [Buffer.from('an ordinary record')]);
  const state = { isOver: false };
  const end = (): boolean => (state.isOver = true);
  void load.then(end, end);
  const answers: string[] = [];
  while (!state.isOver) answers.push(await send('ordinary', 0, small));
  return answers;
}

describe.skipIf(!existsSync('/proc/self/status'))('within 1 GiB', { timeout: 240_000 }, () => {
  beforeAll(async () => {
    cluster = await TestCluster.create({ settings: LONG_TIMEOUTS });
    pid = startLeader();
    for (const id of [2, 3]) cluster.broker(id).start();
    await cluster.ready();
    relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await createTopic('ordinary', 1);
    await createTopic('large', 4);
  });

  afterAll(async () => {
    removeContainer();
    await relevo.close();
    await cluster.destroy();
  });

  test.each(['zstd', 'gzip', 'lz4', 'snappy'] as const)(
    '64 expanding %s batches and four producers of 32 MiB batches; others are served',
    async (type) => {
      await createTopic(type, 16);
      // Every fourth is within the limit, and so is decompressed, checked and stored.
      // Snappy expands at most 21 times: its batches would be huge before they expand.
      const bomb = await batchOf(type, zeros(type === 'snappy' ? 65 : 250));
      const valid = await batchOf(type, zeros(63));
      const isValid = (at: number): boolean => at % 4 === 0;
      const large = await batchOf('none', [randomBytes(BATCH_BYTES_MAX - 100)]);
      const expanding = Promise.all(
        Array.from({ length: AT_ONCE }, (_, at) => send(type, at >> 2, isValid(at) ? valid : bomb)),
      );
      const producers = Promise.all(
        [0, 1, 2, 3].map(async (at) => [
          await send('large', at, large),
          await send('large', at, large),
        ]),
      );
      const others = await meanwhile(Promise.all([expanding, producers]));
      expect(await expanding).toEqual(
        Array.from({ length: AT_ONCE }, (_, at) => (isValid(at) ? 'NONE' : 'MESSAGE_TOO_LARGE')),
      );
      expect((await producers).flat()).toEqual(Array(8).fill('NONE'));
      expect(new Set(others)).toEqual(new Set(['NONE']));
      expect(others.length).toBeGreaterThan(1);
      process.stdout.write(
        `${type}: peak ${peakMib()} MiB, ${others.length} other batches served\n`,
      );
      expect(peakMib()).toBeLessThan(CAP_MIB);
    },
  );

  test('a plain consumer reads 1 GiB of records from 16 small batches at once', async () => {
    const { transport } = createIoPorts({ logger: { level: 'silent' } });
    let mib = 0;
    await consumeRaw(
      transport,
      { address: cluster.broker(1).address, topic: 'zstd' },
      ({ value }) => {
        if (value?.length === MIB) mib++;
      },
    );
    expect(mib).toBe(16 * 63);
    process.stdout.write(`Consume: peak ${peakMib()} MiB\n`);
    expect(peakMib()).toBeLessThan(CAP_MIB);
  });
});
