/** Runs the faults and admin operations of a random test plan. */
import { LIVENESS_TIMEOUT_MS } from '../../cluster/simulated-cluster.ts';
import type { Prng } from '../../world/prng.ts';
import { swarmStepCategory, isDataDamageStep, isDecommissionStep } from '../swarm-plan.ts';
import type { SwarmStep, SwarmStepKind } from '../swarm-plan.ts';
import { SWARM_BALANCER_STEP_ACTIONS, finishAndDisableBalancer } from './balancing.ts';
import { keepUnblockingDecommissions } from './dead-brokers.ts';
import { DISK_FAULT_ACTIONS } from './disk-faults.ts';
import type { FaultTriggerEvents } from './trigger-events.ts';
import { PARTITION_MOVE_ACTIONS, keepRemovingThrottles } from './moves.ts';
import { NETWORK_FAULT_ACTIONS } from './network-faults.ts';
import { ADMIN_OPERATION_ACTIONS } from './operations.ts';
import { PROCESS_FAULT_ACTIONS } from './process-faults.ts';
import { RACK_FAULT_ACTIONS } from './rack-steps.ts';
import type { SwarmStepAction, SwarmContext } from './step-context.ts';
import { OBJECT_STORE_FAULT_ACTIONS } from './store-faults.ts';
import { VOTER_CHANGE_ACTIONS } from './voter-changes.ts';

const ACTIONS: Readonly<Record<SwarmStepKind, SwarmStepAction>> = {
  ...PROCESS_FAULT_ACTIONS,
  ...NETWORK_FAULT_ACTIONS,
  ...DISK_FAULT_ACTIONS,
  ...OBJECT_STORE_FAULT_ACTIONS,
  ...ADMIN_OPERATION_ACTIONS,
  ...VOTER_CHANGE_ACTIONS,
  ...PARTITION_MOVE_ACTIONS,
  ...SWARM_BALANCER_STEP_ACTIONS,
  ...RACK_FAULT_ACTIONS,
};
/** How long the quorum must keep one leader to count as stable: four election timeouts. */
const STABLE_MS = 2_000;

/** Runs the plan's faults and admin operations. Resolves when all are over and the cluster is healthy. */
export async function runSwarmSteps(
  swarm: SwarmContext,
  moments: FaultTriggerEvents,
): Promise<void> {
  const { world, plan, cluster } = swarm;
  const aimed: Promise<void>[] = [];
  const timed = plan.steps.map(async (step) => {
    await world.sleep(step.atMs);
    const running = runSwarmStep(swarm, step, moments);
    if (step.trigger === undefined) await running;
    else aimed.push(running);
  });
  await Promise.all([...timed, world.sleep(plan.durationMs)]);
  // Pending faults may still restart nodes at new IP addresses, so wait one DNS TTL longer for
  // each.
  const timeoutMs = LIVENESS_TIMEOUT_MS + aimed.length * (plan.addresses?.ttlMs ?? 0);
  await outlastCut(swarm, timeoutMs);
  const stopLifting = plan.steps.some(({ kind }) => kind in PARTITION_MOVE_ACTIONS)
    ? keepRemovingThrottles(swarm)
    : undefined;
  const endFaults = (): Promise<unknown> => {
    moments.close();
    return Promise.all(aimed);
  };
  const stopWatching = plan.steps.some(({ kind }) => isDecommissionStep(kind))
    ? keepUnblockingDecommissions(swarm, endFaults)
    : undefined;
  await cluster.untilFullyHealthy(timeoutMs);
  await endFaults();
  await cluster.untilFullyHealthy();
  await Promise.all([stopLifting?.(), stopWatching?.()]);
  await finishAndDisableBalancer(swarm);
}

export async function runSwarmStep(
  swarm: SwarmContext,
  step: SwarmStep,
  moments: FaultTriggerEvents,
): Promise<void> {
  const { world, cluster, plan } = swarm;
  const { kind, trigger, lastsMs } = step;
  const prng = world.prng.split(`step/${step.seed}`);
  const aim = trigger === undefined ? nodeOf(swarm, step, prng) : await moments.next(trigger);
  if (aim === undefined) return;
  if (trigger !== undefined) {
    world.count(`trigger: ${trigger}`);
    if (prng.chance(0.5)) await world.sleep(prng.exponential(3));
  }
  const id = isDataDamageStep(kind) ? cluster.damage.pickNode(aim, plan.damagedMax) : aim;
  const category = swarmStepCategory(kind);
  const target = category === 'admin' ? 'scenario' : cluster.hostOf(id);
  world.note(category, target, trigger === undefined ? kind : `${kind} at ${trigger}`);
  const outcome = await ACTIONS[kind]({ ...swarm, id, prng, wait: () => world.sleep(lastsMs) });
  world.note('undo', target, `${kind} ${outcome === 'skipped' ? 'was not possible' : 'is over'}`);
  if (outcome !== 'skipped') world.count(`${category}: ${kind}`);
}

function nodeOf(
  { plan, cluster: { monitor } }: SwarmContext,
  { node }: SwarmStep,
  prng: Prng,
): number {
  if (typeof node === 'number') return node % plan.nodes;
  const leaders = [...monitor.images.newest.topicsById.values()]
    .flatMap(({ partitions }) => partitions.map(({ leader }) => leader))
    .filter((leader) => leader >= 0);
  return node === 'leader' && leaders.length > 0
    ? prng.pick(leaders)
    : monitor.quorum.latest.leader;
}

/** Waits until the quorum has a stable leader despite the fault `permanentOneWay`, and then ends that fault. */
async function outlastCut(
  { world, cluster, cuts }: SwarmContext,
  timeoutMs: number,
): Promise<void> {
  if (cuts.endPermanent === undefined) return;
  const { damage, monitor } = cluster;
  let since = { term: 0, ms: world.nowMs };
  // Skip the wait if a voter's disk is damaged: together with the cut, that may leave no majority.
  await cluster.until(() => {
    const { term, leader } = monitor.quorum.latest;
    const { voters } = monitor.quorum;
    const following = voters.filter((id) => cluster.node(id)?.quorum()?.controllerId === leader);
    if (term !== since.term || following.length < voters.length / 2)
      since = { term, ms: world.nowMs };
    const isDone = world.nowMs - since.ms >= STABLE_MS || voters.some((id) => damage.has(id));
    return isDone ? [] : [`the quorum has no stable leader during a one-way cut (term ${term})`];
  }, timeoutMs);
  world.note('undo', 'network', 'the permanent cut ends');
  cuts.endPermanent();
}
