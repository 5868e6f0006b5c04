/** One run of the swarm: starts the cluster and the workloads of a plan, carries out its steps, and checks the end. */
import { defined } from '@relevo/base/assert';
import type { RunFigures, RunOptions } from '../scenarios/failover.ts';
import type { WorkloadFigures } from '../cluster/run.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';
import { EXPECTED_COVERAGE } from './coverage.ts';
import { drawSwarmPlan } from './draw-plan.ts';
import { profileNamed } from './profiles.ts';
import { checkRecording, disturbFirstStart, unpack } from './recording.ts';
import type { Recording } from './recording-format.ts';
import { startRecords, topicsOf } from './records.ts';
import { Cuts } from './steps/cuts.ts';
import { Moments } from './steps/moments.ts';
import { runSteps } from './steps/run-steps.ts';
import type { Swarm } from './steps/step-context.ts';
import { SwarmCluster, WITHIN_MS } from './swarm-cluster.ts';
import { describeLayout } from './swarm-plan.ts';
import type { SwarmPlan } from './swarm-plan.ts';
import { STARTERS } from './workloads.ts';

/** Rejects with a SimulationFailure that says what went wrong. */
export async function swarmRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const plan = options.swarmPlan ?? drawSwarmPlan(seed, profileNamed(options.profile));
  const coverage = new Map(EXPECTED_COVERAGE.map((name) => [name, 0]));
  const count = (what: string): void => void coverage.set(what, (coverage.get(what) ?? 0) + 1);
  const world: World = new World({
    seed,
    network: { profile: plan.network },
    disk: { latency: plan.diskLatency },
    clockDrift: plan.clockDrift,
    limitMs: plan.durationMs + 5 * WITHIN_MS,
    onLog: (line) => {
      options.onLog?.(line);
      nodes.lines.add(line);
      moments.logged(line);
    },
  });
  const nodes = new SwarmCluster(world, plan, count);
  const moments = new Moments(world, nodes.cluster.replicas());
  const recording = recordingOf(plan, options);
  const { results, wholeMs } = await world.run(async () => {
    if (recording !== undefined) unpack(world, recording, nodes);
    for (const id of nodes.members) nodes.boot(id);
    if (recording !== undefined) await disturbFirstStart(world, nodes);
    await nodes.untilWhole();
    const client = await connectClient(world, 'client', nodes.addresses);
    const parts = { world, plan, nodes, client, count };
    const swarm: Swarm = {
      ...parts,
      topics: topicsOf(parts),
      cuts: new Cuts(world),
      clientFaults: [],
      claimed: new Set(),
    };
    const outcome = await run(swarm, moments);
    if (recording !== undefined) await checkRecording(swarm, recording);
    return outcome;
  });
  const sum = (key: 'acknowledged' | 'unknown' | 'failed'): number =>
    results.reduce((all, each) => all + each[key], 0);
  return {
    acknowledged: sum('acknowledged'),
    unknown: sum('unknown'),
    failed: sum('failed'),
    failoverMs: [],
    wholeMs: [wholeMs],
    elections: nodes.monitor.elections,
    events: world.trace.events,
    virtualMs: world.nowMs,
    coverage: Object.fromEntries([
      ...coverage,
      ...results.flatMap((each) => Object.entries(each.coverage ?? {})),
    ]),
    fingerprint: `${world.trace.hash}-${world.prng.recorder.last}`,
  };
}

function recordingOf({ recording }: SwarmPlan, { recordings }: RunOptions): Recording | undefined {
  if (recording === undefined) return undefined;
  const all = recordings?.() ?? [];
  return defined(all[recording % all.length], 'the option `recordings` of this plan');
}

async function run(
  swarm: Swarm,
  moments: Moments,
): Promise<{ results: WorkloadFigures[]; wholeMs: number }> {
  const { world, plan, nodes, count } = swarm;
  count(`cluster: ${describeLayout(plan)}`);
  for (const { replicationFactor } of plan.topics)
    count(`replication factor: ${replicationFactor}`);
  await nodes.untilFeatures();
  const finishes = [await startRecords(swarm)];
  for (const name of plan.workloads) {
    count(`workload: ${name}`);
    const start = STARTERS[name];
    if (start !== undefined) finishes.push(await start(swarm));
  }
  world.note('phase', 'scenario', 'the steps begin');
  const wholeMs = await runSteps(swarm, moments);
  await nodes.untilFeatures();
  world.note('phase', 'scenario', 'the cluster is whole; the workloads end');
  const results = await Promise.all(finishes.map((finish) => finish()));
  return { results: results.filter((result) => result !== undefined), wholeMs };
}
