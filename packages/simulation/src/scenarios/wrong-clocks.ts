/**
 * Wall clocks are wrong by up to years, beside retention, compaction, restore points, undo, idle groups, delayed jobs, back-offs
 * and a schedule. `checkers/expiry-timing-invariant-checker.ts` judges by the true time, and states the delays.
 *
 *     profile       the clocks                                        what must hold
 *     minority      of a minority are wrong, while nodes fail         nothing is early, late or misdated
 *     no-majority   of one node is ahead, and nobody can outvote it   nothing is deleted early
 *     all-wrong     all jump ahead or back, and return                the same; dates in the future end
 *     long-stop     all jump ahead, because that time has passed      deletion pauses, and then catches up
 */
import { defined } from '@relevo/base/assert';
import { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { assertInSimulation, failOnAnomalies, simulate } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerHost,
} from '../cluster/simulated-cluster.ts';
import { DAY_MS, WallClockFaults, YEAR_MS } from '../faults/wall-clocks.ts';
import { beginOutage, killNodesAtOnce } from '../faults/outages.ts';
import type { NodeOutageKind } from '../faults/outages.ts';
import {
  EXPIRY_WORKLOAD_BROKER_SETTINGS,
  DataExpiryWorkload,
  GROUP_OFFSETS_RETENTION_MS,
  EXPIRING_DATA_LIFETIME_MS,
} from '../workloads/aging/aging-workload.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { bootSimulatedClient } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import { SimulatedObjectStore } from '../world/simulated-store.ts';

/** The role of each node: `b` for a broker, `c` for a controller, and `x` for both. */
type Layout = string;

interface Stage extends SimulatedClusterFixture {
  readonly prng: Prng;
  readonly clocks: WallClockFaults;
  readonly workload: DataExpiryWorkload;
  /** The nodes whose clocks may be wrong in the profile `minority`. */
  readonly suspects: readonly number[];
}

interface Profile {
  readonly layouts: readonly Layout[];
  readonly run: (stage: Stage) => Promise<void>;
}

const WITH_MAJORITY = ['xxx', 'xxx', 'xxx', 'xxx', 'cbb', 'xxxbb', 'xxxxx', 'cccbb'];
const OF_ANY_SIZE = ['x', 'x', 'xb', 'xxx', 'xxx', 'cbb'];

export const WRONG_CLOCK_PROFILES: Readonly<Record<string, Profile>> = {
  minority: { layouts: WITH_MAJORITY, run: wrongMinority },
  'no-majority': { layouts: ['xb', 'xxx'], run: noMajority },
  'all-wrong': { layouts: OF_ANY_SIZE, run: allWrong },
  'long-stop': { layouts: OF_ANY_SIZE, run: longStop },
};
const DRAWN = ['minority', 'minority', 'minority', 'no-majority', 'all-wrong', 'long-stop'];

const GAPS_MS = [2 * DAY_MS, YEAR_MS, 10 * YEAR_MS];
const ERRORS_MS = [40_000, 7_200_000, YEAR_MS, ...GAPS_MS];
const OUTAGES: readonly NodeOutageKind[] = [
  ...(['kill', 'kill', 'powerCut', 'silentPowerCut', 'stop', 'pause', 'freeze'] as const),
  ...(['isolate', 'deaf', 'mute'] as const),
];
const MINORITY_FAULTS = [
  ...(['jump', 'outage', 'outage', 'outage'] as const),
  ...(['lonely start', 'short-handed start', 'all restart', 'all restart'] as const),
];
/** Longer than a node waits for the others' time. */
const AWAY_MS_MAX = 8_000;
/** Shorter than that wait. */
const LATE_START_MS = 4_000;
/** How long the nodes may take to notice that the clocks have changed. */
const SETTLE_MS = 6_000;
const PAUSE_SETTING = 'backup.restore.pause.ms';
const SHORT_PAUSE_MS = 15_000;
/** Slow heartbeats make a long run cheap. */
const SETTINGS = {
  ...EXPIRY_WORKLOAD_BROKER_SETTINGS,
  'controller.quorum.heartbeat.interval.ms': '400',
  'controller.quorum.election.timeout.ms': '1200',
  'broker.heartbeat.interval.ms': '500',
  'broker.session.timeout.ms': '2500',
  'leader.handback.delay.ms': '500',
};

