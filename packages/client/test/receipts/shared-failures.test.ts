/** Default producers share an id and a buffer, but not their failures. Against real nodes in the simulator. */
import { defined } from '@relevo/base/assert';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Receipt, Relevo } from '@relevo/client';
import type { ProducerState } from '@relevo/log/producers/producer-state';
import type { PartitionManager } from '@relevo/replicas/partition-manager';
import { ProduceService, sendRequest } from '@relevo/rpc/gen/client/produce';
import { SimulatedCluster, simulatedBrokerGrpcAddress } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { failure } from '../support.ts';

const topic = 'orders';
const ignore = (): void => undefined;

interface Scene {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly client: Relevo;
}

/** Node 0 is the only controller, and broker 1 leads "orders", with broker 2 as its follower. */
const scenario =
  (run: (scene: Scene) => Promise<void>, seed = 1) =>
  async (): Promise<void> => {
    const world = new SimulationWorld({ seed, limitMs: 900_000 });
    await world.run(async () => {
      const settings = () => ({ 'transaction.state.log.num.partitions': '1' });
      const cluster = new SimulatedCluster(world, { voters: [0], settings });
      await cluster.start();
      const client = await bootSimulatedClient(world, 'client', [simulatedBrokerGrpcAddress(1)]);
      const config = { 'min.insync.replicas': '1' };
      await client.admin.createTopic({ topic, assignment: [[1, 2]], config });
      await client.producer().send({ topic, value: 'first' });
      await run({ world, cluster, client });
    });
  };

const problemsOf = (client: Relevo) => client.health().writers.flatMap(({ problems }) => problems);

async function valuesOf(client: Relevo): Promise<string[]> {
  const [end] = await client.admin.listOffsets({ topic });
  const partitions = [{ topic, partition: 0, until: defined(end, 'the end').offset }];
  const values: string[] = [];
  for await (const { value } of client.consumer({ partitions, from: 'earliest' }))
    values.push(String(value));
  return values;
}

test(
  '35 MB for a topic below min.insync.replicas do not delay a healthy topic',
  scenario(async ({ world, cluster, client }) => {
    const config = { 'min.insync.replicas': '2' };
    await client.admin.createTopic({ topic: 'audit', assignment: [[1, 2]], config });
    await cluster.process(2).kill({ unsynced: 'keep' });
    await world.sleep(10_000);
    const value = new Uint8Array(10_000);
    const pending = Array.from({ length: 3_500 }, () => ({ topic: 'audit', value }));
    client.producer().send(pending).catch(ignore);
    await world.sleep(100);
    await world.within('it is written', 100, client.producer().send({ topic, value }));
  }),
);

describe('without a controller', () => {
  test(
    'a record with an id holds up only its key, and health says so',
    scenario(async ({ world, cluster, client }) => {
      await cluster.process(0).kill({ unsynced: 'keep' });
      const send = (key: string | null, value: string, id?: string): Promise<Receipt> =>
        client.producer().send({ topic, key, value, id });
      const held = [send('a', 'a1', 'id'), send('a', 'a2')];
      await world.sleep(6_000);
      await world.within('others are written', 100, Promise.all([send('b', 'b'), send(null, '-')]));
      expect(problemsOf(client)).toMatchObject([{ cause: 'unavailable', topic, partition: 0 }]);
      expect(problemsOf(client)[0]?.message).toMatch(/controller/);
      await cluster.start([0]);
      await Promise.all(held);
      expect(await valuesOf(client)).toEqual(['first', 'b', '-', 'a1', 'a2']);
    }),
  );

  test(
    'a record that waits for its key, or for a producer id, keeps its deadline and says why',
    scenario(async ({ world, cluster, client }) => {
      const producer = client.producer({ deliveryTimeoutMs: 10_000 });
      await producer.send({ topic });
      await cluster.process(0).kill({ unsynced: 'keep' });
      producer.send({ topic, key: 'a', id: 1 }).catch(ignore);
      await world.sleep(2_000);
      await cluster.process(1).kill({ unsynced: 'keep' });
      const timed = async (sent: Promise<unknown>): Promise<string> => {
        const startMs = world.nowMs;
        const { message } = await failure(sent);
        expect(Math.round((world.nowMs - startMs) / 100)).toBe(100);
        return message;
      };
      await cluster.process(2).kill({ unsynced: 'keep' });
      const held = timed(producer.send({ topic, key: 'a' }));
      const unnumbered = timed(client.producer({ deliveryTimeoutMs: 10_000 }).send({ topic }));
      await world.sleep(3_000);
      await Promise.all([held, timed(producer.send({ topic, key: 'b' }))]);
      expect(await unnumbered).toMatch(/has no id yet|getting a producer id/);
    }),
  );

  test(
    'health names a transaction that cannot begin',
    scenario(async ({ world, cluster, client }) => {
      await cluster.process(0).kill({ unsynced: 'keep' });
      const done = client.producer().transaction((tx) => tx.send({ topic }));
      await world.sleep(6_000);
      expect(problemsOf(client)).toMatchObject([
        { cause: 'unavailable', message: expect.stringContaining('a transaction') },
      ]);
      await cluster.start([0]);
      await done;
      expect(problemsOf(client)).toEqual([]);
    }),
  );

  // The model: a record is free if no record of its key has had an id so far. Each key keeps the order of the calls.
  test.each(historySeeds(3, 0))('history %i of records with and without ids', (seed) =>
    scenario(async ({ world, cluster, client }) => {
      const below = (limit: number): number => Math.floor(world.prng.float() * limit);
      const producer = client.producer({ batchBytes: 1024, bufferBytes: 4096 << (seed % 6) });
      await producer.send({ topic, value: 'first' });
      await cluster.process(0).kill({ unsynced: 'keep' });
      const model = Array.from({ length: 12 }, (): string[] => []);
      const keysWithIds = new Set<number>();
      let acknowledged = 0;
      const round = (): Promise<unknown> => {
        const free: Promise<unknown>[] = [];
        for (let left = 60; left > 0; left--) {
          const key = below(model.length);
          const value = `${key} ${model.flat().length}`.padEnd(below(400));
          const id = key < 6 && below(4) === 0 ? value.trim() : undefined;
          if (id !== undefined) keysWithIds.add(key);
          model[key]?.push(value);
          const sent = producer.send({ topic, key: `${key}`, value, id }).then(
            () => acknowledged++,
            (error: unknown) => world.fail(error),
          );
          if (!keysWithIds.has(key)) free.push(sent);
        }
        return Promise.all(free);
      };
      for (let left = 3; left > 0; left--) await world.within('free records move', 1_000, round());
      await cluster.start([0]);
      for (let left = 3; left > 0; left--) await round();
      await producer.flush();
      expect([acknowledged, producer.bufferedBytes]).toEqual([model.flat().length, 0]);
      const values = await valuesOf(client);
      const byKey = model.map((_, key) => values.filter((value) => value.startsWith(`${key} `)));
      expect(byKey).toEqual(model);
    }, seed)(),
  );
});

