/** A member of a group for a caller without an SDK. The test decides when the leaders answer where their logs start. */
import { NO_BROKER, brokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { FORWARDED_GROUP_CALL } from '@relevo/node/peers/calls/groups';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { AccessControl, INTERNAL_CALLER } from '@relevo/services/core/access';
import type { ConsumeRequest } from '@relevo/services/relay/records';
import {
  SimulatedCluster,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { GroupService } from '#compiled/group-service';
import { BrokerHostedGroupConsumers } from '#compiled/relayed/broker-hosted-group-consumers';
import { expect, test } from 'vitest';

const GATEWAY = 'gateway';
const GROUP = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
const COORDINATOR = brokerId(0);

class Caller {
  /** Look-ups that the leaders have not answered yet. */
  readonly lookUps: ((offset: number) => void)[] = [];
  /** Where it has begun to read partitions. */
  readonly starts: number[] = [];

  join(ports: InjectableIoPorts): void {
    const brokers = new Map([
      [COORDINATOR, { peerAddress: simulatedBrokerGrpcAddress(0), fenced: false }],
    ]);
    const image = () => ({ ...EMPTY_IMAGE, brokers });
    const brokerCalls = new InterBrokerCalls(NO_BROKER, { ...ports, image });
    const groups = {
      locate: () => Promise.resolve({ brokerId: COORDINATOR }),
      call: (kind: string, request: unknown) =>
        brokerCalls.sender(FORWARDED_GROUP_CALL)(COORDINATOR, { kind, request }, 5_000),
    };
    const deps = {
      ...ports,
      brokerCalls,
      image,
      access: new AccessControl(),
      freshness: { isCurrent: false },
      groupService: new GroupService({ access: new AccessControl(), groups }),
      offsets: { find: () => new Promise<number>((resolve) => this.lookUps.push(resolve)) },
      relay: {
        consume: (_: unknown, { from }: ConsumeRequest) => {
          this.starts.push(typeof from === 'object' && 'offset' in from ? from.offset : -1);
          return { drained: () => undefined, stop: () => undefined };
        },
      },
    };
    const request = { group: 'billing', topics: ['orders'], start: 'latest' };
    new BrokerHostedGroupConsumers(deps).consume(INTERNAL_CALLER, request, {
      deliver: () => true,
      end: () => undefined,
    });
  }

  answer(offset: number): void {
    for (const resolve of this.lookUps.splice(0)) resolve(offset);
  }
}

/** The caller has joined, and waits until it is known where the four partitions of "orders" start. */
const scenario =
  (run: (world: SimulationWorld, caller: Caller, client: Relevo) => Promise<void>) =>
  (): Promise<void> => {
    const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
    return world.run(async () => {
      const settings = {
        'offsets.topic.num.partitions': '1',
        'default.replication.factor': '1',
        'min.insync.replicas': '1',
      };
      const cluster = new SimulatedCluster(world, { brokers: 1, settings: () => settings });
      cluster.bootAll();
      const client = await bootSimulatedClient(world, 'client', cluster.addresses);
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
    const running = other.run({
      handler: () => {
        count++;
      },
    });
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
      world.network.setBlocked(GATEWAY, simulatedBrokerHost(0), isBlocked);
      world.network.setBlocked(simulatedBrokerHost(0), GATEWAY, isBlocked);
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
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('plain').boot(resolve),
    );
    const read: string[] = [];
    const stream = ports.transport
      .dial(simulatedBrokerGrpcAddress(0))
      .open(GroupAdminService.consume, {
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

test(
  'a caller that misses pings stays a member for the session timeout, and no longer',
  scenario(async (world, _, client) => {
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('plain').boot(resolve),
    );
    const events = { onMessage: () => undefined, onEnd: () => undefined };
    const stream = ports.transport
      .dial(simulatedBrokerGrpcAddress(0))
      .open(GroupAdminService.consume, events);
    const subscription = groupSubscription({ topics: ['orders'] });
    const value = groupSubscribe({ group: 'audit', subscription, maxUnprocessed: 9 });
    stream.send({ request: { case: 'subscribe', value } });
    await world.sleep(2_000);
    world.process('plain').pause();
    await world.sleep(40_000);
    expect((await client.admin.describeGroup('audit')).members).toHaveLength(1);
    await world.sleep(10_000);
    expect((await client.admin.describeGroup('audit')).members).toEqual([]);
  }),
);

test('the relaying broker authorizes, and its death is noticed at once', () => {
  const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
  const asked = new Set<number>();
  const cluster = new SimulatedCluster(world, {
    settings: () => ({ 'offsets.topic.num.partitions': '1' }),
    startOptions: (id) => ({
      authorizer: {
        allows: (_, action, __, name) => {
          if (name === 'billing') asked.add(id);
          return action !== 'read' || name !== 'secrets';
        },
      },
    }),
  });
  return world.run(async () => {
    cluster.bootAll();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    for (const topic of ['orders', 'secrets'])
      await client.admin.createTopic({ topic, partitions: 2 });
    const producer = client.producer({ lingerMs: 0 });
    const send = () => producer.send([0, 1].map((partition) => ({ topic: 'orders', partition })));
    const ports = await new Promise<InjectableIoPorts>((resolve) =>
      world.process('plain').boot(resolve),
    );
    const consume = (id: number, group: string, topicPattern: string): string[] => {
      const read: string[] = [];
      const stream = ports.transport
        .dial(simulatedBrokerGrpcAddress(id))
        .open(GroupAdminService.consume, {
          onMessage: ({ delivery, records }) => {
            read.push(...records.map(({ partition, offset }) => `${partition}@${offset}`));
            stream.send({ request: { case: 'processed', value: delivery } });
          },
          onEnd: (error) => read.push(`${error?.code}`),
        });
      const subscription = groupSubscription({ topicPattern });
      const value = groupSubscribe({ group, subscription, start: 'earliest' });
      stream.send({ request: { case: 'subscribe', value } });
      return read;
    };
    const refused = consume(0, 'audit', 'sec.*');
    await world.until('it is refused', () => refused.length > 0, 20_000);
    expect(refused).toEqual(['TOPIC_AUTHORIZATION_FAILED']);

    const { coordinator } = await client.admin.describeGroup('audit');
    const relay = (coordinator + 1) % 3;
    await send();
    const far = consume(relay, 'billing', 'orders');
    await world.until('it reads both partitions', () => far.length === 2, 20_000);
    expect([asked.has(relay), asked.has(coordinator)]).toEqual([true, false]);
    const near = consume(coordinator, 'billing', 'orders');
    await world.sleep(5_000);
    await send();
    await world.until('each reads one', () => far.length === 3 && near.length === 1, 5_000);
    await world.sleep(500);
    await cluster.process(relay).kill({ unsynced: 'keep' });
    const sent = send();
    await world.until('the other reads all', () => near.length === 3, 6_000);
    await sent;
    expect(near.slice(1).toSorted()).toEqual(['0@2', '1@2']);
  });
});
