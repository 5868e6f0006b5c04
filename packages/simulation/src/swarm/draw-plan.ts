/** Generates a run's plan from a seed. Each seed enables only a few kinds of faults, so these often coincide. */
import { drawTopicPlan } from '../workloads/topic-plan.ts';
import type { ClientLoadPlan, SimulatedTopicPlan } from '../workloads/topic-plan.ts';
import { Prng } from '../world/prng.ts';
import { SWARM_PROFILES } from './profiles.ts';
import type { SwarmProfile, SwarmProfileName } from './profiles.ts';
import { withStandbySitePlan } from './sites/draw-sites.ts';
import {
  BALANCER_STEPS,
  FIVE_NODE_LAYOUT,
  CLUSTER_LAYOUTS,
  LOWEST_MIN_INSYNC_RACKS,
  PARTITION_MOVE_STEPS,
  SIMULATED_RACK_NAMES,
  RACK_FAULT_STEPS,
  OLD_RELEASE_CLUSTER_LAYOUT,
  OBJECT_STORE_FAULTS,
  VOTER_CHANGES,
  SWARM_WORKLOAD_NAMES,
  swarmStepCategory,
  isDataDamageStep,
} from './swarm-plan.ts';
import type {
  SwarmStep,
  SwarmStepKind,
  SwarmPlan,
  SwarmFaultTrigger,
  WorkloadName,
} from './swarm-plan.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const KIB = 1024;
/** The length of a run with compaction. Only records below a checkpoint are compacted; the first comes after 5 s. */
const COMPACTION_MS = 6_000;
/** The minimum length of a run with tiering. A segment can only leave the disk once it rolls, after 1 s or more. */
const TIERING_MS = 3_000;
/** Roughly how long adding or removing a voter takes, including the rolling restart. */
const VOTER_CHANGE_MS = 4_000;
/** The fraction of runs in which `replica.quiet.ms` is lowered, so that replicas go idle after half a second. */
const QUIET_SHARE = 0.2;
/** Faults that take effect at once, and so can be aimed at a brief event such as an election. */
const SUDDEN: readonly SwarmStepKind[] = [
  'kill',
  'powerCut',
  'powerCutAll',
  'pause',
  'isolate',
  'hungDisk',
];
const COMMON_TRIGGERS: readonly SwarmFaultTrigger[] = [
  'truncation',
  'snapshot',
  'snapshotInstall',
  'segmentRoll',
  'handBack',
  'registration',
  'election',
  'controllerElection',
  'isrGrown',
];

/** The one-way delay between distant racks. `cluster.round.trip.ms` allows no more than twice this. */
const DISTANT_MS = 200;

