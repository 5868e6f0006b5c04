/** A member of a group for a caller without an SDK. The test decides when the leaders answer where their logs start. */
import type { MessageStream, Ports } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import type { GroupConsumedRecords } from '@relevo/rpc/gen/client/groups';
import { GroupConsumer } from '@relevo/server/services/relay/group-consumer';
import { CLUSTER } from '@relevo/server/services/access';
import type { ConsumeRequest } from '@relevo/server/services/relay/records';
import { SimulatedCluster, addressOf, hostOf } from '@relevo/simulation/simulated-cluster';
import { connectClient } from '@relevo/simulation/workload';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const GATEWAY = 'gateway';
const GROUP = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
const STREAM: MessageStream<GroupConsumedRecords> = {
  send: () => true,
  queuedBytes: () => 0,
  end: () => undefined,
  cancel: () => undefined,
  pause: () => undefined,
  resume: () => undefined,
};

class Caller {
  /** Look-ups that the leaders have not answered yet. */
  readonly lookUps: ((offset: number) => void)[] = [];
  /** Where it has begun to read partitions. */
  readonly starts: number[] = [];

  join(ports: Ports): void {
    const deps = {
      ...ports,
      currentTopics: () => undefined,
      coordinator: () => Promise.resolve(addressOf(0)),
      offsets: { find: () => new Promise<number>((resolve) => this.lookUps.push(resolve)) },
      relay: {
        consume: (_: unknown, { from }: ConsumeRequest) => {
          this.starts.push(typeof from === 'object' && 'offset' in from ? from.offset : -1);
          return { drained: () => undefined, stop: () => undefined };
        },
      },
    };
    const subscription = groupSubscription({ topics: ['orders'] });
    const subscribe = groupSubscribe({ group: 'billing', subscription, start: 'latest' });
    new GroupConsumer(deps, subscribe, STREAM, { ...CLUSTER, address: 'caller' }).start();
  }

  answer(offset: number): void {
    for (const resolve of this.lookUps.splice(0)) resolve(offset);
  }
}

/** The caller has joined, and waits until it is known where the four partitions of "orders" start. */
const scenario =
  (run: (world: World, caller: Caller, client: Relevo) => Promise<void>) => (): Promise<void> => {
    const world = new World({ seed: 7, limitMs: 300_000 });
    return world.run(async () => {
      const settings = {
        'offsets.topic.num.partitions': '1',
        'default.replication.factor': '1',
        'min.insync.replicas': '1',
      };
      const cluster = new SimulatedCluster(world, { brokers: 1, settings: () => settings });
      cluster.bootAll();
      const client = await connectClient(world, 'client', cluster.addresses);
      await client.admin.createTopic({ topic: 'orders', partitions: 4 });
      // The first group of a cluster creates the topic for the state of groups.
      const first = client.consumer({ ...GROUP, group: 'first' });
      await first.start();
      await first.close();
      const caller = new Caller();
      world.process(GATEWAY).boot((ports) => caller.join(ports));
      await world.until('it has partitions', () => caller.lookUps.length === 4, 10_000);
      await run(world, caller, client);
    });
  };

async function committed({ admin }: Relevo): Promise<(number | undefined)[]> {
  const { partitions } = await admin.describeGroup('billing');
  return partitions.toSorted((a, b) => a.partition - b.partition).map(({ offset }) => offset);
}

test(
  'a late answer where a log starts does not undo what the next owner of the partition has committed',
  scenario(async (world, caller, client) => {
    const producer = client.producer();
    const values = Array.from({ length: 40 }, (_, index) => index);
    await producer.send(
      values.map((value) => ({ topic: 'orders', partition: value % 4, value: String(value) })),
    );
    const other = client.consumer(GROUP);
    let count = 0;
    const running = other.run({ handler: () => void count++ });
    await world.until('the other member has read its part', () => count === 20, 10_000);
    await other.commit();
    const theirs = other.assignment().map(({ partition }) => partition);
    caller.answer(3);
    await world.until('the caller reads its part', () => caller.starts.length > 1, 10_000);
    const expected = [0, 1, 2, 3].map((partition) => (theirs.includes(partition) ? 10 : 3));
    expect(await committed(client)).toEqual(expected);
    await other.close();
    await running;
  }),
);

test(
  'nothing is read before the offset is committed where the group starts',
  scenario(async (world, caller, client) => {
    const setBlocked = (isBlocked: boolean): void => {
      world.network.setBlocked(GATEWAY, hostOf(0), isBlocked);
      world.network.setBlocked(hostOf(0), GATEWAY, isBlocked);
    };
    setBlocked(true);
    caller.answer(7);
    await world.sleep(500);
    expect(caller.starts).toEqual([]);
    setBlocked(false);
    await world.until('it reads', () => caller.starts.length >= 4, 30_000);
    expect(caller.starts.slice(0, 4)).toEqual([7, 7, 7, 7]);
    expect(await committed(client)).toEqual([7, 7, 7, 7]);
  }),
);

test(
  '"latest" skips the old records of a topic, but none of a topic that is created later',
  scenario(async (world, _, client) => {
    const producer = client.producer({ lingerMs: 0 });
    await producer.send({ topic: 'orders', value: 'old' });
    const ports = await new Promise<Ports>((resolve) => world.process('plain').boot(resolve));
    const read: string[] = [];
    const stream = ports.transport.dial(addressOf(0)).open(GroupAdminService.consume, {
      onMessage: ({ topic, records }) =>
        read.push(...records.map(({ offset }) => `${topic} ${offset}`)),
      onEnd: (error) => world.fail(error),
    });
    const subscription = groupSubscription({ topics: ['orders', 'refunds'] });
    const value = groupSubscribe({
      group: 'audit',
      subscription,
      start: 'latest',
      maxUnprocessed: 9,
    });
    stream.send({ request: { case: 'subscribe', value } });
    await world.sleep(2_000);
    await client.admin.createTopic({ topic: 'refunds', partitions: 1 });
    await producer.send({ topic: 'refunds', value: 'first' });
    await world.until('a record arrives', () => read.length > 0, 20_000);
    expect(read).toEqual(['refunds 0']);
  }),
);
