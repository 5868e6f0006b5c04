/** Callers without an SDK read a topic with transactions, in a simulated cluster. */
import { utf8Decode } from '@relevo/base/bytes';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import { FetchService, Isolation, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import type { ConsumedRecord } from '@relevo/rpc/gen/client/fetch';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { SimulatedCluster, simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const SETTINGS = {
  'offsets.topic.num.partitions': '1',
  'default.replication.factor': '1',
  'min.insync.replicas': '1',
};

const textOf = ({ value }: ConsumedRecord): string => utf8Decode(value ?? new Uint8Array(0));

async function write(client: Relevo, value: 'committed' | 'aborted'): Promise<void> {
  const done = client.producer().transaction(async (tx) => {
    await tx.send({ topic: 'orders', value });
    if (value === 'aborted') throw new Error('on purpose');
  });
  await (value === 'aborted' ? expect(done).rejects.toThrow('on purpose') : done);
}

/** "orders" has a committed transaction and an aborted one: four offsets. */
const scenario =
  (run: (world: SimulationWorld, channel: RpcChannel, client: Relevo) => Promise<void>) =>
  (): Promise<void> => {
    const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
    return world.run(async () => {
      const cluster = new SimulatedCluster(world, { brokers: 1, settings: () => SETTINGS });
      cluster.bootAll();
      const client = await bootSimulatedClient(world, 'client', cluster.addresses);
      await client.admin.createTopic({ topic: 'orders', partitions: 1 });
      await write(client, 'committed');
      await write(client, 'aborted');
      await world.sleep(1_000);
      const ports = await new Promise<InjectableIoPorts>((resolve) =>
        world.process('plain').boot(resolve),
      );
      await run(world, ports.transport.dial(simulatedBrokerGrpcAddress(0)), client);
    });
  };

test(
  'Consume hides aborted records by default, and stops after the last marker',
  scenario(async (_, channel) => {
    const consume = (isolation: number): Promise<string[]> =>
      new Promise((resolve, reject) => {
        const read: string[] = [];
        const from = { case: 'earliest', value: true } as const;
        const request = consumeRequest({ topic: 'orders', from, stopAtEnd: true, isolation });
        channel.subscribe(FetchService.consume, request, {
          onMessage: ({ records }) => void read.push(...records.map(textOf)),
          onEnd: (error) => (error === undefined ? resolve(read) : reject(error)),
        });
      });
    const both = [Isolation.ISOLATION_UNSPECIFIED, Isolation.READ_UNCOMMITTED].map(consume);
    expect(await Promise.all(both)).toEqual([['committed'], ['committed', 'aborted']]);
  }),
);

test(
  'a group commits past markers, but only when the records before them are processed',
  scenario(async (world, channel, client) => {
    const committed = async (): Promise<number | undefined> => {
      await world.sleep(5_000);
      return (await client.admin.describeGroup('billing')).partitions[0]?.offset;
    };
    const read: string[] = [];
    const stream = channel.open(GroupAdminService.consume, {
      onMessage: ({ records }) => void read.push(...records.map(textOf)),
      onEnd: () => undefined,
    });
    const subscription = groupSubscription({ topics: ['orders'] });
    const value = groupSubscribe({ group: 'billing', subscription, start: 'earliest' });
    stream.send({ request: { case: 'subscribe', value } });
    await world.until('it reads', () => read.length > 0, 30_000);
    expect(await committed()).toBe(0);
    stream.send({ request: { case: 'processed', value: 1 } });
    expect(await committed()).toBe(4);
    await write(client, 'aborted');
    expect(await committed()).toBe(6);
    expect(read).toEqual(['committed']);
  }),
);
