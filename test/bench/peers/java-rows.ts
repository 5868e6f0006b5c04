/**
 * Kafka's Java clients in one warm JVM against each system, with three replicas and acks=all. Writers
 * get the same time, not the same work. A row's topics stay for all its rounds, and are deleted after it.
 */
import { randomUUID } from 'node:crypto';
import type { Figures } from '../../lib/figures.ts';
import { atLeast, atMost, shown, type Bar, type Run } from '../comparison.ts';
import { createTopic, deleteTopic, replicasOn } from '../kafka-admin.ts';
import { KIB, LATENCY_RECORD_BYTES, PARTITIONS } from '../systems.ts';
import { rssMib, untilQuiet, withCpu } from './cost.ts';
import { FSYNC, JAVA, NO_FSYNC, options, sized, systems } from './options.ts';
import {
  kafkaBrokers,
  shared,
  versions,
  type Plan,
  type PreparedRow,
  type Stage,
} from './stage.ts';

const RATE = 'recordsPerS';
const BEFORE_NO_FSYNC = 'before without fsync';
const UNLIMITED = 10 ** 9;
const DEFAULT_BATCH_BYTES = 16 * KIB;
const READ_RECORDS = sized(600_000);
/** Records of 1 KiB before the first row. Kafka's compilers are busy for about 2 GB. */
const WARM_UP_RECORDS = { kafka: 2_000_000, relevo: 700_000 };
const JIT_SHARE_MAX = 0.2;
const COLD_RUNS_MAX = options.quick ? 0 : 3;

const timed = (load: string, bytes: number, batchBytes: number): string =>
  `${load} ${sized(2000)} ${UNLIMITED} ${bytes} ${batchBytes}`;
const counted = (load: string, records: number, batchBytes: number): string =>
  `${load} ${UNLIMITED} ${records} ${KIB} ${batchBytes}`;

const rateBars = (asShipped: Bar): Bar[] => [
  asShipped,
  shown(RATE, FSYNC),
  { ...shown(RATE, 'Kafka'), system: NO_FSYNC },
  ...['Kafka', 'before'].flatMap((other) => [
    shown('cpuUsPerRecord', other),
    shown('cpuSPerGb', other),
  ]),
  atLeast(0.95, RATE, 'before'),
  { ...atLeast(0.95, RATE, BEFORE_NO_FSYNC), system: NO_FSYNC },
  atMost(1.25, 'rssMib', 'before'),
];

interface JavaRow {
  /** For `java/RateLoad.java`. */
  readonly load: string;
  readonly bars: readonly Bar[];
  readonly partitions?: number;
  /** The size of a record's value, for the CPU time per GB. Default: 1 KiB. */
  readonly valueBytes?: number;
  /** The load that writes what the row reads. */
  readonly fill?: string;
}

const ROWS: Readonly<Record<string, JavaRow>> = {
  'java-1k': { load: timed('produce', KIB, 64 * KIB), bars: rateBars(atLeast(1, RATE, 'Kafka')) },
  'java-100b': {
    valueBytes: 100,
    load: timed('produce', 100, 64 * KIB),
    bars: rateBars(atLeast(1, RATE, 'Kafka')),
  },
  'java-consume': {
    fill: counted('produce', READ_RECORDS, 64 * KIB),
    load: `consume ${READ_RECORDS} 2`,
    bars: [...rateBars(atLeast(1, RATE, 'Kafka')), atMost(1.25, 'cpuS', 'Kafka')],
  },
  'java-four-groups': {
    fill: counted('produce', READ_RECORDS, 64 * KIB),
    load: `groups ${READ_RECORDS} 4`,
    bars: rateBars(atLeast(1, RATE, 'Kafka')),
  },
  'java-end-to-end': {
    load: `end-to-end ${sized(600)} ${LATENCY_RECORD_BYTES}`,
    bars: ['p50Ms', 'p99Ms'].flatMap((figure) => [
      atMost(1, figure, 'Kafka'),
      shown(figure, FSYNC),
      shown(figure, 'before'),
      { ...shown(figure, 'Kafka'), system: NO_FSYNC },
    ]),
  },
  'java-one-at-a-time': {
    partitions: 1,
    valueBytes: LATENCY_RECORD_BYTES,
    load: `one-at-a-time ${sized(2000)} ${LATENCY_RECORD_BYTES}`,
    bars: rateBars(shown(RATE, 'Kafka')),
  },
  'java-300-partitions': {
    partitions: 300,
    valueBytes: 200,
    load: timed('produce', 200, DEFAULT_BATCH_BYTES),
    bars: rateBars(atLeast(1, RATE, 'Kafka')),
  },
  // These gain most from a warm Kafka, so they come last.
  'java-defaults': {
    load: timed('produce', KIB, DEFAULT_BATCH_BYTES),
    bars: rateBars(atLeast(1.1, RATE, 'Kafka')),
  },
  'java-followed': {
    load: timed('follow', KIB, DEFAULT_BATCH_BYTES),
    bars: rateBars(atLeast(1.1, RATE, 'Kafka')),
  },
};

