/**
 * `npm run bench -- compaction [--mib 1024] [--keys 1000000] [--codec none|zstd|gzip|lz4|snappy] [--quick] [--json FILE]`
 *
 * Compacts one log with this much data and this many keys, as a broker does, while another log in
 * the same process is appended to, synced and read. Without `--codec`, it measures `none` and `zstd`.
 * The figures: the rate in bytes of the log and of uncompressed records, the extra memory (resident
 * set), and the longest that an append, a read and the event loop had to wait. The same load runs
 * before without compaction, because the disk has delays of its own. TMPDIR selects the disk.
 */
import { randomBytes } from 'node:crypto';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { parseArgs } from 'node:util';
import { runInNewContext } from 'node:vm';
import { uuid } from '@relevo/base/ids';
import type { LeaderEpoch } from '@relevo/base/ids';
import { SILENT_LOGGER, type Logger } from '@relevo/base/ports';
import type { CompactionPassOutcome } from '@relevo/log/compaction/compaction-pass';
import { DEFAULT_LOG_CONFIG } from '@relevo/log/files/log-config';
import { PartitionLog } from '@relevo/log/partition/partition-log';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { COMPRESSION_TYPES } from '@relevo/record/compression';
import type { CompressionType } from '@relevo/record/compression';
import { NodeTimers, SystemClock } from '@relevo/runtime/clock';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { NodeDisk } from '@relevo/runtime/disk';
import { CLEANER_SLICE_MS } from '../../packages/replicas/src/cleanup/log-cleaner.ts';
import { TimeSlicer } from '../../packages/replicas/src/time-slicer.ts';
import { printFigures, type Bars } from '../lib/figures.ts';
import { writeJson, useOwnTmpdir } from '../lib/command.ts';
import { nowMs } from '../lib/cluster.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    mib: { type: 'string' },
    keys: { type: 'string' },
    codec: { type: 'string' },
    /** Only fills a log in this directory: in a process of its own, whose memory does not count. */
    fill: { type: 'string' },
    json: { type: 'string' },
  },
});

const RUNNER = join(import.meta.dirname, 'main.ts');
const MIB = 2 ** 20;
const VALUE_BYTES = 230;
const RECORDS_PER_BATCH = 200;
const SEGMENT_BYTES = 256 * MIB;
const MAP_BYTES = 32 * MIB;
/** The load on the other log: a batch of 16 KiB, which is synced, and a read, this often. */
const LOAD_EVERY_MS = 5;
const LOAD_ALONE_MS = values.quick ? 100 : 3000;
const SILENT: Logger = {
  ...SILENT_LOGGER,
  error: (event, fields) => console.error(event, fields),
  child: () => SILENT,
};
const RECORD_MB_PER_S_MIN: Partial<Record<CompressionType, number>> = { none: 100, zstd: 30 };
const MEMORY_BAR_MIB = 64;
const STALL_BAR_MS = 50;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const clock = new SystemClock();
const disk = new NodeDisk();
const root = values.fill ?? useOwnTmpdir('compaction');
const mib = Number(values.mib ?? (values.quick ? 2 : 1024));
const totalBytes = mib * MIB;
const keys = Number(values.keys ?? (values.quick ? 1000 : 1_000_000));

const open = (name: string): PartitionLog =>
  PartitionLog.open(
    {
      directory: `${root}/${name}-0`,
      topicId: uuid('AAAAAAAAAAAAAAAAAAAAAA'),
      config: {
        ...DEFAULT_LOG_CONFIG,
        isCompacted: true,
        segmentBytes: SEGMENT_BYTES,
        retentionMs: -1,
      },
      cleanShutdown: true,
      nowMs: clock.wallMs(),
    },
    { disk, crc32c, logger: SILENT, clock, codecs: compressionCodecs },
  );

const EPOCH = 0 as LeaderEpoch;

/** Values that compress to about a third, like JSON with ids. */
function valueFor(number: number): string {
  let random = number + 1;
  let ids = '';
  for (let each = 0; each < 14; each++) {
    random = Math.imul(random ^ (random >>> 15), 2_246_822_519) >>> 0;
    ids += random.toString(16);
  }
  return `{"user":${number},"currency":"EUR","ids":"${ids}","note":"`.padEnd(
    VALUE_BYTES,
    'lorem ipsum ',
  );
}

