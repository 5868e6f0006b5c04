/**
 * `npm run bench -- recovery [--gib 20] [--partitions 200] [--quick] [--json FILE]`
 *
 * Measures recovery after a crash of all brokers. Three brokers on this machine are filled with
 * this many GiB (all replicas together) and killed with SIGKILL while producers write to every
 * partition. Then all start again. The figures: the time to the first acknowledged record on any
 * partition and on all, and how late heartbeats were. Fails if a log ends before an
 * acknowledged record. The data is always removed at the end.
 *
 * The page cache is emptied before the restart: through /proc/sys/vm/drop_caches if this process
 * may write to it, otherwise file by file with GNU dd's `iflag=nocache` (POSIX_FADV_DONTNEED),
 * which needs no privileges. The output says which. Dirty pages are synced first, because a kill
 * loses nothing from the page cache. `--quick` leaves the pages of other programs alone.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { printFigures, type Figures, type Bars } from '../lib/figures.ts';
import { writeJson } from '../lib/command.ts';
import { nowMs, TestCluster } from '../lib/cluster.ts';
import { assertRoom, evict, filesIn } from './disk.ts';

const { values } = parseArgs({
  options: {
    gib: { type: 'string', default: '20' },
    partitions: { type: 'string', default: '200' },
    quick: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const GIB = 2 ** 30;
const REPLICAS = 3;
const VALUE_BYTES = 64 * 1024;
/** Unacknowledged sends at a time while the logs are filled. */
const IN_FLIGHT_MAX = 256;
const ALL_WITHIN_MS = 120_000;
/** How long the load runs before the kill, so that checkpoints are written during it. */
const LOAD_MS = values.quick ? 200 : 12_000;
const LOAD_IN_FLIGHT = values.quick ? 4 : 64;
const LOAD_DELIVERY_MS = 3_000;
const TOPIC = 'recovered';

const gib = values.quick ? 0.02 : Number(values.gib);
const partitions = values.quick ? 6 : Number(values.partitions);

/** Brokers log heartbeats that are later than this. */
const BARS: Bars = { firstAckMs: 15_000, heartbeatLateMsMax: 300 };

/** Sends until the logs have this much data, all of it acknowledged. Returns the number of records. */
async function fill(relevo: Relevo): Promise<number> {
  const producer = relevo.producer({ lingerMs: 5 });
  const total = Math.ceil((gib * GIB) / REPLICAS / VALUE_BYTES);
  const value = new Uint8Array(VALUE_BYTES).fill(7);
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < total) {
      const partition = next++ % partitions;
      await producer.send({ topic: TOPIC, partition, value });
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT_MAX }, lane));
  await producer.close();
  return total;
}

/**
 * Sends to all partitions until the brokers are gone. Resolves with the number of acknowledged
 * records.
 */
async function loadUntilKilled(relevo: Relevo, kill: () => Promise<void>): Promise<number> {
  const producer = relevo.producer({ lingerMs: 5, deliveryTimeoutMs: LOAD_DELIVERY_MS });
  const value = new Uint8Array(VALUE_BYTES).fill(9);
  let acknowledged = 0;
  let next = 0;
  let isKilled = false;
  const lane = async (): Promise<void> => {
    while (!isKilled) {
      await producer.send({ topic: TOPIC, partition: next++ % partitions, value });
      acknowledged++;
    }
  };
  const lanes = Array.from({ length: LOAD_IN_FLIGHT }, lane);
  await Promise.race([sleep(LOAD_MS), ...lanes]);
  const killed = kill();
  isKilled = true;
  await killed;
  // Sends in flight get no answer and time out.
  await Promise.allSettled(lanes);
  await producer.close();
  return acknowledged;
}

/** Returns what was done about the page cache. */
function emptyPageCache(directory: string): string {
  if (!values.quick) {
    execFileSync('sync');
    try {
      writeFileSync('/proc/sys/vm/drop_caches', '1\n');
      return 'emptied (drop_caches)';
    } catch {
      // Not allowed: drop the files one by one.
    }
  }
  const files = filesIn(directory);
  try {
    evict(files);
    return `emptied for ${files.length} files (posix_fadvise, by dd)`;
  } catch {
    return 'still warm: no permission to empty it, and no GNU dd';
  }
}

async function measure(cluster: TestCluster, acknowledged: number): Promise<Figures> {
  const linesBefore = cluster.brokers.map((broker) => broker.logLines().length);
  const startMs = nowMs();
  for (const broker of cluster.brokers) broker.start();
  const relevo = await Relevo.connect({
    brokers: cluster.bootstrap,
    waitForBrokers: true,
    connectTimeoutMs: 60_000,
  });
  const producer = relevo.producer({ lingerMs: 0, deliveryTimeoutMs: ALL_WITHIN_MS });
  let firstAckMs = Infinity;
  const send = async (partition: number): Promise<void> => {
    await producer.send({ topic: TOPIC, partition, value: 'after the crash' });
    firstAckMs = Math.min(firstAckMs, nowMs() - startMs);
  };
  await Promise.all(Array.from({ length: partitions }, (_, partition) => send(partition)));
  const allAckedMs = nowMs() - startMs;
  await producer.close();
  const ends = await relevo.admin.listOffsets({ topic: TOPIC, at: 'latest' });
  const kept = ends.reduce((sum, { offset }) => sum + offset, 0) - partitions;
  if (kept < acknowledged) throw new Error(`only ${kept} of ${acknowledged} records are left`);
  await relevo.close();
  const lines = cluster.brokers.flatMap((broker, i) => broker.logLines().slice(linesBefore[i]));
  const late = lines.filter((line) => String(line.event).startsWith('a heartbeat is late'));
  for (const line of late) console.log(JSON.stringify(line));
  const lateMs = late.map((line) => Number(line['lateMs']));
  const brokersFenced = lines.filter((line) => line.event === 'broker fenced').length;
  return { firstAckMs, allAckedMs, heartbeatLateMsMax: Math.max(0, ...lateMs), brokersFenced };
}

export async function run(): Promise<boolean> {
  assertRoom(1.3 * gib);
  const cluster = await TestCluster.start();
  try {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: TOPIC, partitions, replicationFactor: REPLICAS });
    console.log(`filling ${partitions} partitions with ${gib} GiB on three brokers …`);
    const filled = await fill(relevo);
    const acknowledged = await loadUntilKilled(relevo, async () => {
      await Promise.all(cluster.brokers.map((broker) => broker.kill()));
    });
    await relevo.close();
    const cache = emptyPageCache(cluster.directory);
    console.log(`killed after ${acknowledged} more records; the page cache is ${cache}`);
    const figures = await measure(cluster, filled + acknowledged);
    writeJson(values.json, figures);
    const missed = printFigures(`${gib} GiB, ${partitions} partitions`, figures, BARS);
    return missed.length === 0 || values.quick;
  } finally {
    await cluster.destroy();
  }
}