export const JAVA_ROWS: Plan = Object.fromEntries(
  Object.entries(ROWS).map(([name, row]) => [name, (stage: Stage) => prepare(stage, row)]),
);

interface Brokers {
  readonly kafka: string;
  /** With `--tls`, the addresses for the load. Topics are still created and deleted without TLS. */
  readonly secureKafka?: string | undefined;
  readonly pids: readonly number[];
}

const rateLoad = shared((stage) => stage.startJava('RateLoad'));

async function newTopic(stage: Stage, brokers: Brokers, numPartitions = PARTITIONS, settings = {}) {
  const { kafka, secureKafka = kafka, pids } = brokers;
  const [java, topic] = [await rateLoad(stage), randomUUID()];
  const configs = Object.entries<string>(settings).map(([name, value]) => ({ name, value }));
  await createTopic(kafka, {
    name: topic,
    numPartitions,
    replicationFactor: replicasOn(kafka),
    configs,
  });
  await untilQuiet(pids);
  // If Kafka refuses a producer's first batch but takes its second, the first never succeeds (KAFKA-15591).
  await java.ask(`${kafka} ${topic} leaders`);
  return {
    async run(load: string, valueBytes = KIB): Promise<Figures> {
      const ask = async () => JSON.parse(await java.ask(`${secureKafka} ${topic} ${load}`));
      const { records, ...figures } = await withCpu(pids, ask);
      const cost = records > 0 && {
        cpuUsPerRecord: (figures.cpuS * 1e6) / records,
        cpuSPerGb: (figures.cpuS * 1e9) / (records * valueBytes),
      };
      return { ...figures, ...cost, rssMib: rssMib(pids) };
    },
    delete: () => deleteTopic(kafka, topic).then(() => untilQuiet(pids)),
  };
}

async function warmUp(stage: Stage, brokers: Brokers, records: number): Promise<void> {
  if (options.quick) return;
  // In parts, because a JVM compiles again after the first deletion of a topic.
  for (const load of ['follow', 'produce', 'follow', 'produce']) {
    const topic = await newTopic(stage, brokers);
    await topic.run(counted(load, Math.ceil(records / 4), DEFAULT_BATCH_BYTES));
    await topic.delete();
  }
}

export const warmVersions = shared(async (stage) => {
  const all = await versions(stage);
  for (const brokers of Object.values(all)) await warmUp(stage, brokers, WARM_UP_RECORDS.relevo);
  return all;
});

export const warmKafka = shared(async (stage) => {
  const brokers = await kafkaBrokers(stage);
  await warmUp(stage, brokers, WARM_UP_RECORDS.kafka);
  return brokers;
});

/** A JVM compiles again when its load changes. Such a run would flatter Relevo, so it is repeated. */
export async function whenWarm(run: () => Promise<Figures>): Promise<Figures> {
  for (let left = COLD_RUNS_MAX; ; left--) {
    const figures = await run();
    if (left === 0 || !(figures.jitS > JIT_SHARE_MAX * figures.cpuS)) return figures;
  }
}

async function prepare(stage: Stage, row: JavaRow): Promise<PreparedRow> {
  const { load, bars, partitions, fill, valueBytes } = row;
  const { Relevo: relevo, before } = await warmVersions(stage);
  const kafka = systems.has('Kafka') || systems.has(FSYNC) ? await warmKafka(stage) : undefined;
  const sides = [
    ['Relevo', JAVA, relevo, {}],
    ['Kafka', 'Kafka', kafka, {}],
    ['before', JAVA, before, {}],
    [FSYNC, FSYNC, kafka, { 'flush.messages': '1' }],
    [NO_FSYNC, NO_FSYNC, relevo, { 'flush.mode': 'os' }],
    [BEFORE_NO_FSYNC, NO_FSYNC, before, { 'flush.mode': 'os' }],
  ] as const;
  const runs: Record<string, Run> = {};
  const ends: (() => Promise<void>)[] = [];
  for (const [name, system, brokers, settings] of sides) {
    // Reads do not depend on how the records were synced.
    const isRepeat = fill !== undefined && Object.keys(settings).length > 0;
    if (brokers === undefined || !systems.has(system) || isRepeat) continue;
    const topic = await newTopic(stage, brokers, partitions, settings);
    if (fill !== undefined) await topic.run(fill);
    runs[name] = () => whenWarm(() => topic.run(load, valueBytes));
    ends.push(topic.delete);
  }
  return { runs, bars, keepsTopics: true, end: () => Promise.all(ends.map((end) => end())) };
}
