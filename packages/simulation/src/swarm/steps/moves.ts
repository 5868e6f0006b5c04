/** An operator moves replicas of any topic, also of the internal ones. Calls may fail, because faults go on meanwhile. */
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import type { MoveTarget } from '@relevo/client';
import type { PartitionImage } from '@relevo/controller/image';
import { targetReplicasOf } from '@relevo/controller/moves/moves';
import { repeatUntilStopped } from '../../workloads/rig.ts';
import { isDataDamageStep, isDecommissionStep } from '../swarm-plan.ts';
import type { PartitionMoveStepKind, SwarmPlan } from '../swarm-plan.ts';
import { SWARM_ADMIN_TIMEOUT_OPTIONS, skipStepOnRelevoError } from './operations.ts';
import { crashAndRestart } from './process-faults.ts';
import type { SwarmStepAction, SwarmStepContext, SwarmContext } from './step-context.ts';

/** The throttles for reassignments in bytes per second; 0 is none. The low ones keep a reassignment from finishing. */
const LIMITS = [0, 200, 200, 20_000];
const FACTOR_MAX = 5;
const LIFT_EVERY_MS = 250;

interface Placed extends MoveTarget {
  readonly state: PartitionImage;
}

export const PARTITION_MOVE_ACTIONS: Readonly<Record<PartitionMoveStepKind, SwarmStepAction>> = {
  move: skipStepOnRelevoError((context) =>
    start(context, drawTargets(context, drawPartitions(context))),
  ),

  redirectMove: skipStepOnRelevoError(async (context) => {
    const partitions = drawPartitions(context);
    await start(context, drawTargets(context, partitions), context.prng.pick(LIMITS));
    await context.wait();
    return start(context, drawTargets(context, partitions));
  }),

  // Starts a reassignment and cancels it. Half of the time, the same one is then started again.
  cancelMove: skipStepOnRelevoError(async (context) => {
    const { world, client, prng } = context;
    const targets = drawTargets(context, drawPartitions(context));
    if ((await start(context, targets, prng.pick(LIMITS))) === 'skipped') return 'skipped';
    await (prng.chance(0.5) ? context.wait() : world.sleep(prng.exponential(5)));
    const partitions = targets.map(({ topic, partition }) => ({ topic, partition }));
    const cancelled = await client.admin.moves.cancel({
      partitions,
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
    world.count('moves cancelled', cancelled.length);
    return prng.chance(0.5) ? start(context, targets) : undefined;
  }),

  // Moves all replicas off a broker, and sometimes back again.
  emptyBroker: async (context) => {
    const { id, prng } = context;
    const before = placed(context).filter(({ replicas }) => replicas.includes(id));
    const away = before.flatMap(({ replicas, ...at }) => {
      const free = brokersOf(context).filter((other) => !replicas.includes(other));
      const heir = free.length > 0 ? [prng.pick(free)] : [];
      const rest = replicas.flatMap((each) => (each === id ? heir : each));
      return rest.length < copiesMinOf(context.plan) ? [] : { ...at, replicas: rest };
    });
    const move = async (): Promise<void> => {
      await skipStepOnRelevoError(() => start(context, away))(context);
      await context.wait();
      if (prng.chance(0.5)) await skipStepOnRelevoError(() => start(context, before))(context);
    };
    await (prng.chance(0.5)
      ? crashAndRestart({ ...context, wait: move }, { unsynced: 'lose' })
      : move());
  },

  changeFactor: skipStepOnRelevoError(async (context) => {
    const [first] = drawPartitions(context);
    if (first === undefined) return 'skipped';
    const change = { topic: first.topic, replicationFactor: drawFactor(context), force: true };
    await context.client.admin.moves.setReplicationFactor({
      ...change,
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
    return;
  }),
};

/** Keeps removing the throttles of reassignments so that they can finish, until the returned function is called. */
export function keepRemovingThrottles(swarm: SwarmContext): () => Promise<void> {
  const { cluster, world } = swarm;
  const limited = (): Placed[] =>
    placed(swarm).filter(
      (one) =>
        (one.state.move?.bytesPerSecond ?? 0) > 0 || cluster.possiblyThrottled.has(nameOf(one)),
    );
  const stop = repeatUntilStopped(async () => {
    await skipStepOnRelevoError(() => start(swarm, limited()))(swarm);
    await world.sleep(LIFT_EVERY_MS);
  });
  return async () => {
    await cluster.until(() => limited().map((one) => `the limit of ${nameOf(one)} is not lifted`));
    await stop();
  };
}

const nameOf = ({ topic, partition }: MoveTarget): string => partitionName(topic, partition);

async function start(
  { client, cluster }: SwarmContext,
  targets: readonly MoveTarget[],
  bytesPerSecond = 0,
): Promise<'skipped' | void> {
  if (targets.length === 0) return 'skipped';
  const partitions = targets.map(({ topic, partition, replicas }) => ({
    topic,
    partition,
    replicas,
  }));
  const names = partitions.map(nameOf);
  const fenced = names.filter((name) => cluster.possiblyThrottled.has(name));
  try {
    await client.admin.moves.start({ partitions, bytesPerSecond, ...SWARM_ADMIN_TIMEOUT_OPTIONS });
  } catch (error) {
    if (
      bytesPerSecond > 0 &&
      error instanceof RelevoError &&
      error.outcomeUnknown &&
      cluster.outdated.size === 0
    )
      for (const name of names) cluster.possiblyThrottled.add(name);
    throw error;
  }
  for (const name of fenced) cluster.possiblyThrottled.delete(name);
}

/** All partitions, with the replicas that they have or are moving to. */
const placed = ({ cluster }: SwarmContext): Placed[] =>
  [...cluster.image.topicsById.values()].flatMap(({ name: topic, partitions }) =>
    partitions.map((state, partition) => ({
      topic,
      partition,
      replicas: targetReplicasOf(state),
      state,
    })),
  );

/** The registered brokers that replicas may move to. Some of them may be down at the moment. */
const brokersOf = ({ cluster }: SwarmContext): number[] =>
  [...cluster.image.brokers.keys()].filter((id) => !cluster.absent.has(id));

function drawPartitions(context: SwarmStepContext): Placed[] {
  const { prng } = context;
  return prng.shuffled(placed(context)).slice(0, prng.pick([1, 3, 12]));
}

function drawTargets(context: SwarmStepContext, partitions: readonly Placed[]): MoveTarget[] {
  const { prng } = context;
  return partitions.map(({ topic, partition, replicas }) => {
    const factor = prng.chance(0.7) ? replicas.length : drawFactor(context);
    return { topic, partition, replicas: prng.shuffled(brokersOf(context)).slice(0, factor) };
  });
}

function drawFactor(context: SwarmStepContext): number {
  const leaving = context.plan.steps.some(({ kind }) => isDecommissionStep(kind)) ? 1 : 0;
  const most = Math.min(
    FACTOR_MAX,
    Math.max(context.plan.brokers, brokersOf(context).length - leaving),
  );
  return context.prng.integer(Math.min(most, copiesMinOf(context.plan)), most);
}

/** The lowest replication factor that a reassignment may set: 2 in runs with disk damage, transactions or queues. */
const copiesMinOf = ({ steps, workloads }: SwarmPlan): number =>
  steps.some(({ kind }) => isDataDamageStep(kind)) ||
  workloads.some((name) => name === 'transactions' || name === 'queues')
    ? 2
    : 1;
