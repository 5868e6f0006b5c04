/**
 * `npm run bench -- connectors [--only files-in,files-out,postgres-in] [--rounds N] [--scale N] [--alone] [--before DIR] [--quick] [--strict] [--json FILE]`
 *
 * The file source and sink beside Kafka Connect's, and PostgreSQL changes beside Debezium. All use one Relevo broker and one
 * partition. Each run is a new process that works off a backlog. Rates leave out the first third, so that a JVM is warm.
 * Relevo also runs with a tenth of the records, to show whether its memory grows. `--alone` runs only the whole load on Relevo.
 * With `--before`, the worker of another built checkout takes the peer's place. `--scale` multiplies the records.
 * `--quick` is `--alone` with few records.
 */
import { appendFileSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { chosen, countOf } from '../../lib/command.ts';
import type { Figures } from '../../lib/figures.ts';
import type { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { startPostgres } from '../../lib/servers/postgres.ts';
import { DEADLINE_MS, until } from '../../lib/wait.ts';
import { atLeast, atMost, compared, shown } from '../comparison.ts';
import { cpuS } from '../peers/cost.ts';
import { connectWorker, relevoWorker } from './workers.ts';

interface Run {
  readonly relevo: Relevo;
  /** Names both the pipeline and its topic. */
  readonly name: string;
  readonly records: number;
  /** Starts the one of the two that this run measures. */
  readonly start: (pipeline: object, connector: object) => LineProcess;
}

const CASES = {
  'files-in': { peer: 'Kafka Connect', records: 2_000_000, measure: filesIn },
  'files-out': { peer: 'Kafka Connect', records: 2_000_000, measure: filesOut },
  'postgres-in': { peer: 'Debezium', records: 400_000, measure: postgresIn },
};
const TENTH = 'a tenth';
const CHUNK = 10_000;

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string' },
    rounds: { type: 'string' },
    scale: { type: 'string', default: '1' },
    alone: { type: 'boolean', default: false },
    before: { type: 'string' },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const WAIT = { deadlineMs: values.quick ? DEADLINE_MS : 600_000, everyMs: 50 };

export function run(): Promise<boolean> {
  const cases = chosen('case', values.only, CASES);
  const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
  return compared(values, async (comparison) => {
    const settings = {
      ...LONG_TIMEOUTS,
      'default.replication.factor': 1,
      'group.initial.rebalance.delay.ms': 0,
    };
    const cluster = await TestCluster.start({ brokers: 1, ownSessions: true, settings });
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    let runs = 0;
    const rows = cases.map(([title, { peer, records: unscaled, measure }]) => {
      const all = (values.quick ? CHUNK : unscaled) * countOf('scale', values.scale, 100);
      const once =
        (records: number, isPeer: boolean, checkout = ROOT) =>
        async (): Promise<Figures> => {
          const name = `run${++runs}`;
          const start: Run['start'] = (pipeline, connector) =>
            isPeer
              ? connectWorker(cluster, name, connector)
              : relevoWorker(cluster, name, pipeline, checkout);
          const figures = await measure({ relevo, name, records, start });
          rmSync(join(tmpdir(), name), { recursive: true, force: true });
          return figures;
        };
      if (values.alone || values.quick)
        return { name: title, runs: { Relevo: once(all, false) }, bars: [] };
      if (values.before !== undefined)
        return {
          name: title,
          runs: {
            Relevo: once(all, false),
            before: once(all, false, values.before),
            [TENTH]: once(all / 10, false),
          },
          bars: [
            atLeast(0.85, 'perS', 'before'),
            shown('perCpuS', 'before'),
            atMost(1.25, 'peakMib', TENTH),
          ],
        };
      return {
        name: title,
        runs: { Relevo: once(all, false), [peer]: once(all, true), [TENTH]: once(all / 10, false) },
        bars: [
          atLeast(1, 'perS', peer),
          shown('perCpuS', peer),
          atMost(0.33, 'peakMib', peer),
          atMost(1.25, 'peakMib', TENTH),
        ],
      };
    });
    try {
      await comparison.measure(rows, { rounds, warmUps: 0 });
      return true;
    } finally {
      await relevo.close();
      await cluster.destroy();
    }
  });
}

async function filesIn({ relevo, name, records, start }: Run): Promise<Figures> {
  const file = join(tmpdir(), name);
  for (let from = 0; from < records; from += CHUNK)
    appendFileSync(file, `${linesFrom(from).join('\n')}\n`);
  await relevo.admin.createTopic({ topic: name, partitions: 1 });
  const worker = start(
    { source: { kind: 'files', paths: file } },
    { 'connector.class': 'FileStreamSource', file, topic: name },
  );
  return watch(worker, records, () => endOf(relevo, name));
}

async function filesOut({ relevo, name, records, start }: Run): Promise<Figures> {
  const [topic, path] = [`lines-${records}`, join(tmpdir(), name)];
  await relevo.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
  const producer = relevo.producer();
  for (let from = await endOf(relevo, topic); from < records; from += CHUNK)
    await producer.send(linesFrom(from).map((value) => ({ topic, value })));
  await producer.close();
  const worker = start(
    { topics: topic, sink: { kind: 'files', path, format: 'lines', maxAge: '250ms' } },
    {
      'connector.class': 'FileStreamSink',
      file: path,
      topics: topic,
      'consumer.override.group.id': `${name}.connect`,
    },
  );
  const committed = async (): Promise<number> =>
    (await relevo.admin.describeGroup(`${name}.connect`)).partitions[0]?.offset ?? 0;
  return watch(worker, records, committed);
}

async function postgresIn({ relevo, name, records, start }: Run): Promise<Figures> {
  const server = await startPostgres();
  const topic = `${name}.public.orders`;
  await relevo.admin.createTopic({ topic, partitions: 1 });
  await server.query(
    'CREATE TABLE orders (id bigserial PRIMARY KEY, customer int, total numeric(12, 2), note text, at timestamptz)',
  );
  const insert = (transactions: number): Promise<unknown> =>
    server.query(`DO $$ BEGIN FOR t IN 1..${transactions} LOOP
      INSERT INTO orders (customer, total, note, at) SELECT n, n * 1.37, md5(n::text), now() FROM generate_series(1, 100) n;
      COMMIT; END LOOP; END $$`);
  const json = 'org.apache.kafka.connect.json.JsonConverter';
  const worker = start(
    { source: { kind: 'postgres', url: server.url, tables: 'orders', copy: false } },
    {
      'connector.class': 'io.debezium.connector.postgresql.PostgresConnector',
      'plugin.name': 'pgoutput',
      'database.hostname': '127.0.0.1',
      'database.port': server.port,
      'database.user': 'postgres',
      'database.dbname': 'postgres',
      'topic.prefix': name,
      'snapshot.mode': 'no_data',
      'poll.interval.ms': 10,
      'key.converter': json,
      'key.converter.schemas.enable': false,
      'value.converter': json,
      'value.converter.schemas.enable': false,
    },
  );
  await until('the first change', async () => (await insert(1), (await endOf(relevo, topic)) > 0), {
    ...WAIT,
    everyMs: 1_000,
  });
  worker.signal('SIGSTOP');
  await insert(records / 100);
  worker.signal('SIGCONT');
  return watch(worker, records, () => endOf(relevo, topic)).finally(server.stop);
}

/** About 130 bytes each. */
const linesFrom = (first: number): string[] =>
  Array.from({ length: CHUNK }, (_, index) => {
    const n = first + index;
    return `2026-01-01 12:00:00,${n % 1000} INFO [worker-${n % 16}] request ${n} for /api/orders/${n * 7} was answered with status 200 in ${n % 97} ms, ${n % 4096} bytes`;
  });

/** The offset after the committed records. Markers of transactions count too: fewer than one in a thousand. */
const endOf = async ({ admin }: Relevo, topic: string): Promise<number> =>
  (await admin.listOffsets({ topic, isolation: 'read_committed' }))[0]?.offset ?? 0;

async function watch(
  worker: LineProcess,
  records: number,
  count: () => Promise<number>,
): Promise<Figures> {
  const { pid = 0 } = worker;
  const reach = (least: number) =>
    until(
      `${least} records`,
      async () => {
        const done = await count();
        return done >= least && { done, s: performance.now() / 1000, cpuS: cpuS([pid]) };
      },
      WAIT,
    );
  const [first, last] = [await reach(records / 3), await reach(records)];
  const peakKib = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  worker.signal('SIGTERM');
  await worker.ended();
  const done = last.done - first.done;
  return {
    perS: done / (last.s - first.s),
    perCpuS: done / (last.cpuS - first.cpuS),
    peakMib: peakKib / 1024,
  };
}
