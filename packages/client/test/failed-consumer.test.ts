/** `for await` does not close a consumer that fails, so a failed one must not keep anything busy. */
import { serializers } from '@relevo/client';
import type { Consumer, Relevo } from '@relevo/client';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';
import { ModelCluster } from './model-cluster.ts';

interface Scene {
  readonly world: SimulationWorld;
  readonly cluster: ModelCluster;
  readonly client: Relevo;
}

function scenario(run: (scene: Scene) => Promise<void>): () => Promise<void> {
  return async () => {
    const world = new SimulationWorld({ seed: 11, limitMs: 600_000 });
    await world.run(async () => {
      const cluster = new ModelCluster(world);
      cluster.createTopic('orders', 2);
      const client = await cluster.connect();
      await run({ world, cluster, client });
      await client.close();
    });
  };
}

const write = (client: Relevo, partition: number, ...values: string[]): Promise<unknown> =>
  client.producer().send(values.map((value) => ({ topic: 'orders', partition, value })));

const numbers = (client: Relevo, topics = ['orders']): Consumer<unknown, number | null> =>
  client.consumer({ topics, from: 'earliest', value: serializers.json<number>() });

async function readAll(consumer: Consumer<unknown, unknown>): Promise<void> {
  for await (const _ of consumer);
}

/** How many fetch requests the brokers get while records are written. */
async function fetches({ world, cluster, client }: Scene): Promise<number> {
  const count = (): number =>
    cluster.brokers.reduce((sum, { fetchRequests }) => sum + fetchRequests.length, 0);
  await world.sleep(100);
  const before = count();
  await write(client, 1, '0');
  await world.sleep(5_000);
  return count() - before;
}

describe('a failed consumer', () => {
  test(
    'fetches nothing until a seek past the problem, and then misses nothing',
    scenario(async (scene) => {
      const { world, cluster, client } = scene;
      await write(client, 0, '1', 'bad', '2');
      const consumer = numbers(client);
      await expect(readAll(consumer)).rejects.toMatchObject({ code: 'SERIALIZATION_FAILED' });
      expect(await fetches(scene)).toBe(0);
      expect(client.metrics().lag).toEqual([]);

      const topic = cluster.topics.get('orders');
      if (topic !== undefined) cluster.addPartitions(topic, 3);
      await world.sleep(100);
      await write(client, 2, '3');
      await consumer.seek({ topic: 'orders', partition: 0, offset: 2 });
      const found: string[] = [];
      for await (const { value } of consumer) if (found.push(String(value)) === 3) break;
      expect(found.toSorted()).toEqual(['0', '2', '3']);
    }),
  );

  test(
    'is closed if its topic was deleted, before or after the failure',
    scenario(async (scene) => {
      const { world, cluster, client } = scene;
      cluster.createTopic('other', 1);
      await world.sleep(100);
      const reading = expect(readAll(numbers(client, ['orders', 'other']))).rejects.toThrow(
        'topic "other" was deleted',
      );
      await world.sleep(100);
      cluster.deleteTopic('other');
      await reading;
      expect(await fetches(scene)).toBe(0);

      await write(client, 0, 'bad');
      const failed = numbers(client);
      await expect(readAll(failed)).rejects.toMatchObject({ code: 'SERIALIZATION_FAILED' });
      cluster.deleteTopic('orders');
      await world.sleep(100);
      await failed.seek({ topic: 'orders', partition: 0, offset: 1 });
      await expect(readAll(failed)).rejects.toThrow('topic "orders" was deleted');
    }),
  );

  test(
    'returns the records before the problem first, also to a read that waits',
    scenario(async ({ world, client }) => {
      const batches = numbers(client).batches();
      const first = batches.next();
      const second = batches.next();
      const failing = expect(second).rejects.toMatchObject({ code: 'SERIALIZATION_FAILED' });
      await world.sleep(100);
      await write(client, 0, '1', '2', 'bad');
      expect((await first).value).toMatchObject([{ value: 1 }, { value: 2 }]);
      await failing;
    }),
  );

  test(
    'cannot continue after its client is closed',
    scenario(async ({ client }) => {
      await write(client, 0, 'bad');
      const consumer = numbers(client);
      await expect(readAll(consumer)).rejects.toMatchObject({ code: 'SERIALIZATION_FAILED' });
      await client.close();
      await expect(
        consumer.seek({ topic: 'orders', partition: 0, offset: 1 }),
      ).rejects.toMatchObject({ code: 'CLOSED' });
      await expect(readAll(consumer)).rejects.toMatchObject({ code: 'SERIALIZATION_FAILED' });
    }),
  );
});