export function drawSwarmPlan(seed: number | string, name: SwarmProfileName = 'mixed'): SwarmPlan {
  const prng = new Prng(seed).split(`swarm/${name}`);
  const profile = SWARM_PROFILES[name];
  const workloads = drawWorkloads(prng, profile);
  // These workloads check timeouts to a few milliseconds, so faults that skew timing are left out.
  const isTimed = workloads.includes('transactions') || workloads.includes('queues');
  const kinds = profile.kinds.filter((kind) => {
    if (kind === 'slowCpu' || kind === 'rollingUpgrade') return !isTimed;
    return kind !== 'clientFault' || isTimed || workloads.includes('groups');
  });
  const hasArchive = workloads.includes('archive');
  const drawnMs =
    profile.durationMs ??
    (workloads.includes('compaction') ? COMPACTION_MS : prng.pick([1_000, 2_000, 3_000]));
  const durationMs = Math.max(drawnMs, hasArchive ? TIERING_MS : 0);
  const steps =
    kinds.length === 0 ? [] : drawSteps(prng.split('steps'), kinds, workloads, durationMs);
  const quiet = prng.split('quiet replicas');
  const isQuiet = workloads.includes('quiet');
  if (isQuiet) steps.unshift(...drawQuietDamage(quiet, durationMs));
  const voters = prng.split('voters');
  if (voters.chance(profile.voterChanges ?? 0)) steps.push(...drawVoterChanges(voters, steps));
  const moves = prng.split('moves');
  const hasMoves = moves.chance(profile.moves ?? 0);
  if (hasMoves) steps.push(...drawMoves(moves, steps, durationMs));
  const balancer = hasMoves ? drawBalancer(moves) : {};
  const { isUpgrade = false, damagesTwo = false, isInspected = false } = profile;
  const added = { atMs: 0, lastsMs: 50, node: 0, seed: 0 };
  if (isUpgrade) steps.unshift({ ...added, kind: 'rollingUpgrade' });
  if (damagesTwo && prng.chance(0.5))
    steps.push({ ...added, kind: 'damagedRestart', atMs: prng.integer(0, durationMs) });
  const lossy = prng.split('unclean elections');
  if (workloads.includes('lossy') && !steps.some(({ kind }) => isDataDamageStep(kind))) {
    for (let left = lossy.pick([0, 1, 1, 2, 3]); left > 0; left--)
      steps.push({
        ...added,
        kind: 'uncleanElection',
        atMs: lossy.integer(0, left * durationMs),
        seed: lossy.uint32(),
      });
  }
  const archive = prng.split('store');
  if (hasArchive) steps.push(...drawStoreSteps(archive, durationMs));
  const sites = profile.hasSites === true ? prng.split('sites') : undefined;
  const racks =
    profile.hasRacks === true || sites?.chance(0.3) === true ? prng.split('racks') : undefined;
  if (racks) steps.push(...drawRackSteps(racks, durationMs));
  const { isDistant = false } = profile;
  const distance = racks && { rackDistanceMs: isDistant ? DISTANT_MS : racks.pick([2, 15, 30]) };
  steps.sort((one, other) => one.atMs - other.atMs);
  const drawnLayout = prng.pick(
    profile.layouts ?? (prng.chance(0.6) ? CLUSTER_LAYOUTS.slice(0, 1) : CLUSTER_LAYOUTS),
  );
  const layout = isUpgrade
    ? OLD_RELEASE_CLUSTER_LAYOUT
    : damagesTwo
      ? FIVE_NODE_LAYOUT
      : drawnLayout;
  const damage = damagesTwo ? { damagedMax: 2 } : {};
  const isSettled = prng.split('settled').chance(profile.settled ?? 0);
  // Give the write-ahead journal at least 128 KiB. A smaller one would fill up and be bypassed.
  const journal = isSettled && { 'log.young.bytes.max': String(prng.pick([128, 32_768]) * KIB) };
  const undo = {
    'deleted.topic.retention.ms': String(
      workloads.includes('undo') ? DAY_MS : prng.split('deletions').pick([0, 1_000, DAY_MS]),
    ),
  };
  // Only a majority can outvote a clock that is wrong by years.
  const farJumpMs = layout.nodes >= 3 ? 1_000 * DAY_MS : 2 * HOUR_MS;
  const isWild = prng.chance(0.3);
  const plan: SwarmPlan = {
    ...layout,
    ...damage,
    ...distance,
    durationMs,
    network: {
      minMs: 0.05,
      meanMs: prng.pick([0.2, 1, 3]),
      tailChance: isWild ? 0.005 : 0,
      tailMs: prng.pick([5, 100]),
      breakChance: isWild && !isTimed ? prng.pick([0, 0.0005]) : 0,
      bytesPerMs: prng.pick([20_000, 1_000_000]),
    },
    diskLatency: {
      sync: { meanMs: prng.pick([0.2, 1, 4]), tailChance: 0.002, tailMs: prng.pick([5, 100]) },
      read: { meanMs: 0.05, tailChance: 0.001, tailMs: 20 },
    },
    clockDrift: isTimed ? 1e-4 : prng.pick([0, 1e-4, 5e-3]),
    clockJumpMs: prng.pick(isTimed ? [300, 5_000] : [2_000, farJumpMs]),
    snapshotEntries: prng.pick([3, 3, 15, 10_000]),
    settings: {
      ...drawSettings(prng.split('settings'), isDistant),
      ...balancer,
      ...journal,
      ...undo,
      ...((isQuiet || quiet.chance(QUIET_SHARE)) && { 'replica.quiet.ms': '500' }),
      ...(racks && {
        'min.insync.racks': String(LOWEST_MIN_INSYNC_RACKS),
        'replica.selector.class': 'rack-aware',
        ...(racks.chance(0.5) && { 'leader.preferred.racks': drawPreferredRacks(racks) }),
      }),
      ...(hasArchive && drawArchiveSettings(archive)),
      // Tell the brokers the round-trip time between racks, so that their timeouts allow for it.
      ...((hasArchive || isDistant) &&
        distance && { 'cluster.round.trip.ms': String(2 * distance.rackDistanceMs) }),
    },
    // Runs with `isSettled` test records that are synced only in the write-ahead journal. Use no
    // old timestamps in them: those would start a new segment, and so sync the log's own files too.
    load: { ...drawLoad(prng.split('load')), ...(isSettled && { oldestMs: 0 }) },
    topics: Array.from({ length: isQuiet ? 0 : prng.pick([1, 1, 2, 3]) }, () =>
      drawReplicatedTopic(prng, { ...layout, ...damage, ...distance, steps }),
    ),
    workloads,
    steps,
    ...(isSettled && { isSettled }),
    ...(isDistant && { isDistant }),
    ...(isInspected && { isInspected }),
    ...(isUpgrade && { recording: prng.uint32() }),
  };
  if (profile.changesAddresses === true) return withAddressChanges(prng.split('addresses'), plan);
  return sites ? withStandbySitePlan(sites, plan) : plan;
}

