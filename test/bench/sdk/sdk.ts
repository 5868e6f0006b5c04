/**
 * `npm run bench -- sdk [--before DIR] [--only produce,consume] [--compression CODEC] [--rounds N]
 * [--json FILE] [--strict] [--quick]`
 *
 * The SDK with its defaults: keyed records of 1 KiB, six partitions, three brokers. Callers that await each send, and one that
 * enqueues in bulk, are compared with `lingerMs: 0`. A new group reads record by record, in a loop or with a handler.
 * DIR is a built clone of another version:
 * "before" is its SDK on its brokers, and "SDK before" its SDK on those of this version.
 */
import { randomUUID } from 'node:crypto';
import { join, relative, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, processCost } from '../../lib/cluster.ts';
import { chosen, countOf } from '../../lib/command.ts';
import type { Figures } from '../../lib/figures.ts';
import { ROOT } from '../../lib/paths.ts';
import { atLeast, compared, shown } from '../comparison.ts';
import type { Row, Run } from '../comparison.ts';
import { measured, output } from '../programs.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    before: { type: 'string' },
    only: { type: 'string' },
    compression: { type: 'string' },
    rounds: { type: 'string' },
    json: { type: 'string' },
    strict: { type: 'boolean', default: false },
  },
});
const before = values.before === undefined ? undefined : resolve(values.before);

const RATE = 'recordsPerS';
const SIZE = values.quick ? 0.01 : 1;
const READ_RECORDS = 400_000 * SIZE;
const WARM_UP_SHARE = values.quick ? 0 : 0.5;
const WRITES = {
  '1 caller': { load: 'send', callers: 1, records: 500 },
  '20 callers': { load: 'send', callers: 20, records: 3_000 },
  '200 callers': { load: 'send', callers: 200, records: 20_000 },
  bulk: { load: 'enqueue', records: 100_000 },
};

interface Load {
  readonly records: number;
  readonly warmUp: number;
  readonly [name: string]: unknown;
}

const clusters: TestCluster[] = [];

async function start(options: { readonly cli?: string } = {}): Promise<TestCluster> {
  const cluster = await TestCluster.start({ ...options, settings: LONG_TIMEOUTS });
  clusters.push(cluster);
  return cluster;
}

async function measure({ bootstrap, brokers }: TestCluster, load: Load): Promise<Figures> {
  const cpuMs = (): number => brokers.reduce((sum, { pid = 0 }) => sum + processCost(pid).cpuMs, 0);
  const startMs = cpuMs();
  const figures = await measured([
    join(import.meta.dirname, 'load.mjs'),
    JSON.stringify({ root: ROOT, bootstrap, compression: values.compression, ...load }),
  ]);
  return {
    ...figures,
    brokersCpuUsPerRecord: ((cpuMs() - startMs) * 1000) / (load.records + load.warmUp),
  };
}

async function produceRows(cluster: TestCluster): Promise<Row[]> {
  const { admin } = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  return Object.entries(WRITES).map(([name, load]) => {
    const writing =
      (variant: object): Run =>
      async (share) => {
        const [topic, records] = [randomUUID(), Math.ceil(load.records * share * SIZE)];
        await admin.createTopic({ topic, partitions: 6 });
        const figures = await measure(cluster, {
          ...load,
          ...variant,
          topic,
          records,
          warmUp: records * WARM_UP_SHARE,
        });
        await admin.deleteTopic(topic, { purge: true });
        if (!values.quick) await output('sync', []);
        return figures;
      };
    const others = {
      'lingerMs 0': writing({ options: { lingerMs: 0 } }),
      ...(before !== undefined && { 'SDK before': writing({ root: before }) }),
    };
    const bars = Object.keys(others).map((other) =>
      atLeast(other === 'SDK before' ? 0.95 : 0.9, RATE, other),
    );
    const runs = { Relevo: writing({}), ...others };
    return { name, runs, bars, isReadOnly: true };
  });
}

/** Fills a topic. Returns the run that reads it. */
async function filled(cluster: TestCluster): Promise<(variant: object) => Run> {
  const load = { topic: 'read', records: READ_RECORDS };
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: load.topic, partitions: 6 });
  await relevo.close();
  await measure(cluster, { ...load, load: 'enqueue', warmUp: 0 });
  return (variant) => () =>
    measure(cluster, { ...load, ...variant, warmUp: READ_RECORDS * WARM_UP_SHARE });
}

async function consumeRows(cluster: TestCluster): Promise<Row[]> {
  const reading = await filled(cluster);
  const readingBefore =
    before && (await filled(await start({ cli: join(before, relative(ROOT, cluster.cli)) })));
  return ['consume', 'handle'].map((load) => ({
    name: load,
    isReadOnly: true,
    runs: {
      Relevo: reading({ load }),
      ...(readingBefore && {
        'SDK before': reading({ load, root: before }),
        before: readingBefore({ load, root: before }),
      }),
    },
    bars: [
      ...(readingBefore ? ['before', 'SDK before'] : []).map((other) => atLeast(0.95, RATE, other)),
      ...['cpuUsPerRecord', 'residentMb'].map((figure) => shown(figure, 'SDK before')),
    ],
  }));
}

export function run(): Promise<boolean> {
  const parts = chosen('part', values.only, { produce: produceRows, consume: consumeRows });
  const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
  return compared(values, async (comparison) => {
    try {
      const cluster = await start();
      for (const [, rowsOf] of parts)
        await comparison.measure(await rowsOf(cluster), { rounds, warmUps: 1 });
      return true;
    } finally {
      await Promise.all(clusters.map((cluster) => cluster.destroy()));
    }
  });
}
