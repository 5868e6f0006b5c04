/** One row: the load prepares, the canary runs alone for its baseline, and then both run for three windows. */
import { join } from 'node:path';
import { nowMs } from '../../lib/cluster.ts';
import { compiledProgram } from '../../lib/compiled-program.ts';
import { median } from '../../lib/figures.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { pause } from '../../lib/wait.ts';
import { untilQuiet } from '../peers/cost.ts';
import { startCanary, withLibrdkafka, type Sent } from './canary.ts';
import type { Order, Progress } from './loads/load.ts';
import { rowsOf, type Protocol, type Row } from './rows.ts';
import { createTopics, type Incidents, type Site } from './site.ts';

const WINDOWS = 3;
const NICENESS = 10;
const BASELINE_MS_MAX = 4000;
const ANSWER_MS_MAX = 120_000;

export interface Outcome extends Incidents, Progress {
  readonly seconds: number;
  /** The canary's median from a send to its acknowledgement, without the load. */
  readonly baselineMs: number;
  /** The same under the load, for each window. */
  readonly mediansMs: readonly number[];
  /** The longest time until a record was both acknowledged and read. */
  readonly longestMs: number;
  readonly baselineLongestMs: number;
  /** Records that were acknowledged, and never read. */
  readonly lost: number;
  /** Records that were read at two offsets. */
  readonly doubled: number;
  readonly unanswered: number;
  /** The load's rate in each window. */
  readonly workPerS: readonly number[];
}

export async function measure(
  site: Site,
  row: Row,
  protocol: Protocol,
  seconds: number,
): Promise<Outcome> {
  const canary = await startCanary(site, protocol);
  const load = startLoad(site, row, protocol, seconds);
  const reports: Progress[] = [];
  const marksMs: number[] = [];
  let before: Incidents, records: Sent[];
  try {
    before = await site.incidents();
    await load.ask('prepare');
    await untilQuiet(site.pids);
    const windowMs = (1000 * seconds) / WINDOWS;
    marksMs.push(nowMs());
    await pause(Math.min(windowMs, BASELINE_MS_MAX));
    marksMs.push(nowMs());
    reports.push(await load.ask('start'));
    for (let window = 0; window < WINDOWS; window++) {
      await pause(windowMs);
      reports.push(await load.ask('report'));
      marksMs.push(nowMs());
    }
  } finally {
    await load.end();
    records = await canary.end();
  }
  const after = await site.incidents();
  return {
    ...reports[WINDOWS],
    ...figuresOf(records, marksMs),
    seconds,
    workPerS: reports
      .slice(1)
      .map(({ work, atS }, at) => (work - reports[at].work) / (atS - reports[at].atS)),
    elections: after.elections - before.elections,
    fencings: after.fencings - before.fencings,
    ...(after.lostLeases !== undefined && {
      lostLeases: after.lostLeases - (before.lostLeases ?? 0),
      degradations: (after.degradations ?? 0) - (before.degradations ?? 0),
    }),
  };
}

/** Gives a JVM's compiler the requests of the loads, from few clients. */
export async function warmUp(site: Site, seconds: number): Promise<void> {
  const topics = { name: 'warm-up', count: 1, partitions: 6 };
  await createTopics(site, topics);
  const canary = await startCanary(site, 'kafka');
  const { greedy, logins, producers, metadata } = rowsOf(0.1);
  const rows = [{ ...greedy, clients: 1 }, logins, producers, metadata];
  const loads = rows.map((row) => startLoad(site, { ...row, topics }, 'kafka', 1));
  await Promise.all(loads.map((load) => load.ask('prepare').then(() => load.ask('start'))));
  await pause(1000 * seconds);
  await Promise.all(loads.map((load) => load.end()));
  await canary.end();
}

/** `marksMs`: the bounds of the baseline and of the windows. A record belongs to the time of its send. */
function figuresOf(records: readonly Sent[], marksMs: readonly number[]) {
  const [baseline, ...windows] = marksMs
    .slice(1)
    .map((toMs, at) => records.filter(({ sentMs }) => sentMs >= marksMs[at] && sentMs < toMs));
  const medianOf = (some: Sent[]): number =>
    median(some.map(({ sentMs, ackedMs = Infinity }) => ackedMs - sentMs));
  const longestOf = (some: Sent[]): number =>
    Math.max(
      ...some.map(
        ({ sentMs, ackedMs = Infinity, readMs = Infinity }) => Math.max(ackedMs, readMs) - sentMs,
      ),
    );
  const acked = records.filter(({ ackedMs }) => ackedMs !== undefined);
  return {
    baselineMs: medianOf(baseline),
    mediansMs: windows.map(medianOf),
    baselineLongestMs: longestOf(baseline),
    longestMs: longestOf(windows.flat()),
    lost: acked.filter(({ offsets }) => offsets.size === 0).length,
    doubled: records.filter(({ offsets }) => offsets.size > 1).length,
    unanswered: records.length - acked.length,
  };
}

function startLoad(
  site: Site,
  { load, clients, topics, isSecure }: Row,
  protocol: Protocol,
  seconds: number,
) {
  const order: Order = {
    load,
    protocol,
    clients,
    topics,
    seconds,
    ca: site.ca,
    addresses: site.addresses(protocol, isSecure),
  };
  const program =
    load === 'members' && protocol === 'kafka'
      ? withLibrdkafka('loads/members.py')
      : [process.execPath, compiledProgram(join(import.meta.dirname, 'loads/program.ts'))];
  const child = new LineProcess(
    'nice',
    ['-n', String(NICENESS), ...program, JSON.stringify(order)],
    { sharesSession: true },
  );
  return {
    async ask(step: 'prepare' | 'start' | 'report'): Promise<Progress> {
      const timer = setTimeout(() => child.signal('SIGKILL'), ANSWER_MS_MAX);
      return JSON.parse(await child.ask(step).finally(() => clearTimeout(timer))) as Progress;
    },
    end: (): Promise<void> => (child.signal('SIGKILL'), child.ended()),
  };
}
