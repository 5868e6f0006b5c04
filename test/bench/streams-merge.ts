/**
 * `npm run bench -- streams-merge [--records N] [--rounds N] [--before DIR] [--quick] [--strict] [--json FILE]`
 *
 * Orders in three partitions get a new key, and are joined with a table.
 *
 * - The delay of live orders from their producer to the consumer of the results, with two instances. With `--before`, the
 *   library of another built checkout runs too: against one without the merge, the difference is what the merge adds.
 * - The peak resident memory of one instance for a backlog of N records, and for one that is ten times as long.
 */
import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { countOf } from '../lib/command.ts';
import { median, percentile } from '../lib/figures.ts';
import type { Figures } from '../lib/figures.ts';
import { readResults, startInstance, writeOrders } from '../lib/stream-orders.ts';
import { atMost, compared, shown } from './comparison.ts';

const ordersAmong = (records: number): number => Math.floor(records / 10) * 7;

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    records: { type: 'string' },
    rounds: { type: 'string' },
    before: { type: 'string' },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const LIVE_RECORDS = values.quick ? 50 : 1_000;

export function run(): Promise<boolean> {
  const records = Math.max(
    10,
    countOf('records', values.records ?? (values.quick ? '100' : '300000'), 500_000),
  );
  const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
  const { before } = values;
  return compared(values, async (comparison) => {
    const settings = { ...LONG_TIMEOUTS, 'default.replication.factor': 1 };
    const cluster = await TestCluster.start({ brokers: 1, ownSessions: true, settings });
    const { bootstrap } = cluster;
    const relevo = await Relevo.connect({ bootstrap });
    const rows = [
      {
        name: 'live',
        runs: {
          Relevo: () => live(relevo, bootstrap),
          ...(before && { before: () => live(relevo, bootstrap, before) }),
        },
        bars: ['medianMs', 'p99Ms', 'wrong'].map((figure) => shown(figure, 'before')),
      },
      {
        name: 'backlog',
        runs: {
          Relevo: () => backlog(relevo, bootstrap, 10 * records),
          'a tenth': () => backlog(relevo, bootstrap, records),
        },
        bars: [atMost(1.25, 'peakMib', 'a tenth'), shown('perS', 'a tenth')],
      },
    ];
    try {
      await comparison.measure(rows, { rounds, warmUps: 0 });
      return true;
    } finally {
      await relevo.close();
      await cluster.destroy();
    }
  });
}

let applications = 0;

async function live(
  relevo: Relevo,
  brokers: readonly string[],
  checkout?: string,
): Promise<Figures> {
  const id = `live-${++applications}`;
  await writeOrders(relevo, id, 0, 0);
  const instances = [1, 2].map(() => startInstance(id, brokers, checkout));
  for (const instance of instances) await instance.ask('ready');
  const delaysMs: number[] = [];
  const [{ wrong }] = await Promise.all([
    readResults(relevo, id, ordersAmong(LIVE_RECORDS), (delayMs) => delaysMs.push(delayMs)),
    writeOrders(relevo, id, 0, LIVE_RECORDS, { everyMs: 5 }),
  ]);
  await Promise.all(instances.map((instance) => instance.ask('close')));
  // The first third warms the processes up.
  const warmMs = delaysMs.slice(delaysMs.length / 3);
  return { medianMs: median(warmMs), p99Ms: percentile(warmMs, 0.99), wrong };
}

async function backlog(
  relevo: Relevo,
  brokers: readonly string[],
  records: number,
): Promise<Figures> {
  const id = `backlog-${++applications}`;
  await writeOrders(relevo, id, 0, records, { padding: 'x'.repeat(100) });
  const instance = startInstance(id, brokers);
  const startMs = performance.now();
  const { wrong, repeated } = await readResults(relevo, id, ordersAmong(records));
  const perS = (records * 1_000) / (performance.now() - startMs);
  const status = readFileSync(`/proc/${instance.pid}/status`, 'utf8');
  await instance.ask('close');
  if (wrong + repeated > 0) throw new Error(`${wrong} results are wrong, and ${repeated} repeated`);
  return { peakMib: Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1_024, perS };
}