async function fill(log: PartitionLog, type: CompressionType): Promise<void> {
  const builder = new BatchBuilder(RECORDS_PER_BATCH * (VALUE_BYTES + 40));
  let plainBytes = 0;
  for (let number = 0; plainBytes < totalBytes;) {
    for (let each = 0; each < RECORDS_PER_BATCH; each++) {
      // Every key is used once before any is used again, and then in another order.
      const key = number < keys ? number : (Math.imul(number, 48_271) >>> 0) % keys;
      builder.append(`key-${key}`, valueFor(number++), NO_HEADERS, clock.wallMs());
    }
    plainBytes += builder.sizeInBytes;
    const compressed =
      type === 'none'
        ? {}
        : {
            compressed: {
              type,
              records: await compressionCodecs.compress(type, builder.records()),
            },
          };
    log.appendAsLeader(builder.build(compressed, crc32c), EPOCH, clock.wallMs());
    if (log.logEndOffset - log.syncedEndOffset > 500_000) await log.sync();
  }
  // The active segment is never compacted.
  const { config } = log;
  log.configure({ ...config, segmentBytes: 1 });
  builder.append('last', 'value', NO_HEADERS, clock.wallMs());
  log.appendAsLeader(builder.build({}, crc32c), EPOCH, clock.wallMs());
  log.configure(config);
  await log.close();
}

/** The longest waits, in ms. */
interface Waits {
  append: number;
  read: number;
  loop: number;
}

/** Appends, syncs and reads in another log until it is stopped. */
function startLoad(log: PartitionLog): { stop(): Promise<Waits> } {
  const waits: Waits = { append: 0, read: 0, loop: 0 };
  const builder = new BatchBuilder();
  let isStopped = false;
  const append = async (): Promise<void> => {
    builder.append('key', new Uint8Array(16_000).fill(1), NO_HEADERS, clock.wallMs());
    const since = nowMs();
    log.appendAsLeader(builder.build({}, crc32c), EPOCH, clock.wallMs());
    await log.sync();
    waits.append = Math.max(waits.append, nowMs() - since);
  };
  const read = async (): Promise<void> => {
    const since = nowMs();
    await log.read(log.localLogStartOffset, 65_536, log.logEndOffset, true);
    waits.read = Math.max(waits.read, nowMs() - since);
  };
  const lane = async (work: () => Promise<void>): Promise<void> => {
    while (!isStopped) {
      await work();
      const dueMs = nowMs() + LOAD_EVERY_MS;
      await new Promise((resolve) => setTimeout(resolve, LOAD_EVERY_MS));
      waits.loop = Math.max(waits.loop, nowMs() - dueMs);
    }
  };
  const lanes = [lane(append), lane(read)];
  return {
    stop: async () => {
      isStopped = true;
      await Promise.all(lanes);
      return waits;
    },
  };
}

const cpuSeconds = (since?: NodeJS.CpuUsage): number => {
  const { user, system } = process.cpuUsage(since);
  return (user + system) / 1e6;
};

interface Measured {
  readonly logMib: number;
  readonly leftMib: number;
  readonly seconds: number;
  /** Without the load on the other log. */
  readonly cpuSeconds: number;
  readonly mibPerSecond: number;
  readonly recordMibPerSecond: number;
  readonly extraMib: number;
  readonly alone: Waits;
  readonly meanwhile: Waits;
}