/** Makes a plan's nodes change their IPs at restarts. Stale DNS makes such runs long, so the load is lowered. */
function withAddressChanges(prng: Prng, plan: SwarmPlan): SwarmPlan {
  const restart: SwarmStep = {
    kind: prng.pick(['kill', 'silentPowerCut', 'powerCutAll', 'rollingRestart']),
    atMs: prng.integer(0, plan.durationMs),
    lastsMs: prng.integer(50, 1_500),
    node: prng.pick(['leader', 'controller']),
    seed: prng.uint32(),
  };
  const addresses = {
    // A long TTL is rare, because it makes the run long.
    ttlMs: prng.chance(0.05) ? 30_000 : prng.pick([1_000, 5_000]),
    changeChance: prng.pick([0.7, 1, 1]),
    reuseChance: prng.pick([0, 0.5, 1]),
  };
  const steps = [...plan.steps, restart].sort((one, other) => one.atMs - other.atMs);
  const load = { ...plan.load, sendEveryMs: 4 * plan.load.sendEveryMs, oldestMs: 0 };
  return { ...plan, addresses, steps, load };
}

/** Plans a random topic, with enough replicas that the planned disk damage cannot destroy all copies of a record. */
export function drawReplicatedTopic(
  prng: Prng,
  {
    brokers,
    steps,
    damagedMax = 1,
    rackDistanceMs,
  }: Pick<SwarmPlan, 'brokers' | 'steps' | 'damagedMax' | 'rackDistanceMs'>,
): SimulatedTopicPlan {
  if (rackDistanceMs !== undefined) {
    // Keep `min.insync.replicas` low, so that it cannot hide a bug in `min.insync.racks`.
    const topic = drawTopicPlan(prng);
    const config = { ...topic.config, 'min.insync.replicas': prng.pick([1, 1, 2]) };
    return {
      partitions: topic.partitions,
      replicationFactor: prng.integer(LOWEST_MIN_INSYNC_RACKS, 4),
      config,
    };
  }
  if (damagedMax > 1) {
    const topic = drawTopicPlan(prng);
    const config = { ...topic.config, 'min.insync.replicas': damagedMax + 1 };
    return { partitions: topic.partitions, replicationFactor: 2 * damagedMax + 1, config };
  }
  const copiesMin = steps.some(({ kind }) => isDataDamageStep(kind)) ? 2 : 1;
  const replicationFactor = Math.min(brokers, prng.integer(copiesMin, 5));
  const minInSync = Math.min(replicationFactor, prng.pick([copiesMin, 2, 2, 3]));
  const { partitions, config } = drawTopicPlan(prng);
  return { partitions, replicationFactor, config: { ...config, 'min.insync.replicas': minInSync } };
}

function drawWorkloads(prng: Prng, profile: SwarmProfile): WorkloadName[] {
  // The listed workloads use separate random generators, so they affect no other choice of a seed.
  const drawn = SWARM_WORKLOAD_NAMES.filter((each) =>
    (['receipts', 'lossy', 'security', 'mqtt', 'http', 'undo', 'archive', 'quiet'].includes(each)
      ? prng.split(each)
      : prng
    ).chance(profile.workloads[each] ?? 0),
  );
  // These workloads take the most time, so most runs have at most one of them.
  const large: WorkloadName[] = drawn.filter((each) =>
    ['transactions', 'queues', 'mqtt'].includes(each),
  );
  const kept: WorkloadName[] = drawn.includes('http')
    ? ['transactions', 'queues']
    : large.slice(0, 1);
  return SWARM_WORKLOAD_NAMES.filter(
    (each) => kept.includes(each) || (drawn.includes(each) && !large.includes(each)),
  );
}