describe('after a broker has shed producers', () => {
  /** Makes the leader shed all producers. The highest among them had this epoch, and an id that is `idsAhead` higher. */
  function shed({ cluster }: Scene, epoch: number, idsAhead: number): void {
    const parts = defined(cluster.parts(1), 'broker 1');
    const topicId = defined(parts.image().topicsByName.get(topic), 'the topic').id;
    const manager = parts.partitions as PartitionManager;
    const { log } = defined(manager.partition(topicId, 0), 'the partition');
    const producers = log.producers as ProducerState;
    for (const entry of [...producers.evictable()]) {
      producers.evict(entry, true);
      const id = producerId(entry.producerId + idsAhead);
      producers.evict({ ...entry, producerId: id, epoch: producerEpoch(epoch) }, true);
    }
  }

  test.each([
    ['a new id is high enough', 1, 0],
    ['new ids are refused too', 700, 2 ** 40],
  ])('a default producer goes on if %s', (_, epoch, idsAhead) =>
    scenario(async (scene) => {
      const { world, client } = scene;
      shed(scene, epoch, idsAhead);
      const sends = ['a', 'b'].map((value) => client.producer().send({ topic, value }));
      await world.within('both are written', 1_000, Promise.all(sends));
      expect(await valuesOf(client)).toEqual(['first', 'a', 'b']);
    })(),
  );

  test(
    'a record that may be in the log fails and says so, and the next is written',
    scenario(async (scene) => {
      const { world, client } = scene;
      const producer = client.producer({ requestTimeoutMs: 500 });
      await client.admin.createTopic({ topic: 'other', assignment: [[1, 2]] });
      await producer.send({ topic: 'other' });
      world.network.setBlocked('broker-1', 'client', true);
      const lost = failure(producer.send({ topic, value: 'unanswered' }));
      await world.sleep(100);
      shed(scene, 1, 0);
      world.network.breakConnections('client', 'broker-1');
      world.network.setBlocked('broker-1', 'client', false);
      expect(await world.within('it fails', 5_000, lost)).toMatchObject({
        outcomeUnknown: true,
        message: expect.stringContaining('may be in the log'),
      });
      await world.within('the next is written', 1_000, producer.send({ topic, value: 'next' }));
      expect(await valuesOf(client)).toEqual(['first', 'unanswered', 'next']);
    }),
  );

  test(
    'the relay, which writes for HTTP and MQTT clients, goes on',
    scenario(async (scene) => {
      const { world, client } = scene;
      shed(scene, 1, 2 ** 40);
      const ports = await new Promise<InjectableIoPorts>((resolve) =>
        world.process('plain').boot(resolve),
      );
      const records = [{ value: Buffer.from('plain'), headers: [] }];
      const request = sendRequest({ topic, records });
      await ports.transport
        .dial(simulatedBrokerGrpcAddress(1))
        .call(ProduceService.send, request, { deadlineMs: 3_000 });
      expect(await valuesOf(client)).toEqual(['first', 'plain']);
    }),
  );
});
