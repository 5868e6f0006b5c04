/**
 * `npm run bench -- testing [--rounds N] [--brokers N] [--quick] [--json FILE]`
 *
 * Measures how long `startCluster` of `@relevo/testing` takes until all brokers serve, until a new
 * topic has its first record, and how long `stop` takes. The first cluster of a process is slower,
 * because the code is not compiled yet; it is shown on its own.
 */
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import Table from 'cli-table3';
import { median, rounded, type Figures } from '../lib/figures.ts';
import { writeJson } from '../lib/command.ts';
import { nowMs } from '../lib/cluster.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    brokers: { type: 'string' },
    json: { type: 'string' },
  },
});
const roundCount = Number(values.rounds ?? (values.quick ? 1 : 10));
const READY_MS_MAX = 1000;

async function round(): Promise<Readonly<Record<'readyMs' | 'writtenMs' | 'stopMs', number>>> {
  const beganMs = nowMs();
  const cluster = await startCluster({ brokers: Number(values.brokers ?? (values.quick ? 1 : 3)) });
  const readyMs = nowMs() - beganMs;
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
  await relevo.producer().send({ topic: 'orders', value: 'paid' });
  const writtenMs = nowMs() - beganMs;
  await relevo.close();
  const stoppingMs = nowMs();
  await cluster.stop();
  return { readyMs, writtenMs, stopMs: nowMs() - stoppingMs };
}

export async function run(): Promise<boolean> {
  const first = await round();
  const rounds = [];
  for (let count = 0; count < roundCount; count++) rounds.push(await round());

  const table = new Table({ head: ['ms', 'first', 'median', 'least', 'most'] });
  const figures: Figures = { firstReadyMs: first.readyMs };
  for (const name of ['readyMs', 'writtenMs', 'stopMs'] as const) {
    const list = rounds.map((one) => one[name]);
    figures[name] = median(list);
    const row = [first[name], median(list), Math.min(...list), Math.max(...list)];
    table.push([name.replace(/Ms$/, ''), ...row.map(rounded)]);
  }
  console.log(table.toString());
  writeJson(values.json, figures);
  return values.quick || median(rounds.map(({ readyMs }) => readyMs)) <= READY_MS_MAX;
}
