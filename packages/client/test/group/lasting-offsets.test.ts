/** Offsets outlast `offsets.retention.minutes`, which is one minute here. */
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import { serializers } from '@relevo/client';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { expect, test } from 'vitest';
import { queueScenario, type QueueWorld } from '../queue/queue-world.ts';

const SETTINGS = { 'transaction.state.log.num.partitions': '1' };
const CALLER = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: '',
  clientId: '',
  protocol: 'http',
};
const LONG_MS = 80_000;
const TEXT = { key: serializers.string, value: serializers.string };

const scenario = (run: (scene: QueueWorld) => Promise<void>, brokers: 1 | 3 = 1) =>
  queueScenario(run, brokers, SETTINGS);

/** Reads `count` records as the group, and stops. Returns their offsets. */
async function read({ client, world }: QueueWorld, group: string, count: number, options = {}) {
  const consumer = client.consumer({ group, topics: ['failed'], from: 'latest', ...options });
  const offsets: number[] = [];
  const running = consumer.run({ handler: ({ offset }) => void offsets.push(offset) });
  await world.until(`${group} has read ${count} records`, () => offsets.length === count, 20_000);
  await consumer.close();
  await running;
  return offsets;
}

const committed = async ({ client }: QueueWorld, group: string) =>
  (await client.admin.describeGroup(group)).partitions
    .filter(({ topic }) => topic === 'failed')
    .map(({ offset }) => offset);

const groups = async ({ client }: QueueWorld) =>
  (await client.admin.listGroups()).groups.map(({ group }) => group);

test(
  'a group that was stopped for long goes on where it was, also at another coordinator',
  scenario(async (scene) => {
    await scene.write(5, 'failed');
    await read(scene, 'billing', 5, { from: 'earliest' });
    await scene.write(20, 'failed');
    const { coordinator } = await scene.client.admin.describeGroup('billing');
    await scene.cluster.process(coordinator).kill({ unsynced: 'keep' });
    await scene.world.sleep(LONG_MS);
    expect(await groups(scene)).toEqual(['billing']);
    expect(await read(scene, 'billing', 20)).toEqual(Array.from({ length: 20 }, (_, n) => 5 + n));
  }, 3),
);

test(
  'offsets last after a reset, after a transaction, and in a topic that the group has left',
  scenario(async (scene) => {
    const { client } = scene;
    await scene.write(5, 'failed');
    const to = { offsets: [{ topic: 'failed', partition: 0, offset: 5 }] };
    await client.admin.resetGroupOffsets({ group: 'reset', to, execute: true });

    const options = { topics: ['failed'], from: 'earliest', autoCommit: false, ...TEXT } as const;
    const consumer = client.consumer({ group: 'transaction', ...options });
    for await (const _ of consumer.batches()) {
      await client.producer({ transactionalId: 't' }).transaction(() => undefined, { consumer });
      break;
    }
    await consumer.close();

    await read(scene, 'moved', 5, { from: 'earliest' });
    const moved = client.consumer({ group: 'moved', topics: ['jobs'], from: 'earliest' });
    const running = moved.run({ handler: () => undefined });

    await scene.world.sleep(LONG_MS);
    expect(await groups(scene)).toEqual(['moved', 'reset', 'transaction']);
    for (const group of await groups(scene)) expect(await committed(scene, group)).toEqual([5]);
    await moved.close();
    await running;
  }),
);

test(
  'a temporary group is forgotten, and a lasting one goes with its topic',
  scenario(async (scene) => {
    await scene.write(5, 'failed');
    await read(scene, 'billing', 5, { from: 'earliest' });
    await read(scene, 'cache', 5, { from: 'earliest', temporary: true });
    await scene.world.sleep(LONG_MS);
    expect(await groups(scene)).toEqual(['billing']);
    await scene.client.admin.deleteTopic('failed', { purge: true });
    await scene.world.sleep(20_000);
    expect(await groups(scene)).toEqual([]);
  }),
);

test(
  'groups that a broker runs for callers of HTTP or plain gRPC last, unless they are temporary',
  scenario(async (scene) => {
    const { world, cluster } = scene;
    await scene.write(5, 'failed');
    const { stateless, fetchBudget } = cluster.parts(0);
    const channel = (await world.boot('plain')).transport.dial(cluster.addresses[0]);
    for (const temporary of [undefined, true]) {
      const suffix = temporary ? '-temporary' : '';
      const { taken } = await stateless.groupTakes.take(CALLER, {
        group: `http${suffix}`,
        topic: 'failed',
        start: 'earliest',
        temporary,
        limit: 100,
        leaseMs: 3_000,
        waitMs: 0,
        signal: new AbortController().signal,
        reservation: fetchBudget.responses.reservation(),
      });
      await stateless.groupTakes.commit(CALLER, taken);

      const stream = channel.open(GroupAdminService.consume, {
        onMessage: ({ delivery }) =>
          stream.send({ request: { case: 'processed', value: delivery } }),
        onEnd: () => undefined,
      });
      const subscription = groupSubscription({ topics: ['failed'] });
      const value = groupSubscribe({
        group: `grpc${suffix}`,
        subscription,
        start: 'earliest',
        temporary,
      });
      stream.send({ request: { case: 'subscribe', value } });
      await world.sleep(3_000);
      stream.end();
    }
    expect(await groups(scene)).toHaveLength(4);
    await world.sleep(LONG_MS);
    expect(await groups(scene)).toEqual(['grpc', 'http']);
    for (const group of ['grpc', 'http']) expect(await committed(scene, group)).toEqual([5]);
  }),
);

test(
  'a queue that was stopped for long keeps its place and its jobs',
  scenario(async (scene) => {
    const first = await scene.worker('first');
    scene.work(first);
    await scene.write(4);
    await scene.untilStarted(4);
    await first.queue.close();
    await scene.write(6);
    await scene.world.sleep(LONG_MS);
    expect(await scene.lag()).toBe(6);
    scene.work(await scene.worker('second'));
    await scene.untilStarted(10);
    expect(new Set(scene.started.map(({ job }) => `${job.partition} ${job.offset}`)).size).toBe(10);
  }),
);
