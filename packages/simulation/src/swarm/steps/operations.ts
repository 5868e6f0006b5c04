/** What an operator does to a running cluster. Calls may fail, because faults go on meanwhile. */
import { RelevoError } from '@relevo/client';
import { drawReplicatedTopic } from '../draw-plan.ts';
import type { AdminOperation } from '../swarm-plan.ts';
import { withExclusiveResource } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext, SwarmContext } from './step-context.ts';

export const ADMIN_CALL_OPTIONS = { timeoutMs: 3_000 } as const;
/** The operator waits this long for a node to serve, and then goes on. */
const TIMEOUT_MS = 1_000;

export const ADMIN_OPERATION_ACTIONS: Readonly<Record<AdminOperation, SwarmStepAction>> = {
  create: ({ topics, plan, prng }) => topics.create(drawReplicatedTopic(prng, plan)),
  delete: ({ topics }) => topics.change('delete'),
  grow: withExclusiveResource('growth', 'cluster', ({ topics }) => topics.change('grow')),
  alter: ({ topics }) => topics.change('alter'),
  recreate: skipStepOnRelevoError(recreate),
  deleteRecords: skipStepOnRelevoError(async ({ client, topics, prng }) => {
    if (topics.live.length === 0) return 'skipped';
    const topic = prng.pick(topics.live);
    topic.isTrimmed = true;
    topic.retained.bytes = true;
    return void (await client.admin.deleteRecords({
      topic: topic.name,
      before: 'latest',
      ...ADMIN_CALL_OPTIONS,
    }));
  }),
  electLeaders: skipStepOnRelevoError(
    async ({ client }) => void (await client.admin.electLeaders(ADMIN_CALL_OPTIONS)),
  ),
  addBroker: withExclusiveResource('members', 'cluster', addBroker),
  removeBroker: withExclusiveResource('members', 'cluster', removeBroker),
  rollingRestart: withExclusiveResource('members', 'cluster', (context) =>
    restartEachNode(context, () => undefined),
  ),
  rollingUpgrade: withExclusiveResource('members', 'cluster', (context) =>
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
  const producer = client.producer({ deliveryTimeoutMs: ADMIN_CALL_OPTIONS.timeoutMs });
  const createAndWrite = async (value: string): Promise<void> => {
    await client.admin.createTopic({ topic, partitions: 1, ...ADMIN_CALL_OPTIONS });
    const { offset } = await producer.send({ topic, value });
    if (offset !== 0)
      throw new Error(`inherited-records: the ${value} ${topic} starts at offset ${offset}`);
  };
  await createAndWrite('first');
  await client.admin.deleteTopic(topic, ADMIN_CALL_OPTIONS);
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

export function addBroker(context: SwarmStepContext): Promise<void> {
  const { cluster } = context;
  cluster.absent.delete(cluster.spareBroker);
  cluster.boot(cluster.spareBroker);
  return untilNodeServes(context, cluster.spareBroker);
}

/** Stops and unregisters the extra broker. If that is refused, as when it has replicas, the broker is restarted. */
async function removeBroker(context: SwarmStepContext): Promise<'skipped' | void> {
  const { cluster, client, wait } = context;
  const { spareBroker: spare, absent } = cluster;
  await addBroker(context);
  await cluster.keepDown(spare, async () => {
    await cluster.terminate(spare);
    await wait();
    const outcome = await skipStepOnRelevoError(() =>
      client.admin.unregisterBroker(spare, ADMIN_CALL_OPTIONS),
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
