/** A tiered topic becomes ten times as large as the disks. Three clients read it back, early and at the end. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kafkaClassPath } from '../../bench/kafka.ts';
import { atExit } from '../../lib/at-exit.ts';
import { BROKER_IDS } from './faulty-disks.ts';
import type { Stage } from './stage.ts';

const MIB = 2 ** 20;
const DISK_BYTES = 512 * MIB;
const VALUE_BYTES = 32 * 1024;
const PARTITIONS = 3;
const MEMORY_RATIO_MAX = 1.25;
const TOPIC = 'large';
const NOISE = randomBytes(MIB);

/** The store is next to the configuration files, on the real disk. */
export const TIERED_SETTINGS = { 'archive.store': 'store', 'log.segment.bytes': 1024 * MIB };

function valueOf(number: number): Buffer {
  const value = Buffer.from(NOISE.subarray(number, number + VALUE_BYTES));
  value.writeUInt32BE(number);
  return value;
}

export async function tieredDisks(stage: Stage, directory: string): Promise<void> {
  for (const id of BROKER_IDS) {
    const disk = join(directory, String(id));
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'relevo-disk', disk]);
  }
  await stage.start([]);
  const { relevo, cluster, figures } = stage;
  const config = { 'remote.storage.enable': true, 'local.retention.bytes': 16 * MIB };
  await relevo.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS, config });
  const producer = relevo.producer({ compression: 'none' });
  const peaks: number[] = [];
  let written = 0;
  const send = () =>
    producer.send({ topic: TOPIC, partition: written % PARTITIONS, value: valueOf(written++) });
  const fill = async (disks: number): Promise<number> => {
    while (written < (disks * DISK_BYTES) / VALUE_BYTES)
      await Promise.all(Array.from({ length: 256 }, send));
    return written;
  };
  // This fills the brokers' caches of remote records. So both peaks are those of writes beside a full cache.
  await fill(1);
  await check('the SDK', written, fromSdk(stage, written));
  for (const disks of [1.5, 10]) {
    const count = await fill(disks);
    await check('the SDK', count, fromSdk(stage, count));
    await check('kcat', count, printedBy('kcat', '-Cqe', '-b', cluster.kafka, '-t', TOPIC));
    const java = ['-cp', kafkaClassPath(), 'org.apache.kafka.tools.consumer.ConsoleConsumer'];
    const what = ['--topic', TOPIC, '--from-beginning', '--max-messages', `${count}`];
    await check(
      'Java',
      count,
      printedBy('java', '-Xmx256m', ...java, '--bootstrap-server', cluster.kafka, ...what),
    );
    peaks.push(Math.max(...cluster.brokers.map(({ pid }) => peakMib(pid))));
    figures[`peak memory in MiB, ${(count * VALUE_BYTES) / MIB} MiB`] = peaks.at(-1) ?? 0;
  }
  if (peaks[1] > MEMORY_RATIO_MAX * peaks[0])
    stage.problems.push('the memory grows with the topic');
}

/** Each partition must have its records in order, byte for byte. */
async function check(reader: string, count: number, values: AsyncIterable<Buffer>): Promise<void> {
  const next = Array.from({ length: PARTITIONS }, (_, partition) => partition);
  for await (const value of values) {
    const partition = value.readUInt32BE() % PARTITIONS;
    if (!value.equals(valueOf(next[partition])))
      throw new Error(`${reader} got something else than record ${next[partition]}`);
    next[partition] += PARTITIONS;
  }
  if (Math.min(...next) !== count)
    throw new Error(`${reader} stopped at ${next.join()} of ${count}`);
  console.log(`${reader} has read ${count} equal records`);
}

async function* fromSdk({ relevo }: Stage, count: number): AsyncGenerator<Buffer> {
  let left = count;
  for await (const { value } of relevo.consumer({ topics: [TOPIC], from: 'earliest' })) {
    yield value as Buffer;
    if (--left === 0) return;
  }
}

/** The program prints each value and a line feed. */
async function* printedBy(program: string, ...args: string[]): AsyncGenerator<Buffer> {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'], timeout: 900_000 });
  atExit(() => child.kill());
  await once(child, 'spawn');
  let rest = Buffer.alloc(0);
  for await (const chunk of child.stdout) {
    rest = Buffer.concat([rest, chunk]);
    for (; rest.length > VALUE_BYTES; rest = rest.subarray(VALUE_BYTES + 1))
      yield rest.subarray(0, VALUE_BYTES);
  }
}

/** Since the last call. */
function peakMib(pid: number | undefined): number {
  const kib = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
  return Math.round(kib / 1024);
}
