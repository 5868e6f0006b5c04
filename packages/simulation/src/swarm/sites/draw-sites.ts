/** Extends a random test plan to two mirrored clusters: adds switchovers and failovers, with faults during them. */
import type { Prng } from '../../world/prng.ts';
import { SITE_APPLICATION_NAMES, swarmStepCategory } from '../swarm-plan.ts';
import type {
  FailoverRound,
  FailoverRoundPhase,
  SitePowerCutPlan,
  SwarmStep,
  SwarmStepKind,
  SwarmPlan,
} from '../swarm-plan.ts';

const ALWAYS: readonly FailoverRoundPhase[] = [
  'load',
  'load',
  'handover',
  'sealing',
  'rejoin',
  'rejoining',
  'mirroring',
];
const PHASES_OF = {
  create: ['mirroring'],
  switch: ['promoting', 'sealing'],
  failover: ['rewinding', 'sealing'],
  rejoin: ['rejoining', 'mirroring', 'mirroring'],
} as const;
const LINK_FAULTS: readonly SwarmStepKind[] = [
  'partition',
  'oneWay',
  'isolate',
  'brokenConnections',
];

/** Fewer backups and uploads for runs with two clusters. Those runs are long, and checking each upload is slow. */
const SLOWER_ARCHIVE = {
  'backup.interval.ms': '3000',
  'archive.gc.interval.ms': '4000',
  'archive.range.bytes': '16384',
};

export function withStandbySitePlan(prng: Prng, plan: SwarmPlan): SwarmPlan {
  const rounds = Array.from({ length: prng.pick([1, 1, 1, 2, 2, 3]) }, (): FailoverRound => {
    const kind = prng.pick([
      'switch',
      'switch',
      'failover',
      'failover',
      'failover',
      'drill',
    ] as const);
    const disaster =
      kind === 'failover' ? prng.pick(['none', 'cut off', 'power cut'] as const) : 'none';
    return { kind, disaster, loadMs: prng.integer(100, 2_500), isLate: prng.chance(0.5) };
  });
  const aimed = (step: SwarmStep, place: NonNullable<SwarmStep['during']>['place']): SwarmStep => {
    const [round, { kind, loadMs }] = prng.pick([...rounds.entries()]);
    const own = kind === 'switch' ? 'promoting' : 'rewinding';
    const phase = prng.pick<FailoverRoundPhase>([...ALWAYS, own, own]);
    const atMs = prng.integer(0, phase === 'load' ? loadMs : prng.pick([5, 50, 300]));
    return { ...step, atMs, during: { round, phase, place } };
  };
  const drawn = (kind: SwarmStepKind): SwarmStep => ({
    kind,
    atMs: 0,
    lastsMs: prng.pick([50, 400, 1_500]),
    node: prng.integer(0, plan.nodes - 1),
    seed: prng.uint32(),
  });
  const faults = [...plan.steps, drawn('clientFault')].filter(
    ({ kind }) => swarmStepCategory(kind) === 'fault',
  );
  return {
    ...plan,
    clockDrift: 0,
    topics: [],
    snapshotEntries: Math.max(plan.snapshotEntries, 15),
    settings: {
      ...plan.settings,
      'min.insync.replicas': '2',
      ...(plan.workloads.includes('archive') && SLOWER_ARCHIVE),
    },
    steps: [
      ...faults.map((step) => aimed(step, prng.pick(['old site', 'new site']))),
      ...LINK_FAULTS.filter(() => prng.chance(0.3)).map((kind) => aimed(drawn(kind), 'link')),
    ],
    sites: {
      distanceMs: prng.pick([0, 2, 20]),
      applications: SITE_APPLICATION_NAMES.filter(() => prng.chance(0.35)),
      rounds,
      losses: drawLosses(prng.split('losses'), rounds),
    },
  };
}

function drawLosses(prng: Prng, rounds: readonly FailoverRound[]): SitePowerCutPlan[] {
  const draw = (
    round: number,
    command: SitePowerCutPlan['command'],
    chance: number,
  ): SitePowerCutPlan[] => {
    if (!prng.chance(chance)) return [];
    const site = prng.chance(0.7) ? 'source' : 'copy';
    const phase = prng.chance(0.3) ? undefined : prng.pick(PHASES_OF[command]);
    const atMs = prng.integer(0, phase === undefined ? 300 : prng.pick([0, 20, 200]));
    return [{ round, command, site, phase, atMs }];
  };
  return [
    ...draw(0, 'create', 0.1),
    ...rounds.flatMap(({ kind }, round) => [
      ...draw(round, kind === 'switch' ? kind : 'failover', 0.2),
      // A crash while the old cluster becomes a mirror is likelier after a switch, to test failing
      // back.
      ...draw(round, 'rejoin', kind === 'switch' ? 0.6 : 0.2),
    ]),
  ];
}