function drawSteps(
  prng: Prng,
  kinds: readonly SwarmStepKind[],
  workloads: readonly WorkloadName[],
  durationMs: number,
): SwarmStep[] {
  const sudden = SUDDEN.filter((kind) => kinds.includes(kind));
  const enabled = [
    prng.pick(sudden),
    ...Array.from({ length: prng.integer(1, 5) }, () => prng.pick(kinds)),
  ];
  if (kinds.includes('clientFault')) enabled.push('clientFault');
  const draw = (kind: SwarmStepKind): SwarmStep => ({
    kind,
    atMs: prng.integer(0, durationMs),
    lastsMs: Math.round(prng.pick([50, 400, 1_500]) * prng.between(0.5, 1.5)),
    node: prng.pick<SwarmStep['node']>(['leader', 'controller', prng.integer(0, 6)]),
    seed: prng.uint32(),
  });
  const timed = Array.from({ length: prng.integer(2, 7) }, () => draw(prng.pick(enabled)));
  const triggers = COMMON_TRIGGERS.filter(() => prng.chance(0.2));
  if (workloads.includes('compaction')) triggers.push('swap');
  if (kinds.includes('clientFault') || workloads.includes('mqtt'))
    triggers.push('coordinatorWrite');
  if (timed.some(({ kind }) => kind === 'wipedDisk')) triggers.push('voterChange');
  const faults = enabled.filter(
    (kind) => swarmStepCategory(kind) === 'fault' && kind !== 'permanentOneWay',
  );
  const aimed = triggers.map((trigger) => ({
    ...draw(prng.pick(prng.chance(0.7) ? sudden : faults)),
    // Start waiting for the trigger, such as an election, when another fault begins that may cause
    // it.
    atMs: prng.pick(timed).atMs,
    trigger,
  }));
  return [...timed, ...aimed].sort((one, other) => one.atMs - other.atMs);
}

/** Plans one or two additions or removals of voters, plus copies of some faults timed to overlap with them. */
function drawVoterChanges(prng: Prng, others: readonly SwarmStep[]): SwarmStep[] {
  const copy = (step: SwarmStep): SwarmStep => ({ ...step, seed: prng.uint32() });
  const changes = [0, VOTER_CHANGE_MS].slice(0, prng.integer(1, 2)).map((afterMs): SwarmStep => {
    const atMs = afterMs + prng.integer(0, 500);
    const node = prng.pick<SwarmStep['node']>(['controller', prng.integer(0, 6)]);
    return { kind: prng.pick(VOTER_CHANGES), atMs, lastsMs: 0, node, seed: prng.uint32() };
  });
  const faults = others.filter(
    ({ kind, trigger }) => swarmStepCategory(kind) === 'fault' && trigger === undefined,
  );
  const sudden = faults.filter(({ kind }) => SUDDEN.includes(kind));
  return [
    ...changes,
    ...faults
      .filter(() => prng.chance(0.4))
      .map((step) => ({ ...copy(step), atMs: prng.integer(0, VOTER_CHANGE_MS * changes.length) })),
    ...sudden.slice(0, 2).map((step): SwarmStep => {
      return { ...copy(step), atMs: prng.integer(0, VOTER_CHANGE_MS), trigger: 'voterChange' };
    }),
  ];
}

/** Plans random partition reassignments, plus copies of some faults that strike in the middle of one. */
function drawMoves(prng: Prng, others: readonly SwarmStep[], durationMs: number): SwarmStep[] {
  const faults = others.filter(({ kind }) => swarmStepCategory(kind) === 'fault');
  const moves = Array.from({ length: prng.integer(1, 4) }, (): SwarmStep => {
    const fault = faults.length > 0 && prng.chance(0.5) ? prng.pick(faults) : undefined;
    return {
      kind: prng.pick<SwarmStepKind>(prng.chance(0.8) ? PARTITION_MOVE_STEPS : BALANCER_STEPS),
      atMs: Math.max(0, (fault?.atMs ?? prng.integer(0, durationMs)) + prng.integer(-100, 100)),
      lastsMs: Math.round(prng.pick([20, 200, 1_000]) * prng.between(0.5, 1.5)),
      node: fault?.node ?? prng.integer(0, 6),
      seed: prng.uint32(),
    };
  });
  const aimed = faults
    .filter(({ kind }) => SUDDEN.includes(kind))
    .slice(0, prng.integer(0, 2))
    .map((step): SwarmStep => {
      const trigger = prng.pick<SwarmFaultTrigger>(['logDeletion', 'isrGrown']);
      return { ...step, atMs: prng.pick(moves).atMs, trigger, seed: prng.uint32() };
    });
  const added: SwarmStep = { kind: 'addBroker', atMs: 0, lastsMs: 0, node: 0, seed: 0 };
  return [...(prng.chance(0.85) ? [added] : []), ...moves, ...aimed];
}

