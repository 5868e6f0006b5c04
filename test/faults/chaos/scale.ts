/**
 * The cluster grows from three brokers to six, and then retires the first three. Meanwhile the loads of
 * the other scenarios run on it, each with its own checker.
 */
import type { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS } from '../../lib/cluster.ts';
import type { Bars, Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { BulkLoad } from './bulk-load.ts';
import { TIMEOUT_MS } from './fault-rounds.ts';
import type { Feed } from './fault-rounds.ts';
import { anomalyFigures, bars, prefixed, underLoad, verdictFigures } from './figures.ts';
import type { Context } from './figures.ts';
import { clockMs } from './group-events.ts';
import { steadyGroup } from './groups.ts';
import { MoveKills } from './move-kills.ts';
import { withJava } from './programs.ts';
import { queues } from './queues.ts';
import { transactions } from './transactions.ts';

const FIRST = [1, 2, 3];
/** The rate of each load other than the plain producer. */
const RATE = { share: 0.05, recordsMax: 300_000, everyMs: 50, partitions: 6 };
/** The share of `--rate` with which the large topic goes on growing. */
const BULK_RATE_SHARE = 1 / 8;
/** Per client, for transactions and for the queue. */
const INSTANCES = 2;
const PHASE_MS_MAX = 20 * 60_000;
/** The balancer has had time to notice a change. */
const STILL_MS = 3000;

export interface ScaleOptions {
  readonly mebibytes: number;
  readonly clients: readonly ('sdk' | 'java')[];
  readonly kills: boolean;
}

/** Nothing is frozen here, so no session needs to be short. */
export const scaleSettings = (partitions: number): Record<string, string | number | boolean> => ({
  ...LONG_TIMEOUTS,
  // The default for 100 partitions; a small run stays small.
  'offsets.topic.num.partitions': Math.min(50, Math.ceil(partitions / 2)),
  'group.min.session.timeout.ms': TIMEOUT_MS,
  'group.initial.rebalance.delay.ms': 0,
});

const OWN_BARS: Bars = {
  ...bars,
  bulkFailed: 0,
  bulkLost: 0,
  bulkDuplicated: 0,
  bulkReordered: 0,
  bulkForeign: 0,
  grownReplicaSpread: 1,
  grownLeaderSpread: 1,
  leftOnFirstBrokers: 0,
  underReplicated: 0,
  sourceKills: { least: 1 },
  targetKills: { least: 1 },
  controllerKills: { least: 1 },
};

export const SCALE_BARS: Bars = {
  ...Object.fromEntries(
    ['calm', 'calmSdk', 'calmJava', 'kills', 'killsSdk', 'killsJava'].flatMap((prefix) =>
      Object.entries(prefixed(prefix, OWN_BARS)),
    ),
  ),
  // Not for Kafka's client: it fails an acknowledgement itself if it has already heard of a new leader.
  calmSdkOrderedAcknowledgementsRefused: 0,
  calmSdkOrderedAcknowledgementsUnknown: 0,
};

export async function scale(context: Context, options: ScaleOptions): Promise<Figures> {
  const { relevo, say } = context;
  // Compiling blocks this process, which would stall the loads that already run.
  if (options.clients.includes('java')) for (const name of ['Processor', 'Worker']) withJava(name);
  say(`writing ${options.mebibytes} MiB to ${context.partitions} partitions …`);
  const bulk = new BulkLoad(relevo, { topic: 'bulk', partitions: context.partitions });
  await bulk.fill(options.mebibytes * 2 ** 20);
  say('starting the loads …');
  const ratePerSecond = context.ratePerSecond * RATE.share;
  const small = { ...context, partitions: RATE.partitions };
  const workload = await underLoad(small);

  let isOver = false;
  let working = 0;
  const meanwhile = async (): Promise<void> => {
    working++;
    while (!isOver) await pause(RATE.everyMs);
  };
  const feed = steadily(ratePerSecond, meanwhile);
  const loads = [
    bulk.run(context.ratePerSecond * BULK_RATE_SHARE, meanwhile).then(({ failed, anomalies }) => ({
      bulkFailed: failed,
      ...anomalyFigures('bulk', anomalies, say),
    })),
    steadyGroup({ ...small, topic: 'group', ratePerSecond }, meanwhile),
    ...options.clients.flatMap((client) => {
      const common = { client, faults: 0, instances: INSTANCES, feed };
      const [records, jobs] = [RATE.recordsMax, RATE.recordsMax];
      return [
        transactions({ ...small, topic: `${client}-input` }, { ...common, records }),
        queues({ ...small, topic: `${client}-jobs` }, { ...common, jobs, ordering: 'key' }),
      ].map(async (figures) => prefixed(client, await figures));
    }),
  ];
  const all = Promise.all(loads);
  const resized = until('all loads to work', () => working === loads.length, {
    deadlineMs: PHASE_MS_MAX,
  }).then(async () => {
    const startMs = clockMs();
    const figures = await resize(context, options.kills);
    say('checking …');
    return { ...figures, totalMs: clockMs() - startMs };
  });
  const [figures, checked] = await Promise.all([resized.finally(() => (isOver = true)), all]);
  const verdict = await verdictFigures('', workload, small);
  for (const { message } of workload.errors.slice(0, 3)) say(`failed send: ${message}`);
  const producerStallMsMax = workload.longestProducerStall(
    workload.acks[0]?.atMs ?? 0,
    workload.acks.at(-1)?.atMs ?? 0,
  );
  const together = Object.assign({ ...figures, ...verdict, producerStallMsMax }, ...checked);
  return prefixed(options.kills ? 'kills' : 'calm', together as Figures);
}

/** Sends from the start until `meanwhile` resolves. That is called once the instances work. */
export const steadily =
  (ratePerSecond: number, meanwhile: () => Promise<void>): Feed =>
  async ({ relevo, topic }, { input, fleet, finished }) => {
    const producer = relevo.producer({ lingerMs: 1 });
    let isOver = false;
    const over = (async () => {
      await fleet.ready();
      await until(`the first finished record of ${topic}`, async () => (await finished()) > 0, {
        everyMs: 250,
        deadlineMs: PHASE_MS_MAX,
      });
      await meanwhile();
    })().finally(() => (isOver = true));
    const failures: unknown[] = [];
    over.catch((error: unknown) => failures.push(error));
    const startMs = clockMs();
    let sent = 0;
    while (!isOver && failures.length === 0) {
      await pause(RATE.everyMs);
      const due = Math.floor(((clockMs() - startMs) / 1000) * ratePerSecond);
      const records = input.slice(sent, due).map((each) => ({ topic, ...each }));
      if (records.length > 0)
        producer.send(records).catch((error: unknown) => failures.push(error));
      sent += records.length;
    }
    await producer.close();
    if (failures.length > 0) throw failures[0];
    return sent;
  };

async function resize(context: Context, withKills: boolean): Promise<Figures> {
  const { cluster, relevo, say } = context;
  say('3 → 6 brokers …');
  const startMs = clockMs();
  for (const _ of FIRST) await cluster.addBroker();
  const kills = withKills ? new MoveKills(context) : undefined;
  try {
    await untilStill(relevo);
    const grownMs = clockMs();
    const grown = await placement(relevo);
    say(`replicas: ${grown.replicas.join(' ')}; leaders: ${grown.leaders.join(' ')}`);
    say('6 → 3 brokers …');
    for (const id of FIRST) {
      await until(`the decommission of broker ${id} to begin`, () =>
        relevo.admin.brokers.decommission(id),
      );
    }
    for (const id of FIRST) {
      await relevo.admin.brokers.waitUntilRemoved(id, { timeoutMs: PHASE_MS_MAX });
    }
    const shrunkMs = clockMs();
    await untilStill(relevo);
    const killed = await kills?.stop();
    await untilStill(relevo);
    for (const id of FIRST) await cluster.broker(id).exited();
    const { brokers, voters, underReplicated } = await relevo.admin.describeCluster();
    return {
      growMs: grownMs - startMs - STILL_MS,
      shrinkMs: shrunkMs - grownMs,
      grownReplicaSpread: spreadOf(grown.replicas),
      grownLeaderSpread: spreadOf(grown.leaders),
      leftOnFirstBrokers: [...brokers, ...voters].filter(({ id }) => FIRST.includes(id)).length,
      voters: voters.length,
      underReplicated,
      ...killed,
    };
  } finally {
    await kills?.stop();
  }
}

/** Until nothing has moved or been planned for a while, and all brokers serve. */
async function untilStill({ admin }: Relevo): Promise<void> {
  /** When the first of the last quiet looks ended. A look can be slow, and miss moves that begin during it. */
  let sinceMs: number | undefined;
  let seen: unknown;
  const isStill = async (): Promise<boolean> => {
    const before = sinceMs;
    sinceMs = undefined;
    const { moves, waiting } = await admin.moves.list();
    seen = { moves: moves.slice(0, 3), waiting };
    if (moves.length + waiting > 0) return false;
    const { brokers, underReplicated, notPreferred } = await admin.describeCluster();
    const planned = (await admin.moves.rebalance()).moves.length;
    seen = { planned, underReplicated, notPreferred };
    if (planned + underReplicated + notPreferred > 0 || brokers.some(({ fenced }) => fenced))
      return false;
    sinceMs = before ?? clockMs();
    return clockMs() - sinceMs >= STILL_MS;
  };
  const limits = { deadlineMs: PHASE_MS_MAX, everyMs: 250 };
  await until('the moves to end', isStill, { ...limits, state: () => seen });
}

async function placement({ admin }: Relevo): Promise<Record<'replicas' | 'leaders', number[]>> {
  const { brokers } = await admin.describeCluster();
  return {
    replicas: brokers.map(({ replicas }) => replicas),
    leaders: brokers.map(({ leaders }) => leaders),
  };
}

const spreadOf = (counts: readonly number[]): number => Math.max(...counts) - Math.min(...counts);