export const wrongClocksScenario: Scenario = (seed, options = {}) =>
  simulate({ seed, onLog: options.onLog }, async (world) => {
    const prng = world.prng.split('wrong-clocks');
    const name = options.profile ?? prng.pick(DRAWN);
    const profile = defined(WRONG_CLOCK_PROFILES[name], 'the profile exists');
    const roles = prng.pick(profile.layouts);
    const ids = Array.from(roles, (_, id) => id);
    const brokers = ids.filter((id) => roles[id] !== 'c');
    const clocks = new WallClockFaults(world, ids);
    world.count(`clocks: ${name}`);
    world.note('plan', 'scenario', `${name} with the nodes ${roles}`);

    // A new cluster knows only its controllers, so most of those must be right as well.
    const isWrongAtFirst = name === 'minority' && roles !== 'cbb' && prng.chance(0.3);
    const wrongAtFirst = isWrongAtFirst ? [prng.pick(ids)] : [];
    clocks.set(wrongAtFirst, drawError(prng));
    const lines = world.recordLines();
    const cluster = new InvariantCheckedCluster(world, {
      brokers: ids.length,
      voters: ids.filter((id) => roles[id] !== 'b'),
      store: new SimulatedObjectStore(world),
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      settings: (id) => ({
        ...SETTINGS,
        'offsets.topic.replication.factor': `${Math.min(3, brokers.length)}`,
        ...(roles[id] === 'c' && { 'process.roles': 'controller' }),
      }),
    });
    await cluster.start();
    const addresses = brokers.map((id) => cluster.addressOf(id));
    const rig = { world, cluster, client: await bootSimulatedClient(world, 'client', addresses) };
    await world.sleep(prng.between(500, 1_500));
    const first = wrongAtFirst[0] ?? (prng.chance(0.6) ? cluster.controller : prng.pick(ids));
    const others = ids.filter((id) => id !== first);
    const suspects = [first, ...(ids.length === 5 && prng.chance(0.7) ? [prng.pick(others)] : [])];
    const workload = new DataExpiryWorkload(rig, brokers, () => clocks.trueMs);
    // Mostly, a suspect leads the topics.
    const leader = prng.chance(0.7) ? brokers.find((id) => suspects.includes(id)) : undefined;
    const at = leader === undefined ? prng.integer(0, brokers.length - 1) : brokers.indexOf(leader);
    await workload.start([...brokers.slice(at), ...brokers.slice(0, at)]);
    await workload.createOneOfEach();

    const stage = { ...rig, prng, clocks, workload, suspects };
    try {
      await profile.run(stage);
      await untilAllHasGone(stage);
      await workload.stop();
    } catch (error) {
      // What went early often explains why the script could not go on.
      if (workload.anomalies.length === 0) throw error;
    }
    for (const { event, process, fields } of name === 'minority' ? lines : [])
      if (event === 'a clock is wrong' && !suspects.includes(Number(fields['of'])))
        workload.report(`blamed: ${process} says that node ${String(fields['of'])} is wrong`);
    failOnAnomalies(workload.anomalies);
  });

const drawError = (prng: Prng): number => prng.pick([-1, 1]) * prng.pick(ERRORS_MS);

/** The suspects' clocks change before and during outages. The last error may stay. */
async function wrongMinority(stage: Stage): Promise<void> {
  const { world, cluster, prng, clocks, workload, suspects } = stage;
  const changeClocks = (): void => {
    // Two wrong clocks often agree, as with one wrong time server.
    const sharedMs = drawError(prng);
    for (const id of suspects)
      clocks.set([id], prng.pick([sharedMs, sharedMs, sharedMs, drawError(prng), 0]));
  };
  await workload.keepCreatingDuring(async () => {
    for (let round = prng.integer(1, 3); round > 0; round--) {
      await world.sleep(prng.between(0, 2_500));
      const fault = prng.pick(MINORITY_FAULTS);
      world.count(`minority: ${fault}`);
      const changesFirst = fault === 'jump' || prng.chance(0.5);
      if (changesFirst) changeClocks();
      const meanwhile = (): void => {
        if (!changesFirst) changeClocks();
      };
      await world.sleep(prng.pick([0, 1, 1]) * prng.between(0, 4_000));
      if (fault === 'all restart') await restartAll(stage, meanwhile);
      else if (fault === 'lonely start') await startCutOff(stage, prng.pick(suspects), meanwhile);
      else if (fault === 'short-handed start') await startShortHanded(stage, meanwhile);
      else if (fault === 'outage') {
        const victim = prng.pick([cluster.controller, prng.pick(suspects), prng.pick(cluster.ids)]);
        await takeOut(stage, victim, prng.pick(OUTAGES), meanwhile);
      }
    }
    await world.sleep(prng.between(1_000, 4_000));
  });
  if (prng.chance(0.4)) clocks.set(suspects, 0);
}

