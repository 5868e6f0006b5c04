/** The scenarios whose faults are planned in advance, so that a failing plan can be reduced to a minimal one. */
import type { RunStats, RunOptions } from '../cluster/run.ts';
import type { ScenarioName } from '../scenarios.ts';
import { describeFault, drawFailoverPlan } from '../scenarios/failover-plan.ts';
import type { FailoverPlan } from '../scenarios/failover-plan.ts';
import { failoverRun } from '../scenarios/failover.ts';
import type { FailoverOptions } from '../scenarios/failover.ts';
import { drawSwarmPlan } from '../swarm/draw-plan.ts';
import { profileNamed } from '../swarm/profiles.ts';
import { describePlan, smallerClusters } from '../swarm/swarm-plan.ts';
import type { SwarmPlan } from '../swarm/swarm-plan.ts';
import { swarmRun } from '../swarm/swarm-run.ts';
import { Prng } from '../world/prng.ts';
import { smallerCounts, shorterLists } from './shrink.ts';

export interface Planner<Drawn> {
  /** The plan that the scenario draws for this seed. */
  draw(seed: number | string, profile: string | undefined): Drawn;
  run(seed: number | string, plan: Drawn, options: RunOptions): Promise<RunStats>;
  /** Returns reduced variants of a failing plan, in the order in which to try them. */
  smaller(plan: Drawn): Drawn[];
  describe(plan: Drawn): string[];
}

const fewerFaults = <Fault>(rounds: readonly (readonly Fault[])[]): (readonly Fault[])[][] => [
  ...shorterLists(rounds),
  ...rounds.flatMap((round, at) => shorterLists(round, 1).map((less) => rounds.with(at, less))),
];

const failover = (variant: FailoverOptions): Planner<FailoverPlan> => ({
  draw: (seed) => drawFailoverPlan(new Prng(seed).split('plan')),
  run: (seed, plan, options) => failoverRun(seed, { ...options, ...variant, plan }),
  smaller: (plan) => [
    ...fewerFaults(plan.rounds).map((rounds) => ({ ...plan, rounds })),
    ...smallerCounts(plan.partitions).map((partitions) => ({ ...plan, partitions })),
    ...smallerCounts(plan.producers).map((producers) => ({ ...plan, producers })),
  ],
  describe: ({ partitions, producers, rounds }) => [
    `partitions: ${partitions}, producers: ${producers}`,
    ...rounds.flatMap((round, at) =>
      round.map((fault) => `round ${at + 1}: ${describeFault(fault)}`),
    ),
  ],
});

function smallerSites({ sites, ...plan }: SwarmPlan): SwarmPlan[] {
  if (sites === undefined) return [];
  return [
    ...shorterLists(sites.rounds, 1).map((rounds) => ({ rounds })),
    ...shorterLists(sites.losses).map((losses) => ({ losses })),
    ...shorterLists(sites.applications).map((applications) => ({ applications })),
  ].map((less) => ({ ...plan, sites: { ...sites, ...less } }));
}

const swarm: Planner<SwarmPlan> = {
  draw: (seed, profile) => drawSwarmPlan(seed, profileNamed(profile)),
  run: (seed, swarmPlan, options) => swarmRun(seed, { ...options, swarmPlan }),
  smaller: (plan) => [
    ...shorterLists(plan.steps).map((steps) => ({ ...plan, steps })),
    ...smallerClusters(plan),
    ...smallerSites(plan),
    ...shorterLists(plan.workloads).map((workloads) => ({ ...plan, workloads })),
    ...shorterLists(plan.topics).map((topics) => ({ ...plan, topics })),
  ],
  describe: describePlan,
};

const PLANNERS: Partial<Record<ScenarioName, Planner<unknown>>> = {
  failover: failover({}),
  hostile: { ...swarm, draw: (seed) => drawSwarmPlan(seed, 'hostile') },
  kafka: failover({ speaksKafka: true }),
  'kafka-proxy': failover({ speaksKafka: true, hasProxies: true }),
  swarm,
};

/** Throws if the scenario has no plan. */
export function plannerOf(scenario: ScenarioName): Planner<unknown> {
  const planner = PLANNERS[scenario];
  if (planner !== undefined) return planner;
  const known = Object.keys(PLANNERS).join(', ');
  throw new Error(`the scenario ${scenario} has no plan to shrink or replay; these have: ${known}`);
}
