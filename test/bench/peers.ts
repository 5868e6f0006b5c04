/**
 * `npm run bench:peers -- [--quick] [--rounds N] [--only ROW,…] [--json FILE] [--strict]
 * [--kafka DIR] [--required] [--before COMMIT]`
 *
 * Compares Relevo with Apache Kafka in the same run. Each has three brokers on this machine. All of
 * them run all the time, but only one system has work, and the order changes from round to round.
 * Each is measured with its own client: `relevo bench`, and Kafka's performance tools. In "Relevo,
 * Java" Kafka's tools run against Relevo, so that only the brokers differ.
 * "Kafka" is Kafka as shipped: it acknowledges records that are not
 * on the disk yet. "Kafka with fsync" uses topics with `flush.messages=1`, which is what Relevo always
 * promises.
 *
 * `--before` also compares this version with another commit.
 *
 * The script DIR/kafka starts Kafka (default: ../shared/peers). If that is not possible, the
 * comparison is skipped; with --required or CI=true this is a failure. A missed bar is only a
 * failure with --strict.
 */
import { readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ROOT, PEERS } from '../lib/paths.ts';
import type { Figures } from '../lib/figures.ts';
import { chosen } from '../lib/command.ts';
import { fileMbPerS } from './baseline-file.ts';
import { sourceMbPerS } from './baseline.ts';
import { atLeast, atMost, compared, type Comparison } from './comparison.ts';
import type { Bar, Row, Run } from './comparison.ts';
import { KafkaTopics, installKafka } from './kafka.ts';
import { buildCommit } from './other-commit.ts';
import { at, output, source } from './programs.ts';
import { KIB, RelevoSystem, type Load, type System } from './systems.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    only: { type: 'string' },
    json: { type: 'string' },
    strict: { type: 'boolean', default: false },
    kafka: { type: 'string', default: PEERS },
    required: { type: 'boolean', default: false },
    before: { type: 'string' },
  },
});

/** A quick run shows that everything works. It is too short for good figures. */
const size = values.quick ? 0.02 : 1;
const rounds = Number(values.rounds ?? (values.quick ? 1 : 4));
const warmUps = values.quick ? 0 : 2;

const FSYNC = 'Kafka with fsync';
const JAVA = 'Relevo, Java';
const STREAM = 'gRPC stream';
const FILE = 'TCP to a file';

type Plan<Systems> = Readonly<Record<string, (systems: Systems) => Omit<Row, 'name'>>>;
type WithKafka = Readonly<Record<'Relevo' | 'Kafka' | typeof JAVA | typeof FSYNC, System>>;
interface WithBefore {
  readonly Relevo: RelevoSystem;
  readonly before: RelevoSystem;
  /** The folder of the other commit. */
  readonly root: string;
}

const withJava = (...bars: Bar[]): Bar[] => bars.map((bar) => ({ ...bar, system: JAVA }));

const AGAINST_KAFKA: Plan<WithKafka> = {
  'produce-1k-rf1': (systems) => ({
    runs: produce(systems, { records: 600_000, recordBytes: KIB, replicas: 1 }),
    bars: [
      atLeast(2.8, 'recordsPerS', FSYNC),
      atLeast(1.8, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(2, 'recordsPerS', FSYNC), atLeast(1, 'recordsPerS', 'Kafka')),
    ],
  }),
  'produce-1k-rf3': (systems) => ({
    runs: produce(systems, { records: 300_000, recordBytes: KIB, replicas: 3 }),
    bars: [
      atLeast(2.2, 'recordsPerS', FSYNC),
      atLeast(1.2, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(2, 'recordsPerS', FSYNC), atLeast(1, 'recordsPerS', 'Kafka')),
    ],
  }),
  'produce-100b-rf3': (systems) => ({
    runs: produce(systems, { records: 2_000_000, recordBytes: 100, replicas: 3 }),
    bars: [
      atLeast(2.2, 'recordsPerS', FSYNC),
      atLeast(1.2, 'recordsPerS', 'Kafka'),
      ...withJava(atLeast(1.5, 'recordsPerS', FSYNC), atLeast(1, 'recordsPerS', 'Kafka')),
    ],
  }),
  consume: ({ Relevo, Kafka, [JAVA]: java }) => ({
    runs: {
      ...eachOf({ Relevo, [JAVA]: java, Kafka }, (system) => system.consume(2_000_000 * size)),
      [STREAM]: async () => ({ mbPerS: await sourceMbPerS(KIB * KIB, values.quick ? 1 : 3) }),
    },
    bars: [
      atLeast(1.2, 'recordsPerS', 'Kafka'),
      atLeast(0.75, 'mbPerS', STREAM),
      ...withJava(atLeast(1, 'recordsPerS', 'Kafka')),
    ],
  }),
  'end-to-end': (systems) => ({
    runs: eachOf(systems, (system, share) => system.endToEnd(Math.ceil(5000 * size * share))),
    bars: [
      atMost(1, 'p50Ms', 'Kafka'),
      atMost(0.5, 'p99Ms', 'Kafka'),
      atMost(0.5, 'p50Ms', FSYNC),
      atMost(0.5, 'p99Ms', FSYNC),
      ...withJava(atMost(0.5, 'p50Ms', FSYNC), atMost(0.5, 'p99Ms', FSYNC)),
      ...withJava(atMost(0.5, 'p50Ms', 'Kafka'), atMost(0.5, 'p99Ms', 'Kafka')),
    ],
  }),
};

