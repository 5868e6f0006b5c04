/** The scenarios whose faults are planned in advance, so that a failing plan can be reduced to a minimal one. */
import type { SimulationRunStats, SimulationRunOptions } from '../cluster/run.ts';
import type { ScenarioName } from '../scenarios.ts';
import { describeFault, drawFailoverScenarioPlan } from '../scenarios/failover-plan.ts';
import type { FailoverScenarioPlan } from '../scenarios/failover-plan.ts';
import { leaderFailoverScenario } from '../scenarios/failover.ts';
import type { LeaderFailoverScenarioOptions } from '../scenarios/failover.ts';
import { drawSwarmPlan } from '../swarm/draw-plan.ts';
import { swarmProfileNamed } from '../swarm/profiles.ts';
import { describeSwarmPlan, plansWithFewerNodes } from '../swarm/swarm-plan.ts';
import type { SwarmPlan } from '../swarm/swarm-plan.ts';
import { swarmScenario } from '../swarm/swarm-run.ts';
import { Prng } from '../world/prng.ts';
import { shrinkCandidatesForCount, shrinkCandidatesForList } from './shrink.ts';

export interface ScenarioPlanner<Drawn> {
  /** The plan that the scenario draws for this seed. */
  draw(seed: number | string, profile: string | undefined): Drawn;
  run(
    seed: number | string,
    plan: Drawn,
    options: SimulationRunOptions,
  ): Promise<SimulationRunStats>;
  /** Returns reduced variants of a failing plan, in the order in which to try them. */
  smaller(plan: Drawn): Drawn[];
  describe(plan: Drawn): string[];
}

const fewerFaults = <Fault>(rounds: readonly (readonly Fault[])[]): (readonly Fault[])[][] => [
  ...shrinkCandidatesForList(rounds),
  ...rounds.flatMap((round, at) =>
    shrinkCandidatesForList(round, 1).map((less) => rounds.with(at, less)),
  ),
];

const failover = (
  variant: LeaderFailoverScenarioOptions,
): ScenarioPlanner<FailoverScenarioPlan> => ({
  draw: (seed) => drawFailoverScenarioPlan(new Prng(seed).split('plan')),
  run: (seed, plan, options) => leaderFailoverScenario(seed, { ...options, ...variant, plan }),
  smaller: (plan) => [
    ...fewerFaults(plan.rounds).map((rounds) => ({ ...plan, rounds })),
    ...shrinkCandidatesForCount(plan.partitions).map((partitions) => ({ ...plan, partitions })),
    ...shrinkCandidatesForCount(plan.producers).map((producers) => ({ ...plan, producers })),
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
    ...shrinkCandidatesForList(sites.rounds, 1).map((rounds) => ({ rounds })),
    ...shrinkCandidatesForList(sites.losses).map((losses) => ({ losses })),
    ...shrinkCandidatesForList(sites.applications).map((applications) => ({ applications })),
  ].map((less) => ({ ...plan, sites: { ...sites, ...less } }));
}

const swarm: ScenarioPlanner<SwarmPlan> = {
  draw: (seed, profile) => drawSwarmPlan(seed, swarmProfileNamed(profile)),
  run: (seed, swarmPlan, options) => swarmScenario(seed, { ...options, swarmPlan }),
  smaller: (plan) => [
    ...shrinkCandidatesForList(plan.steps).map((steps) => ({ ...plan, steps })),
    ...plansWithFewerNodes(plan),
    ...smallerSites(plan),
    ...shrinkCandidatesForList(plan.workloads).map((workloads) => ({ ...plan, workloads })),
    ...shrinkCandidatesForList(plan.topics).map((topics) => ({ ...plan, topics })),
  ],
  describe: describeSwarmPlan,
};

const PLANNERS: Partial<Record<ScenarioName, ScenarioPlanner<unknown>>> = {
  failover: failover({}),
  hostile: { ...swarm, draw: (seed) => drawSwarmPlan(seed, 'hostile') },
  kafka: failover({ speaksKafka: true }),
  'kafka-proxy': failover({ speaksKafka: true, hasProxies: true }),
  swarm,
};

/** Throws if the scenario has no plan. */
export function scenarioPlannerOf(scenario: ScenarioName): ScenarioPlanner<unknown> {
  const planner = PLANNERS[scenario];
  if (planner !== undefined) return planner;
  const known = Object.keys(PLANNERS).join(', ');
  throw new Error(`the scenario ${scenario} has no plan to shrink or replay; these have: ${known}`);
}