/** Plans damage to the files of idle replicas. The first comes at time 0, before other faults wake them. */
const drawQuietDamage = (prng: Prng, durationMs: number): SwarmStep[] =>
  Array.from({ length: prng.integer(1, 3) }, (_, at) => ({
    kind: 'quietDamage',
    atMs: at === 0 ? 0 : prng.integer(0, durationMs),
    lastsMs: 0,
    node: prng.integer(0, 6),
    seed: prng.uint32(),
  }));

const drawRackSteps = (prng: Prng, durationMs: number): SwarmStep[] =>
  RACK_FAULT_STEPS.filter(() => prng.chance(0.6)).map((kind) => ({
    kind,
    atMs: prng.integer(0, durationMs),
    lastsMs: prng.pick([400, 2_500]),
    node: prng.pick<SwarmStep['node']>(['leader', 'controller', prng.integer(0, 6)]),
    seed: prng.uint32(),
  }));

export const drawPreferredRacks = (prng: Prng): string =>
  prng.shuffled(SIMULATED_RACK_NAMES).slice(0, prng.integer(1, 2)).join();

/** Plans faults of the object store, and faults that hit a node during an upload or a garbage collection. */
function drawStoreSteps(prng: Prng, durationMs: number): SwarmStep[] {
  const draw = (kinds: readonly SwarmStepKind[]): SwarmStep => ({
    kind: prng.pick(kinds),
    atMs: prng.integer(0, durationMs),
    lastsMs: Math.round(prng.pick([100, 500, 2_000]) * prng.between(0.5, 1.5)),
    node: prng.pick(['leader', 'controller']),
    seed: prng.uint32(),
  });
  return [
    ...(prng.chance(0.5) ? [{ ...draw(['flakyStore']), atMs: 0, lastsMs: durationMs }] : []),
    ...Array.from({ length: prng.integer(0, 2) }, () => draw(OBJECT_STORE_FAULTS)),
    ...(['upload', 'pointUpload', 'collection'] as const)
      .filter(() => prng.chance(0.25))
      .map((trigger) => ({ ...draw(SUDDEN), trigger })),
  ];
}

const drawArchiveSettings = (prng: Prng): Record<string, string> => ({
  'archive.range.bytes': String(prng.pick([1, 4, 64]) * KIB),
  'archive.range.ms': String(prng.pick([300, 2_000, HOUR_MS])),
  'archive.cache.bytes': String(64 * KIB),
  'archive.gc.interval.ms': '1000',
  'backup.interval.ms': String(prng.pick([300, 1_000, 1_000])),
  'backup.retention.ms': String(prng.pick([1_000, 1_000, 3_000])),
  'log.retention.check.interval.ms': '200',
});

/** Draws the balancer's settings. The mode `auto` is rare, because it makes a run several seconds longer. */
const drawBalancer = (prng: Prng): Record<string, string> => ({
  'balancer.mode': prng.chance(0.15) ? 'auto' : prng.pick(['suggest', 'off']),
  'balancer.lost.broker.delay.ms': String(prng.pick([1_000, 1_000, 900_000])),
  'balancer.moves.per.broker': String(prng.pick([2, 10, 100])),
});

function drawSettings(prng: Prng, isDistant: boolean): Record<string, string> {
  const choices = {
    'log.retention.check.interval.ms': [200, 1_000],
    'log.index.interval.bytes': [0, 500],
    'log.segment.bytes': [64 * KIB],
    'log.young.bytes.max': [0, 2 * KIB, 8 * KIB],
    'log.scrub.interval.ms': [1_000, 3_000],
    'log.cleaner.io.max.bytes.per.second': [64 * KIB],
    ...(!isDistant && { 'replica.lag.time.max.ms': [400, 800] }),
    'leader.handback.delay.ms': [0, 500],
  };
  const chosen = Object.entries(choices).filter(() => prng.chance(0.5));
  return Object.fromEntries(chosen.map(([name, values]) => [name, String(prng.pick(values))]));
}

const drawLoad = (prng: Prng): ClientLoadPlan => ({
  producers: prng.integer(1, 2),
  sendEveryMs: prng.pick([20, 40, 80]),
  lingerMs: prng.pick([0, 5]),
  valueBytesMax: prng.pick([20, 500, 8_000]),
  deliveryTimeoutMs: prng.pick([120_000, 2_000]),
  oldestMs: prng.pick([0, 0, 0, HOUR_MS, 400 * DAY_MS, -HOUR_MS / 2, -2 * HOUR_MS]),
  follows: prng.chance(0.5),
  ...(prng.chance(0.2) && {
    limits: { batchBytes: KIB, maxRecordBytes: 9 * KIB, bufferBytes: 32 * KIB },
  }),
});
