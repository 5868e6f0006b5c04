/** What an operator does to a running cluster. Calls may fail, because faults go on meanwhile. */
import { RelevoError } from '@relevo/client';
import { drawReplicatedTopic } from '../draw-plan.ts';
import type { SwarmAdminStepKind } from '../swarm-plan.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext, SwarmContext } from './step-context.ts';

export const SWARM_ADMIN_TIMEOUT_OPTIONS = { timeoutMs: 3_000 } as const;
/** The operator waits this long for a node to serve, and then goes on. */
const TIMEOUT_MS = 1_000;

export const ADMIN_OPERATION_ACTIONS: Readonly<Record<SwarmAdminStepKind, SwarmStepAction>> = {
  create: ({ topics, plan, prng }) => topics.create(drawReplicatedTopic(prng, plan)),
  delete: ({ topics }) => topics.change('delete'),
  grow: skipFaultIfResourceLocked('growth', 'cluster', ({ topics }) => topics.change('grow')),
  alter: ({ topics }) => topics.change('alter'),
  recreate: skipStepOnRelevoError(recreate),
  deleteRecords: skipStepOnRelevoError(async ({ client, topics, prng }) => {
    if (topics.live.length === 0) return 'skipped';
    const topic = prng.pick(topics.live);
    topic.isTrimmed = true;
    topic.retained.bytes = true;
    await client.admin.deleteRecords({
      topic: topic.name,
      before: 'latest',
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
    return;
  }),
  electLeaders: skipStepOnRelevoError(async ({ client }) => {
    await client.admin.electLeaders(SWARM_ADMIN_TIMEOUT_OPTIONS);
  }),
  addBroker: skipFaultIfResourceLocked('members', 'cluster', bootSpareBroker),
  removeBroker: skipFaultIfResourceLocked('members', 'cluster', removeBroker),
  rollingRestart: skipFaultIfResourceLocked('members', 'cluster', (context) =>
    restartEachNode(context, () => undefined),
  ),
  rollingUpgrade: skipFaultIfResourceLocked('members', 'cluster', (context) =>
    restartEachNode(context, (id) => context.cluster.outdated.delete(id)),
  ),
};

export function skipStepOnRelevoError<Context extends SwarmContext>(
  action: (context: Context) => ReturnType<SwarmStepAction>,
): typeof action {
  return (context) =>
    action(context).catch((error: unknown) => {
      if (!(error instanceof RelevoError)) throw error;
      context.world.note('admin', 'scenario', `failed: ${error.code} ${error.message}`);
      return 'skipped';
    });
}

/** A topic must inherit nothing from an earlier one with its name. */
async function recreate({ client, prng }: SwarmStepContext): Promise<void> {
  const topic = `again${prng.uint32()}`;
  const producer = client.producer({ deliveryTimeoutMs: SWARM_ADMIN_TIMEOUT_OPTIONS.timeoutMs });
  const createAndWrite = async (value: string): Promise<void> => {
    await client.admin.createTopic({ topic, partitions: 1, ...SWARM_ADMIN_TIMEOUT_OPTIONS });
    const { offset } = await producer.send({ topic, value });
    if (offset !== 0)
      throw new Error(`inherited-records: the ${value} ${topic} starts at offset ${offset}`);
  };
  await createAndWrite('first');
  await client.admin.deleteTopic(topic, SWARM_ADMIN_TIMEOUT_OPTIONS);
  await createAndWrite('second');
}

export async function untilNodeServes(
  { world, cluster }: SwarmStepContext,
  id: number,
): Promise<void> {
  const endMs = world.nowMs + TIMEOUT_MS;
  await cluster.until(() =>
    cluster.serves(id) || world.nowMs > endMs ? [] : [`node ${id} starts`],
  );
}

export function bootSpareBroker(context: SwarmStepContext): Promise<void> {
  const { cluster } = context;
  cluster.absent.delete(cluster.spareBroker);
  cluster.boot(cluster.spareBroker);
  return untilNodeServes(context, cluster.spareBroker);
}

/** Stops and unregisters the extra broker. If that is refused, as when it has replicas, the broker is restarted. */
async function removeBroker(context: SwarmStepContext): Promise<'skipped' | void> {
  const { cluster, client, wait } = context;
  const { spareBroker: spare, absent } = cluster;
  await bootSpareBroker(context);
  await cluster.keepDown(spare, async () => {
    await cluster.terminate(spare);
    await wait();
    const outcome = await skipStepOnRelevoError(() =>
      client.admin.unregisterBroker(spare, SWARM_ADMIN_TIMEOUT_OPTIONS),
    )(context);
    if (outcome !== 'skipped') absent.add(spare);
  });
  return absent.has(spare) ? undefined : 'skipped';
}

/** Does a rolling restart. `change` is called for each node just before it is restarted. */
export async function restartEachNode(
  context: SwarmStepContext,
  change: (id: number) => unknown,
  ids: readonly number[] = context.cluster.members,
): Promise<void> {
  const { cluster } = context;
  for (const id of ids) {
    change(id);
    await cluster.keepDown(id, () => cluster.terminate(id));
    await untilNodeServes(context, id);
  }
}