/** One broker, compared with a program that only writes what it receives to a file. */
const ONE_BROKER: Plan<{ readonly Relevo: System }> = {
  'one-broker': ({ Relevo }) => ({
    runs: {
      Relevo: async (share) => {
        const load = { records: 600_000 * size * share, recordBytes: KIB, replicas: 1 };
        return { mbPerS: (at(await Relevo.produce(load), 'recordsPerS') * KIB) / 1_000_000 };
      },
      [FILE]: async () => ({ mbPerS: await fileMbPerS(values.quick ? 1 : 4) }),
    },
    bars: [atLeast(0.5, 'mbPerS', FILE)],
  }),
};

/** Every ratio must show at least 0.97 of the speed before. */
const AGAINST_BEFORE: Plan<WithBefore> = {
  'before-produce-1k-rf1': ({ Relevo, before }) => ({
    runs: produce({ Relevo, before }, { records: 600_000, recordBytes: KIB, replicas: 1 }),
    bars: [atLeast(0.97, 'recordsPerS', 'before')],
  }),
  'before-produce-1k-rf3': ({ Relevo, before }) => ({
    runs: produce({ Relevo, before }, { records: 300_000, recordBytes: KIB, replicas: 3 }),
    bars: [atLeast(0.97, 'recordsPerS', 'before')],
  }),
  'before-consume': ({ Relevo, before }) => ({
    runs: eachOf({ Relevo, before }, (system) => system.consume(2_000_000 * size)),
    bars: [atLeast(0.97, 'recordsPerS', 'before')],
  }),
  'before-failover': ({ root }) => ({
    runs: { Relevo: (share) => failover(ROOT, share), before: (share) => failover(root, share) },
    bars: [atMost(1.03, 'failoverMs', 'before')],
  }),
};

function eachOf(
  systems: Readonly<Record<string, System>>,
  measure: (system: System, share: number) => Promise<Figures>,
): Record<string, Run> {
  return Object.fromEntries(
    Object.entries(systems).map(([name, system]) => [name, (share) => measure(system, share)]),
  );
}

const produce = (systems: Readonly<Record<string, System>>, load: Load): Record<string, Run> =>
  eachOf(systems, (system, share) =>
    system.produce({ ...load, records: Math.ceil(load.records * size * share) }),
  );

/** How long partitions of a killed broker accept no records, as `npm run chaos` measures it. */
async function failover(root: string, share: number): Promise<Figures> {
  const file = join(tmpdir(), 'failover.json');
  const kills = String(Math.ceil(5 * size * share));
  const options = ['--kills', kills, '--losses-only', '--json', file];
  const chaos = [...source('test/faults/chaos/main.ts'), '--only', 'leader', ...options];
  await output(process.execPath, chaos, { cwd: root });
  const figures = JSON.parse(readFileSync(file, 'utf8')) as Figures;
  return { failoverMs: at(figures, 'failoverMsP50') };
}

const asked = values.only?.split(',');
const namesIn = (plan: object): string[] =>
  Object.keys(plan).filter((name) => asked?.includes(name) ?? true);

const rowsOf = <Systems>(plan: Plan<Systems>, systems: Systems): Row[] =>
  Object.entries(plan)
    .filter(([name]) => namesIn(plan).includes(name))
    .map(([name, rowWith]) => ({ name, ...rowWith(systems) }));

/** Returns false if this was not possible. */
async function compareWithKafka(comparison: Comparison): Promise<boolean> {
  const kafka = await installKafka(resolve(values.kafka, 'kafka'));
  if (kafka === undefined) return false;
  try {
    await kafka.start(3);
    const relevo = await RelevoSystem.start(ROOT);
    const rows = rowsOf(AGAINST_KAFKA, {
      Relevo: relevo,
      [JAVA]: new KafkaTopics(kafka, {}, relevo.kafka),
      [FSYNC]: new KafkaTopics(kafka, { 'flush.messages': '1' }),
      Kafka: new KafkaTopics(kafka, {}),
    });
    // One row after the other: during the other rows, the records to read would leave the page cache.
    for (const row of rows) await comparison.measure([row], { rounds, warmUps });
    await relevo.stop();
    if (namesIn(ONE_BROKER).length > 0) {
      const one = await RelevoSystem.start(ROOT, 1);
      const alone = { Relevo: new KafkaTopics(kafka, {}, one.kafka) };
      await comparison.measure(rowsOf(ONE_BROKER, alone), { rounds, warmUps });
      await one.stop();
    }
  } finally {
    kafka.stop();
  }
  return true;
}

async function compareWithCommit(commit: string, comparison: Comparison): Promise<void> {
  console.log(`building ${commit} …`);
  const root = await buildCommit(commit);
  const [Relevo, before] = [await RelevoSystem.start(ROOT), await RelevoSystem.start(root)];
  const rows = rowsOf(AGAINST_BEFORE, { Relevo, before, root });
  await comparison.measure(rows, { rounds, warmUps });
  await Promise.all([Relevo.stop(), before.stop()]);
}

export function run(): Promise<boolean> {
  const withKafka = { ...AGAINST_KAFKA, ...ONE_BROKER };
  chosen('row', values.only, { ...withKafka, ...(values.before !== undefined && AGAINST_BEFORE) });
  return compared(values, async (comparison) => {
    const isSkipped = namesIn(withKafka).length > 0 && !(await compareWithKafka(comparison));
    if (values.before !== undefined && namesIn(AGAINST_BEFORE).length > 0)
      await compareWithCommit(values.before, comparison);
    return !isSkipped || !(values.required || process.env['CI'] === 'true');
  });
}
