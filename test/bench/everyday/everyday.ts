/**
 * `npm run bench -- everyday [options]`
 *
 * Compares Relevo with NATS JetStream under the loads that most services have: keyed records of 200 B, each sent
 * by its own call. Both have three replicas, and their own client for Node.js with its defaults. A topic has three
 * partitions, and a stream has one log. All clusters run at the same time, but only one has work.
 *
 *     --only ROW,…        steady: the time from send to handler at a fixed rate
 *                         1-caller, 200-callers: the rate of callers that await each send
 *                         backlog: the rate of a new group that reads 200,000 records
 *     --systems NAME,…    relevo, os (flush.mode=os), before, nats, nats-sync; default: all
 *     --before COMMIT     compares with the brokers and the SDK of a commit, or of a built workspace
 *     --rounds N          default: 3
 *     --clusters N        repeats everything on N fresh sets of clusters; default: 1
 *     --seconds N         the length of one run; default: 5
 *     --warm-seconds N    the load on a new cluster of Relevo, whose code is not optimised yet; default: 15
 *     --rate N            records per second in `steady`; default: 3000
 *     --strict            also fails if a bar is missed
 *     --quick, --json FILE
 *
 * As shipped, NATS syncs every two minutes. `nats-sync` sets `sync_interval: always`. In version 2.15, each server then
 * syncs a batch in the stream's Raft log before it confirms the batch. It syncs the stream itself when it takes a snapshot.
 * NATS acknowledges when two of three servers have a message, and Relevo when all replicas that are in sync have it.
 *
 * NATS is built with Go, so --quick leaves it out unless --systems names it.
 */
import { parseArgs } from 'node:util';
import { chosen, countOf, refuse } from '../../lib/command.ts';
import type { Figures } from '../../lib/figures.ts';
import { atLeast, atMost, compared, shown, type Bar, type Comparison } from '../comparison.ts';
import { workspaceOf } from '../other-commit.ts';
import { Stage, eachOf, type PreparedRow } from '../peers/stage.ts';
import { NATS, NATS_SYNC, NO_FSYNC, SIDES, type Side } from './sides.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    systems: { type: 'string' },
    before: { type: 'string' },
    rounds: { type: 'string' },
    clusters: { type: 'string' },
    seconds: { type: 'string', default: '5' },
    'warm-seconds': { type: 'string', default: '15' },
    rate: { type: 'string', default: '3000' },
    strict: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const rounds = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
const runMs = values.quick ? 200 : 1000 * countOf('seconds', values.seconds, 600);
const warmMs = values.quick ? 200 : 1000 * countOf('warm-seconds', values['warm-seconds'], 600);
const perS = countOf('rate', values.rate, 100_000);

const RATE = 'recordsPerS';
const BACKLOG_RECORDS = values.quick ? 1000 : 200_000;
const LIMITS: readonly Bar[] = [
  atMost(2, 'p99Ms', NATS),
  { ...atMost(1.2, 'p50Ms', NATS), system: NO_FSYNC },
  atMost(1.1, 'p50Ms', 'before'),
  atLeast(0.95, RATE, 'before'),
];

type Sides = Readonly<Record<string, Side>>;

const ROWS: Readonly<Record<string, (sides: Sides) => Promise<PreparedRow>>> = {
  steady: async (sides) => ({
    runs: eachOf(sides, (side, share) => steady(side, runMs * share)),
    bars: barsOf(sides, 'p50Ms', 'p99Ms', 'cores'),
  }),
  '1-caller': async (sides) => callersRow(sides, 1),
  '200-callers': async (sides) => callersRow(sides, 200),
  backlog: backlogRow,
};

export function run(): Promise<boolean> {
  const rows = chosen('row', values.only, ROWS);
  const quickOnes = values.quick ? 'relevo,os,before' : undefined;
  const systems = chosen('system', values.systems ?? quickOnes, SIDES)
    .map(([, system]) => system)
    .filter(({ name }) => name !== 'before' || values.before !== undefined);
  if (!systems.some(({ name }) => name === 'Relevo' || name === NO_FSYNC))
    refuse('--systems must name relevo or os, because the others are compared with those');

  async function measure(stage: Stage, comparison: Comparison): Promise<void> {
    const sides: Record<string, Side> = {};
    for (const { name, start } of systems) sides[name] = await start(stage);
    for (const { name, warmShare } of systems) {
      // These two sides share their brokers and their client.
      if (name !== NO_FSYNC || !('Relevo' in sides)) await warmUp(sides[name], warmMs * warmShare);
    }
    for (const [name, prepare] of rows) {
      const row = await prepare(sides);
      await comparison.measure([{ ...row, name, keepsTopics: true }], { rounds, warmUps: 1 });
      await row.end?.();
    }
  }

  return compared(values, async (comparison) => {
    const stage = new Stage(undefined, await workspaceOf(values.before));
    try {
      await measure(stage, comparison);
    } finally {
      await stage.end();
    }
    return true;
  });
}

async function warmUp(side: Side, ms: number): Promise<void> {
  await callers(side, 200, 0.2 * ms);
  await callers(side, 1, 0.2 * ms);
  await steady(side, 0.6 * ms);
}

const steady = (side: Side, ms: number): Promise<Figures> =>
  side.withTopic(async (topic) => {
    await side.ask({ action: 'follow', topic });
    return side.measure({ action: 'steady', topic, perS, ms });
  });

const callers = (side: Side, count: number, ms: number): Promise<Figures> =>
  side.withTopic(async (topic) => {
    // The first send to a topic also finds the leaders.
    await side.ask({ action: 'callers', topic, count, records: 20 });
    return side.measure({ action: 'callers', topic, count, ms });
  });

const callersRow = (sides: Sides, count: number): PreparedRow => ({
  runs: eachOf(sides, (side, share) => callers(side, count, runMs * share)),
  bars: barsOf(sides, RATE, 'cpuUsPerRecord'),
});

async function backlogRow(all: Sides): Promise<PreparedRow> {
  // Reads do not depend on how the records were synced.
  const isRepeat = (name: string): boolean =>
    (name === NO_FSYNC && 'Relevo' in all) || (name === NATS_SYNC && NATS in all);
  const sides = Object.fromEntries(Object.entries(all).filter(([name]) => !isRepeat(name)));
  const load = { topic: 'backlog', records: BACKLOG_RECORDS };
  for (const side of Object.values(sides)) {
    await side.create(load.topic);
    await side.ask({ action: 'callers', count: 1000, ...load });
  }
  return {
    runs: eachOf(sides, (side) => side.measure({ action: 'backlog', ...load })),
    bars: barsOf(sides, RATE, 'cpuUsPerRecord'),
    end: () => Promise.all(Object.values(sides).map((side) => side.delete(load.topic))),
  };
}

/** One line for each figure and each pair of sides. A side without another one has its line alone. */
function barsOf(sides: Sides, ...figures: string[]): Bar[] {
  const pairs = [
    { others: ['before', NATS, NATS_SYNC] },
    { others: [NATS], system: NO_FSYNC },
  ].flatMap(({ others, ...judged }) => {
    if (!((judged.system ?? 'Relevo') in sides)) return [];
    const present = others.filter((other) => other in sides);
    return (present.length > 0 ? present : ['']).map((against) => ({ against, ...judged }));
  });
  return figures.flatMap((figure) =>
    pairs.map(
      ({ against, ...judged }) =>
        LIMITS.find(
          (bar) => bar.figure === figure && bar.against === against && bar.system === judged.system,
        ) ?? { ...shown(figure, against), ...judged },
    ),
  );
}
