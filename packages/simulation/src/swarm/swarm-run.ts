/** Executes one random test plan: starts its cluster and workloads, injects its faults, and runs the final checks. */
import { defined } from '@relevo/base/assert';
import { leftoverReplicaLogs } from '../checkers/move-checker.ts';
import { countIdleReplicaEvents } from '../checkers/quiet-checker.ts';
import { simulate } from '../cluster/run.ts';
import type { SimulationRunOptions, Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { bootSimulatedClient } from '../workloads/workload.ts';
import { ArchiveWorkload } from './archive.ts';
import { EXPECTED_SWARM_COVERAGE_COUNTERS } from './coverage.ts';
import { drawSwarmPlan } from './draw-plan.ts';
import { swarmProfileNamed } from './profiles.ts';
import type { OldReleaseRecording } from './recording-format.ts';
import {
  checkOldReleaseDataReadable,
  cutPowerDuringFirstStart,
  finishOldReleaseReassignments,
  unpackOldReleaseData,
} from './recording.ts';
import { startRecordWorkload, createTopicsWorkload } from './records.ts';
import { runTwoSiteSimulation } from './sites/sites-run.ts';
import { NetworkCuts } from './steps/cuts.ts';
import { FaultTriggerEvents } from './steps/trigger-events.ts';
import { runSwarmSteps } from './steps/run-steps.ts';
import type { SwarmContext } from './steps/step-context.ts';
import { SwarmCluster } from './swarm-cluster.ts';
import { describeClusterLayout } from './swarm-plan.ts';
import type { SwarmPlan } from './swarm-plan.ts';
import { WORKLOAD_STARTERS } from './workloads.ts';

/** A new log lives only in the broker's shared journal at first. It gets its own files within this time. */
const YOUNG_MS = 2_200;

export interface SwarmOptions extends SimulationRunOptions {
  /** Replaces the plan drawn from the seed. */
  readonly swarmPlan?: SwarmPlan | undefined;
  /** Loads the data directories of earlier versions, for the profile `upgrades`. */
  readonly recordings?: (() => readonly OldReleaseRecording[]) | undefined;
}

export const swarmScenario: Scenario<SwarmOptions> = (seed, options = {}) => {
  const plan = options.swarmPlan ?? drawSwarmPlan(seed, swarmProfileNamed(options.profile));
  const recording = recordingOf(plan, options);
  const worldOptions = {
    seed,
    onLog: options.onLog,
    network: { profile: plan.network },
    disk: { latency: plan.diskLatency },
    clockDrift: plan.clockDrift,
    limitMs: plan.durationMs + 5 * LIVENESS_TIMEOUT_MS,
  };
  if (plan.sites !== undefined) return runTwoSiteSimulation(worldOptions, plan, plan.sites);
  return simulate(worldOptions, async (world) => {
    for (const name of EXPECTED_SWARM_COVERAGE_COUNTERS) world.count(name, 0);
    const cluster = new SwarmCluster(world, plan);
    const moments = new FaultTriggerEvents(world, cluster);
    if (recording !== undefined) unpackOldReleaseData(world, recording, cluster);
    cluster.bootAll();
    if (recording === undefined) await cluster.untilFullyHealthy();
    else await cutPowerDuringFirstStart(world, cluster);
    const client = await bootSimulatedClient(world, 'client', cluster.bootstrap);
    const parts = { world, plan, cluster, client };
    const swarm: SwarmContext = {
      ...parts,
      topics: createTopicsWorkload(parts),
      cuts: new NetworkCuts(world),
      clientFaults: [],
      claimed: new Set(),
    };
    if (recording !== undefined) await finishOldReleaseReassignments(swarm);
    await run(swarm, moments);
    if (recording !== undefined) await checkOldReleaseDataReadable(swarm, recording);
    if (plan.isInspected !== true) return;
    await world.within('the client is closed', LIVENESS_TIMEOUT_MS, client.close());
    await cluster.stopAll();
  });
};

function recordingOf(
  { recording }: SwarmPlan,
  { recordings }: SwarmOptions,
): OldReleaseRecording | undefined {
  if (recording === undefined) return undefined;
  const all = recordings?.() ?? [];
  return defined(all[recording % all.length], 'the option `recordings` of this plan');
}

async function run(swarm: SwarmContext, moments: FaultTriggerEvents): Promise<void> {
  const { world, plan, cluster } = swarm;
  world.count(`cluster: ${describeClusterLayout(plan)}`);
  for (const { replicationFactor } of plan.topics)
    world.count(`replication factor: ${replicationFactor}`);
  await cluster.untilFeatures();
  if ('replica.quiet.ms' in plan.settings) void countIdleReplicaEvents(cluster);
  const finishes = [await startRecordWorkload(swarm)];
  for (const name of plan.workloads) {
    world.count(`workload: ${name}`);
    const start = WORKLOAD_STARTERS[name];
    if (start !== undefined) finishes.push(await start(swarm));
  }
  const archive = cluster.archive && new ArchiveWorkload(swarm, cluster.archive);
  if (plan.isSettled === true) await world.sleep(YOUNG_MS);
  world.note('phase', 'scenario', 'the steps begin');
  await runSwarmSteps(swarm, moments);
  // The final checks of MQTT and backups need the new version, so upgrade any remaining old nodes.
  if (plan.workloads.includes('mqtt') || archive !== undefined) await cluster.finishUpgrade();
  await cluster.untilFeatures();
  world.note('phase', 'scenario', 'the cluster is whole; the workloads end');
  const finished = Promise.all(finishes.map((finish) => finish()));
  await (archive?.finish(finished) ?? finished);
  for (const id of cluster.members) {
    const bytes = cluster.process(id).metrics.values.get('relevo_follower_fetch_bytes_total');
    if (bytes) world.count('bytes read at followers', bytes);
  }
  world.count('broker decommissioned: dead', cluster.dead.size);
  const intact = cluster.members.filter((id) => !cluster.damage.corruptedNodes.has(id));
  await cluster.until(() =>
    intact.flatMap((id) => leftoverReplicaLogs(cluster.image, cluster.replica(id))),
  );
}
