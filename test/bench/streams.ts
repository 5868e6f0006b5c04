/**
 * `npm run bench -- streams [--only q2,q3,q5,q11] [--state disk|memory] [--heap MIB] [--rounds N] [--warm-ups N] [--seed N]
 * [--quick] [--strict] [--json FILE] [--before DIR]`
 *
 * Nexmark queries with `@relevo/streams` on Relevo and with Kafka Streams on Kafka, both exactly once. Each query has one
 * process on each side, and each round is a new application in it. A round lasts from the first record to the last committed
 * result, and fails if the results are not those that `java/NexmarkData.java` expects. The time of the JVM's compilers is
 * subtracted. --heap limits the JVM, which would otherwise size its heap by the machine; Node.js runs without options.
 *
 * The queries read seeded JSON, keep state on disk, and commit every 100 ms. Only the application's process counts. Its largest
 * costs are `JSON.parse` and garbage collection.
 *
 * Topics have one partition. With more, a repartition topic mixes the times of a backlog, and Kafka Streams may drop records as late.
 *
 * With `--before`, the library of another built checkout takes the place of Kafka Streams, on the same broker. `--quick` runs only Relevo, with a join and with windows.
 *
 * Kafka needs Java and Maven. A missed bar is only a failure with --strict.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { installed, librariesOf } from '../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { chosen, countOf, refuseUnknown } from '../lib/command.ts';
import type { Figures } from '../lib/figures.ts';
import { LineProcess } from '../lib/line-process.ts';
import { ROOT } from '../lib/paths.ts';
import { atLeast, atMost, compared, shown } from './comparison.ts';
import { createTopic } from './kafka-admin.ts';
import { JAVAC_OPTIONS, QUICK_JVM, installKafka } from './kafka.ts';
import { withCpu } from './peers/cost.ts';
import { at, output } from './programs.ts';

const PEER = 'Kafka Streams';
const QUERIES = {
  q2: { records: 1_500_000, kinds: ['bids'] },
  q3: { records: 500_000, kinds: ['persons', 'auctions'] },
  q5: { records: 250_000, kinds: ['bids'] },
  q11: { records: 250_000, kinds: ['bids'] },
};
const STATES = ['disk', 'memory'];
const BARS = [atLeast(1, 'perCpuS', PEER), atMost(0.5, 'peakMib', PEER), shown('perS', PEER)];
const BEFORE_BARS = [
  atLeast(0.85, 'perCpuS', 'before'),
  atLeast(0.85, 'perS', 'before'),
  shown('peakMib', 'before'),
];
const APP = 'test/bench/streams/nexmark-app.mjs';
/** The collector with the least overhead. A compiler thread that ended would take its CPU time with it. */
const JVM = ['-XX:+UseSerialGC', '-XX:-UseDynamicNumberOfCompilerThreads'];

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string' },
    state: { type: 'string', default: 'disk' },
    heap: { type: 'string', default: '256' },
    rounds: { type: 'string' },
    'warm-ups': { type: 'string', default: '2' },
    seed: { type: 'string', default: '1' },
    strict: { type: 'boolean', default: false },
    before: { type: 'string' },
    json: { type: 'string' },
  },
});