async function measure(type: CompressionType): Promise<Measured> {
  const fillArgs = ['--fill', root, '--codec', type, '--mib', `${mib}`, '--keys', `${keys}`];
  execFileSync(process.execPath, [...process.execArgv, RUNNER, 'compaction', ...fillArgs], {
    stdio: 'inherit',
  });
  const log = open(`log-${type}`);
  const other = open(`load-${type}`);
  log.checkpoint().written();
  const alone = startLoad(other);
  const cpuAlone = process.cpuUsage();
  await new Promise((resolve) => setTimeout(resolve, LOAD_ALONE_MS));
  const loadShare = cpuSeconds(cpuAlone) / (LOAD_ALONE_MS / 1000);
  const before = await alone.stop();
  collectGarbage();
  const baseBytes = process.memoryUsage.rss();
  let mostBytes = baseBytes;
  const sampling = setInterval(() => {
    mostBytes = Math.max(mostBytes, process.memoryUsage.rss());
  }, 100);
  const load = startLoad(other);
  const cpu = process.cpuUsage();
  const since = nowMs();
  const { bytes, left } = await compact(log);
  const seconds = (nowMs() - since) / 1000;
  const ownCpuSeconds = cpuSeconds(cpu) - loadShare * seconds;
  const meanwhile = await load.stop();
  clearInterval(sampling);
  await log.close();
  await other.close();
  return {
    logMib: bytes / MIB,
    leftMib: left / MIB,
    seconds,
    cpuSeconds: ownCpuSeconds,
    mibPerSecond: bytes / 1e6 / seconds,
    recordMibPerSecond: totalBytes / 1e6 / seconds,
    extraMib: (mostBytes - baseBytes) / MIB,
    alone: before,
    meanwhile,
  };
}

function typeOf(name: string): CompressionType {
  const type = COMPRESSION_TYPES.find((each) => each === name);
  if (type === undefined) throw new Error(`--codec ${name}: use ${COMPRESSION_TYPES.join(', ')}`);
  return type;
}

async function compact(
  log: PartitionLog,
): Promise<Extract<CompactionPassOutcome, { kind: 'done' }>> {
  const timers = new NodeTimers();
  const pace = new TimeSlicer({ clock, timers }, CLEANER_SLICE_MS);
  const dirt = log.compaction.dirtyRange(log.logEndOffset, clock.wallMs());
  const tools = {
    codecs: compressionCodecs,
    secret: randomBytes(16),
    mapBytes: MAP_BYTES,
    dropsTombstones: true,
  };
  const pieces = log.compaction.begin(dirt, { ...tools, nowMs: clock.wallMs() }).run();
  for (;;) {
    const next = await pieces.next();
    if (next.done === true) {
      if (next.value.kind === 'done' && next.value.upTo === dirt.upTo) return next.value;
      throw new Error(`the compaction ended early: ${JSON.stringify(next.value)}`);
    }
    await pace.yieldIfDue();
  }
}

/** Returns whether all bars are met. A quick run only has to make the log smaller. */
function print(type: CompressionType, seen: Measured): boolean {
  const least = RECORD_MB_PER_S_MIN[type];
  const rows: [string, number, Bars[string]?][] = [
    ['log before, MiB', seen.logMib],
    ['log after, MiB', seen.leftMib],
    ['seconds', seen.seconds],
    ['CPU seconds', seen.cpuSeconds],
    ['MB of the log per CPU second', (seen.logMib * MIB) / 1e6 / seen.cpuSeconds],
    ['MB/s of the log', seen.mibPerSecond],
    ['MB/s of records', seen.recordMibPerSecond, least === undefined ? undefined : { least }],
    ['extra memory, MiB', seen.extraMib, MEMORY_BAR_MIB],
  ];
  for (const what of ['append', 'read', 'loop'] as const) {
    rows.push([`longest wait: ${what}, ms`, seen.meanwhile[what], STALL_BAR_MS]);
    rows.push([`  ${what} without compaction, ms`, seen.alone[what]]);
  }
  const figures = Object.fromEntries(rows.map(([name, value]) => [name, value]));
  const bars = Object.fromEntries(rows.map(([name, , bar]) => [name, bar]));
  const missed = printFigures(`${type}: ${mib} MiB, ${keys} keys`, figures, bars);
  return values.quick ? seen.leftMib > 0 && seen.leftMib < seen.logMib : missed.length === 0;
}

export async function run(): Promise<boolean> {
  if (values.fill !== undefined) {
    const type = typeOf(values.codec ?? 'none');
    await fill(open(`log-${type}`), type);
    return true;
  }
  const all: Record<string, Measured> = {};
  let hasPassed = true;
  for (const type of (values.codec === undefined ? ['none', 'zstd'] : [values.codec]).map(typeOf)) {
    all[type] = await measure(type);
    if (!print(type, all[type])) hasPassed = false;
  }
  writeJson(values.json, all);
  return hasPassed;
}
