/** What an operator does to a running cluster. Calls may fail, because faults go on meanwhile. */
import { RelevoError } from '@relevo/client';
import { drawReplicatedTopic } from '../draw-plan.ts';
import type { Operation } from '../swarm-plan.ts';
import { exclusive } from './step-context.ts';
import type { Action, StepContext, Swarm } from './step-context.ts';

export const CALL = { timeoutMs: 3_000 } as const;
/** The operator waits this long for a node to serve, and then goes on. */
const TIMEOUT_MS = 1_000;

export const OPERATION_ACTIONS: Readonly<Record<Operation, Action>> = {
  create: ({ topics, plan, prng }) => topics.create(drawReplicatedTopic(prng, plan)),
  delete: ({ topics }) => topics.change('delete'),
  grow: exclusive('growth', 'cluster', ({ topics }) => topics.change('grow')),
  alter: ({ topics }) => topics.change('alter'),
  recreate: mayFail(recreate),
  deleteRecords: mayFail(async ({ client, topics, prng }) => {
    if (topics.live.length === 0) return 'skipped';
    const topic = prng.pick(topics.live);
    topic.isTrimmed = true;
    topic.retained.bytes = true;
    return void (await client.admin.deleteRecords({
      topic: topic.name,
      before: 'latest',
      ...CALL,
    }));
  }),
  electLeaders: mayFail(async ({ client }) => void (await client.admin.electLeaders(CALL))),
  addBroker: exclusive('members', 'cluster', addBroker),
  removeBroker: exclusive('members', 'cluster', removeBroker),
  rollingRestart: exclusive('members', 'cluster', (context) => roll(context, () => undefined)),
  rollingUpgrade: exclusive('members', 'cluster', (context) =>
    roll(context, (id) => context.cluster.outdated.delete(id)),
  ),
};

export function mayFail<Context extends Swarm>(
  action: (context: Context) => ReturnType<Action>,
): typeof action {
  return (context) =>
    action(context).catch((error: unknown) => {
      if (!(error instanceof RelevoError)) throw error;
      context.world.note('admin', 'scenario', `failed: ${error.code} ${error.message}`);
      return 'skipped';
    });
}

/** A topic must inherit nothing from an earlier one with its name. */
async function recreate({ client, prng }: StepContext): Promise<void> {
  const topic = `again${prng.uint32()}`;
  const producer = client.producer({ deliveryTimeoutMs: CALL.timeoutMs });
  const createAndWrite = async (value: string): Promise<void> => {
    await client.admin.createTopic({ topic, partitions: 1, ...CALL });
    const { offset } = await producer.send({ topic, value });
    if (offset !== 0)
      throw new Error(`inherited-records: the ${value} ${topic} starts at offset ${offset}`);
  };
  await createAndWrite('first');
  await client.admin.deleteTopic(topic, CALL);
  await createAndWrite('second');
}

export async function awaitService({ world, cluster }: StepContext, id: number): Promise<void> {
  const endMs = world.nowMs + TIMEOUT_MS;
  await cluster.until(() =>
    cluster.serves(id) || world.nowMs > endMs ? [] : [`node ${id} starts`],
  );
}

export function addBroker(context: StepContext): Promise<void> {
  const { cluster } = context;
  cluster.absent.delete(cluster.spare);
  cluster.boot(cluster.spare);
  return awaitService(context, cluster.spare);
}

/** Stops and unregisters the extra broker. If that is refused, as when it has replicas, the broker is restarted. */
async function removeBroker(context: StepContext): Promise<'skipped' | void> {
  const { cluster, client, wait } = context;
  const { spare, absent } = cluster;
  await addBroker(context);
  await cluster.keepDown(spare, async () => {
    await cluster.terminate(spare);
    await wait();
    const outcome = await mayFail(() => client.admin.unregisterBroker(spare, CALL))(context);
    if (outcome !== 'skipped') absent.add(spare);
  });
  return absent.has(spare) ? undefined : 'skipped';
}

/** Does a rolling restart. `change` is called for each node just before it is restarted. */
export async function roll(
  context: StepContext,
  change: (id: number) => unknown,
  ids: readonly number[] = context.cluster.members,
): Promise<void> {
  const { cluster } = context;
  for (const id of ids) {
    change(id);
    await cluster.keepDown(id, () => cluster.terminate(id));
    await awaitService(context, id);
  }
}
