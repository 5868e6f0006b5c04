/** What an operator does to a running cluster. Calls may fail, because faults go on meanwhile. */
import { RelevoError } from '@relevo/client/errors';
import { drawReplicatedTopic } from '../draw-plan.ts';
import type { Operation } from '../swarm-plan.ts';
import { exclusive } from './step-context.ts';
import type { Action, StepContext } from './step-context.ts';

const CALL = { timeoutMs: 3_000 };
/** The operator waits this long for a node to serve, and then goes on. */
const PATIENCE_MS = 1_000;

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
    roll(context, (id) => context.nodes.outdated.delete(id)),
  ),
};

export function mayFail(action: Action): Action {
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

export async function awaitService({ world, nodes }: StepContext, id: number): Promise<void> {
  const endMs = world.nowMs + PATIENCE_MS;
  await nodes.until(() =>
    nodes.observed.serves(id) || world.nowMs > endMs ? [] : [`node ${id} starts`],
  );
}

function addBroker(context: StepContext): Promise<void> {
  const { nodes } = context;
  nodes.observed.absent.delete(nodes.spare);
  nodes.boot(nodes.spare);
  return awaitService(context, nodes.spare);
}

/** The controller refuses if the broker has got replicas meanwhile. Then it is started again. */
async function removeBroker(context: StepContext): Promise<'skipped' | void> {
  const { nodes, client, wait } = context;
  const { spare, observed } = nodes;
  await addBroker(context);
  await nodes.keepDown(spare, async () => {
    await nodes.stop(spare);
    await wait();
    const outcome = await mayFail(() => client.admin.unregisterBroker(spare, CALL))(context);
    if (outcome !== 'skipped') observed.absent.add(spare);
  });
  return observed.absent.has(spare) ? undefined : 'skipped';
}

/** Restarts the nodes one by one. `change` takes effect at the next start of a node. */
export async function roll(
  context: StepContext,
  change: (id: number) => unknown,
  ids: readonly number[] = context.nodes.members,
): Promise<void> {
  const { nodes } = context;
  for (const id of ids) {
    change(id);
    await nodes.keepDown(id, () => nodes.stop(id));
    await awaitService(context, id);
  }
}