/** One of two nodes jumps ahead. Or two of three start, and one of them has such a clock. */
async function noMajority(stage: Stage): Promise<void> {
  const { world, cluster, prng, clocks, workload } = stage;
  const wrong = prng.pick(cluster.ids);
  const absent = prng.pick(cluster.ids.filter((id) => id !== wrong));
  await workload.withoutTrueTime(async () => {
    const jump = (): void => clocks.set([wrong], prng.pick(GAPS_MS));
    if (cluster.ids.length === 2) {
      jump();
      await world.sleep(prng.between(3_000, 12_000));
    } else {
      await workload.duringOutage(async () => {
        await killNodesAtOnce(cluster, cluster.ids, 'keep');
        jump();
        await cluster.start(cluster.ids.filter((id) => id !== absent));
        await world.sleep(prng.between(2_000, 8_000));
        cluster.boot(absent);
        await untilInSync(stage);
      });
    }
    clocks.set([wrong], 0);
    await world.sleep(SETTLE_MS);
  });
}

/** All clocks are wrong for a while, as with one wrong time server. */
async function allWrong(stage: Stage): Promise<void> {
  const { world, cluster, client, prng, clocks, workload } = stage;
  const isAhead = prng.chance(0.7);
  world.count(`all clocks: ${isAhead ? 'ahead' : 'behind'}`);
  await workload.withoutTrueTime(async () => {
    const errorMs = (isAhead ? 1 : -1) * prng.pick(GAPS_MS);
    await changeAll(stage, (id) => clocks.set([id], errorMs));
    await world.sleep(prng.between(1_000, 6_000));
    if (isAhead) await Promise.all([workload.createRestorePoint(), failJobBy(stage, errorMs)]);
    await world.sleep(prng.between(500, 4_000));
    if (prng.chance(0.3)) await takeOut(stage, cluster.controller, 'kill');
    await changeAll(stage, (id) => clocks.set([id], 0));
    await world.sleep(SETTLE_MS);
    // The return from the past looks like a long stop.
    if (!isAhead) await setPause(stage, 0);
  });
  await workload.createOneOfEach();
  const [schedule] = await client.admin.schedules.list();
  if (workload.ticks.lastMs > clocks.trueMs + DAY_MS && schedule?.problem === undefined)
    workload.report('silent schedule: it waits for a time far ahead, and does not say so');
}

/** Sends a failing job from a client whose clock is as wrong as the cluster's. */
async function failJobBy({ clocks, workload }: Stage, errorMs: number): Promise<void> {
  clocks.setClient(errorMs);
  await workload.failJob();
  clocks.setClient(0);
}

/** Days or years truly pass, as for a laptop that sleeps. */
async function longStop(stage: Stage): Promise<void> {
  const { world, cluster, prng, clocks, workload } = stage;
  const { lifetimes } = workload;
  const end = prng.pick(['by itself', 'ended', 'extended', 'another gap'] as const);
  world.count(`pause: ${end}`);
  if (end === 'by itself' || end === 'extended') await setPause(stage, SHORT_PAUSE_MS);
  await workload.createOneOfEach();
  workload.ticks.stopCheckingTimes();

  /** Returns the time at which the cluster runs again. */
  const sleep = async (lengthMs: number, catchUpMs = -Infinity): Promise<number> => {
    let wokeMs = 0;
    const pass = (): void => {
      const sinceMs = clocks.trueMs;
      clocks.skipTime(prng.pick(GAPS_MS));
      wokeMs = clocks.trueMs;
      lifetimes.pause = { sinceMs, untilMs: wokeMs + lengthMs, catchUpMs };
    };
    await (prng.chance(0.5) ? restartAll(stage, pass) : workload.duringOutage(async () => pass()));
    // The pause begins when a controller notices the gap, and that one may have started late.
    lifetimes.pause = { ...defined(lifetimes.pause, 'a pause'), slackMs: clocks.trueMs - wokeMs };
    return wokeMs;
  };
  const endAt = (untilMs: number): Promise<void> =>
    lifetimes.exemptDuring(() => {
      lifetimes.pause = { ...defined(lifetimes.pause, 'a pause'), untilMs };
    });

  const wokeMs = await sleep(end === 'by itself' || end === 'extended' ? SHORT_PAUSE_MS : DAY_MS);
  if (end === 'extended') {
    await setPause(stage, 2 * SHORT_PAUSE_MS);
    await endAt(wokeMs + 2 * SHORT_PAUSE_MS);
  }
  await world.sleep(prng.between(3_000, 8_000));
  await workload.createOneOfEach();
  if (prng.chance(0.4)) await takeOut(stage, cluster.controller, prng.pick(OUTAGES));
  if (end === 'another gap') {
    await sleep(DAY_MS, wokeMs);
    await world.sleep(SHORT_PAUSE_MS);
  }
  if (end === 'ended' || end === 'another gap') {
    await endAt(clocks.trueMs);
    await lifetimes.exemptDuring(() => setPause(stage, 0));
  }
  const isTicking = (): boolean =>
    workload.ticks.lastMs > clocks.trueMs - EXPIRING_DATA_LIFETIME_MS;
  await world.until('the schedule goes on', isTicking, LIVENESS_TIMEOUT_MS);
}