export function run(): Promise<boolean> {
  const queries = chosen('query', values.only ?? (values.quick ? 'q3,q5' : undefined), QUERIES);
  const heap = countOf('heap', values.heap, 65_536);
  const seed = countOf('seed', values.seed, 2 ** 32);
  const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
  const warmUps = countOf('warm-ups', values['warm-ups'], 100);
  if (!STATES.includes(values.state)) refuseUnknown('state', values.state, STATES);
  return compared(values, async (comparison) => {
    const { before } = values;
    const needsKafka = before === undefined && !values.quick;
    const kafka = needsKafka ? installKafka() : undefined;
    if (needsKafka && kafka === undefined) return false;
    const java = [...(values.quick ? QUICK_JVM : JVM), '-cp', await compile()];
    await kafka?.start(1);
    const settings = { ...LONG_TIMEOUTS, 'default.replication.factor': 1 };
    const cluster = await TestCluster.start({ brokers: 1, ownSessions: true, settings });
    const theirBrokers = kafka?.bootstrap ?? cluster.kafka;
    try {
      for (const [name, { records: all, kinds }] of queries) {
        const records = values.quick ? all / 200 : all;
        const data = new LineProcess('java', [
          ...java,
          'NexmarkData',
          name,
          `${records}`,
          `${seed}`,
        ]);
        for (const brokers of new Set([cluster.kafka, theirBrokers])) {
          for (const kind of kinds) await create(brokers, `${name}-${kind}`);
          await data.ask(`write ${brokers}`);
        }
        const on = (brokers: string): string[] => [
          name,
          brokers,
          values.state,
          join(tmpdir(), 'state'),
        ];
        const appOf = (checkout: string): LineProcess =>
          new LineProcess(process.execPath, [
            resolve(checkout, APP),
            ...on(cluster.bootstrap.join()),
          ]);
        const ours = appOf(ROOT);
        const theirs =
          before !== undefined
            ? appOf(before)
            : kafka &&
              new LineProcess('java', [`-Xmx${heap}m`, ...java, 'NexmarkApp', ...on(theirBrokers)]);
        const runs = {
          Relevo: () => round({ app: ours, data, brokers: cluster.kafka, records }),
          ...(theirs && {
            [kafka ? PEER : 'before']: () =>
              round({ app: theirs, data, brokers: theirBrokers, records }),
          }),
        };
        if (!values.quick) await output('sync', []);
        await comparison.measure(
          [{ name, runs, bars: kafka ? BARS : BEFORE_BARS, isReadOnly: true }],
          {
            rounds,
            warmUps,
          },
        );
        for (const program of [data, ours, theirs]) program?.signal('SIGKILL');
      }
      return true;
    } finally {
      await cluster.destroy();
    }
  });
}

interface Side {
  readonly app: LineProcess;
  readonly data: LineProcess;
  /** For the Kafka protocol. */
  readonly brokers: string;
  readonly records: number;
}

let applications = 0;

async function round({ app, data, brokers, records }: Side): Promise<Figures> {
  const id = `nexmark-${++applications}`;
  await create(brokers, id);
  const complete = data.ask(`await ${brokers} ${id}`);
  const pid = Number(await app.ask(id));
  const startMs = performance.now();
  const cost = await withCpu([pid], async () => ({ results: Number(await complete) }));
  const perS = (records * 1000) / (performance.now() - startMs);
  const peakKib = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  await app.ask('close');
  await data.ask('check');
  // Resets the peak, so that the warm-up does not set it.
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
  const perCpuS = records / (at(cost, 'cpuS') - (cost['jitS'] ?? 0));
  return { perCpuS, peakMib: peakKib / 1024, perS, ...cost };
}

/** The records' timestamps are years old. */
const create = (brokers: string, name: string): Promise<void> =>
  createTopic(brokers, {
    name,
    numPartitions: 1,
    replicationFactor: 1,
    configs: [{ name: 'retention.ms', value: '-1' }],
  });

/** Returns the class path. */
async function compile(): Promise<string> {
  const found = installed('nexmark', librariesOf('nexmark-pom.xml'));
  if ('missing' in found) throw new Error(`Kafka Streams is missing: ${found.missing}`);
  const classes = join(tmpdir(), 'classes');
  const classPath = `${classes}:${found.command.at(-1)}`;
  const sources = ['App', 'Data'].map((name) =>
    join(import.meta.dirname, 'java', `Nexmark${name}.java`),
  );
  await output('javac', [...JAVAC_OPTIONS, '-cp', classPath, '-d', classes, ...sources]);
  return classPath;
}