const setPause = ({ client }: Stage, lengthMs: number): Promise<void> =>
  client.admin.alterBrokerSettings({ set: { [PAUSE_SETTING]: lengthMs } });

/** Changes each node's clock: at once, one after the other, or while all are down. */
async function changeAll(stage: Stage, change: (id: number) => void): Promise<void> {
  const { world, cluster, prng } = stage;
  if (prng.chance(0.35)) return restartAll(stage, () => cluster.ids.forEach(change));
  const apartMs = prng.pick([0, 1_500]);
  for (const id of cluster.ids) {
    change(id);
    if (apartMs > 0) await world.sleep(prng.between(0, apartMs));
  }
}

function restartAll(stage: Stage, meanwhile: () => void): Promise<void> {
  const { world, cluster, prng, workload } = stage;
  return workload.duringOutage(async () => {
    await killNodesAtOnce(cluster, cluster.ids, prng.pick(['keep', 'lose']));
    meanwhile();
    // Until a late node answers, the others may have no majority.
    const late = prng.chance(0.7) ? prng.pick(cluster.ids) : undefined;
    const boot = (id: number): Promise<void> =>
      world.sleep(id === late ? LATE_START_MS : prng.between(0, 300)).then(() => cluster.boot(id));
    await Promise.all(cluster.ids.map(boot));
    await untilInSync(stage);
  });
}

function takeOut(
  stage: Stage,
  id: number,
  kind: NodeOutageKind,
  meanwhile?: () => void,
): Promise<void> {
  const { world, cluster, prng, workload } = stage;
  return workload.duringOutage(async () => {
    const end = await beginOutage(cluster, id, kind, []);
    await world.sleep(prng.between(0, AWAY_MS_MAX / 2));
    meanwhile?.();
    await world.sleep(prng.between(0, AWAY_MS_MAX / 2));
    world.note('undo', simulatedBrokerHost(id), kind);
    end();
    await untilInSync(stage);
  });
}

/** Restarts a node that reaches no other, so that it may give up asking for the time before it joins them. */
function startCutOff(stage: Stage, id: number, meanwhile: () => void): Promise<void> {
  const { world, cluster, prng, workload } = stage;
  return workload.duringOutage(async () => {
    await killNodesAtOnce(cluster, [id], 'keep');
    const heal = await beginOutage(cluster, id, 'isolate', []);
    meanwhile();
    cluster.boot(id);
    await world.sleep(prng.between(2_000, AWAY_MS_MAX));
    world.note('undo', simulatedBrokerHost(id), 'isolate');
    heal();
    await untilInSync(stage);
  });
}

/** Restarts a suspect while a node with a right clock is down, so that those that run may have no majority. */
function startShortHanded(stage: Stage, meanwhile: () => void): Promise<void> {
  const { world, cluster, prng, workload, suspects } = stage;
  const suspect = prng.pick(suspects);
  const absent = prng.pick(cluster.ids.filter((id) => !suspects.includes(id)));
  return workload.duringOutage(async () => {
    await killNodesAtOnce(cluster, [suspect, absent], 'keep');
    meanwhile();
    cluster.boot(suspect);
    await world.sleep(prng.between(2_000, 1.5 * AWAY_MS_MAX));
    cluster.boot(absent);
    await untilInSync(stage);
  });
}

/** Like `untilFullyHealthy`, but a node may warn of a clock or of a pause. */
async function untilInSync({ cluster }: Stage): Promise<void> {
  await cluster.untilReady();
  await cluster.until(() =>
    cluster
      .healthProblems({ needsPreferredLeaders: true })
      .filter((text) => !/^node \d+:/.test(text)),
  );
}

/** Waits for the things with a short life, and then lets the time of the idle groups pass. */
async function untilAllHasGone({ world, clocks, workload }: Stage): Promise<void> {
  const { lifetimes } = workload;
  const untilGone = async (): Promise<void> => {
    const [dueMs, endMs] = [
      clocks.trueMs + EXPIRING_DATA_LIFETIME_MS,
      world.nowMs + 2 * LIVENESS_TIMEOUT_MS,
    ];
    while (lifetimes.hasDue(dueMs)) {
      assertInSimulation(world.nowMs < endMs, 'liveness: things are neither gone nor late');
      await world.sleep(250);
    }
  };
  await untilGone();
  workload.ticks.stopCheckingTimes();
  await lifetimes.exemptDuring(() => clocks.skipTime(GROUP_OFFSETS_RETENTION_MS));
  await untilGone();
}
