/** Records that cannot be deserialized, headers as strings, and loops over a closed consumer. */
import { RelevoError, serializers, stringHeaders } from '@relevo/client';
import type { Consumer, InvalidRecord, InvalidRecordPolicy, Relevo } from '@relevo/client';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';
import { ModelCluster } from './model-cluster.ts';

interface Order {
  readonly id: number;
}

interface Scene {
  readonly world: SimulationWorld;
  readonly cluster: ModelCluster;
  readonly client: Relevo;
}

const GOOD = ['{"id":1}', '{"id":2}', '{"id":3}'] as const;

/** `orders` has a record that is no JSON after each good one. */
function scenario(run: (scene: Scene) => Promise<void>): () => Promise<void> {
  return async () => {
    const world = new SimulationWorld({ seed: 9, limitMs: 600_000 });
    await world.run(async () => {
      const cluster = new ModelCluster(world);
      cluster.createTopic('orders', 1);
      const client = await cluster.connect();
      const producer = client.producer();
      const records = GOOD.flatMap((value, index) => [
        { topic: 'orders', value },
        { topic: 'orders', key: `k${index}`, value: `bad ${index}`, headers: { source: 'web' } },
      ]);
      await producer.send(records);
      await run({ world, cluster, client });
      await client.close();
    });
  };
}

const orders = (
  client: Relevo,
  onInvalidRecord?: InvalidRecordPolicy,
): Consumer<unknown, Order | null> =>
  client.consumer({
    topics: ['orders'],
    from: 'earliest',
    serializers: { value: serializers.json<Order>() },
    ...(onInvalidRecord !== undefined && { onInvalidRecord }),
  });

async function ids(consumer: Consumer<unknown, Order | null>, count: number): Promise<number[]> {
  const found: number[] = [];
  for await (const { value } of consumer) if (found.push(value?.id ?? -1) === count) break;
  return found;
}

describe('a record that cannot be deserialized', () => {
  test(
    'is an error by default',
    scenario(async ({ client }) => {
      await expect(ids(orders(client), 3)).rejects.toMatchObject({
        code: 'SERIALIZATION_FAILED',
        message: expect.stringMatching(
          /^orders-0 at offset 1: .*invalid JSON.*; seek to 2 to skip it, or set onInvalidRecord$/,
        ) as string,
      });
    }),
  );

  test(
    'can be skipped by a function that gets it',
    scenario(async ({ client }) => {
      const skipped: InvalidRecord[] = [];
      expect(
        await ids(
          orders(client, (record) => skipped.push(record)),
          3,
        ),
      ).toEqual([1, 2, 3]);
      expect(skipped.map(({ offset, value }) => [offset, String(value)])).toEqual([
        [1, 'bad 0'],
        [3, 'bad 1'],
      ]);
      expect(skipped[0]).toMatchObject({ topic: 'orders', partition: 0 });
      expect(skipped[0]?.error).toMatchObject({ code: 'SERIALIZATION_FAILED' });
      const batches = orders(client, () => undefined).batches();
      const { value: batch } = await batches.next();
      expect(batch).toMatchObject(GOOD.map((text) => ({ value: JSON.parse(text) as Order })));
    }),
  );

  test(
    'is not skipped if the function throws',
    scenario(async ({ client }) => {
      const refuse = (): void => {
        throw new RelevoError('INVALID_ARGUMENT', 'stop here');
      };
      const consumer = orders(client, refuse);
      await expect(ids(consumer, 3)).rejects.toThrow('stop here');
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(1);
    }),
  );

  test(
    'is skipped when an async function has finished, not before',
    scenario(async ({ world, client }) => {
      const stored: string[] = [];
      const store = async ({ value }: InvalidRecord): Promise<void> => {
        await world.sleep(50);
        stored.push(String(value));
      };
      for await (const { value } of orders(client, store)) {
        expect(stored).toEqual(['bad 0', 'bad 1'].slice(0, (value?.id ?? 0) - 1));
        if (value?.id === 3) break;
      }
    }),
  );

  test.each(['throws', 'rejects'] as const)(
    'is not skipped if the function %s, and it is called once',
    (how) =>
      scenario(async ({ client }) => {
        const lost = new Error('the disk is full');
        let calls = 0;
        const consumer = orders(client, () => {
          calls++;
          if (how === 'throws') throw lost;
          return Promise.reject(lost);
        });
        const batches = consumer.batches();
        expect((await batches.next()).value).toMatchObject([{ value: { id: 1 } }]);
        for (const _ of [1, 2]) {
          await expect(batches.next()).rejects.toMatchObject({
            code: 'SERIALIZATION_FAILED',
            message: expect.stringMatching(
              /^orders-0 at offset 1: .*: the disk is full$/,
            ) as string,
            cause: lost,
          });
        }
        expect(calls).toBe(1);
        expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(1);
      })(),
  );

  test(
    'goes to the dead-letter topic before the next record is returned',
    scenario(async ({ world, cluster, client }) => {
      cluster.createTopic('dead', 1);
      const consumer = orders(client, { deadLetterTopic: 'dead' });
      const iterator = consumer[Symbol.asyncIterator]();
      expect((await iterator.next()).value?.value).toEqual({ id: 1 });
      // The leader does not answer, so the consumer must not go on.
      cluster.faults.refuse = () => 'NOT_ENOUGH_REPLICAS';
      const next = iterator.next();
      await world.sleep(200_000);
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(1);
      cluster.faults = {};
      expect((await next).value?.value).toEqual({ id: 2 });
      expect((await iterator.next()).value?.value).toEqual({ id: 3 });
      const last = iterator.next();
      await world.sleep(1_000);
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(6);
      await consumer.close();
      expect(await last).toEqual({ done: true, value: undefined });

      expect(cluster.values('dead', 0)).toEqual(['bad 0', 'bad 1', 'bad 2']);
      for await (const record of client.consumer({ topics: ['dead'], from: 'earliest' })) {
        expect(String(record.key)).toBe('k0');
        expect(stringHeaders(record)).toMatchObject({
          source: 'web',
          'dead-letter.topic': 'orders',
          'dead-letter.partition': '0',
          'dead-letter.offset': '1',
          'dead-letter.error': expect.stringContaining('invalid JSON') as string,
        });
        break;
      }
    }),
  );

  test(
    'stops the consumer if there is no dead-letter topic, until a seek',
    scenario(async ({ client }) => {
      const consumer = orders(client, { deadLetterTopic: 'daed' });
      const batches = consumer.batches();
      expect((await batches.next()).value).toMatchObject([{ value: { id: 1 } }]);
      await expect(batches.next()).rejects.toMatchObject({
        code: 'UNKNOWN_TOPIC_OR_PARTITION',
        message: expect.stringMatching(
          /^orders-0: could not write the record at offset 1 to the dead-letter topic: .*"daed"/,
        ) as string,
      });
      await expect(batches.next()).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC_OR_PARTITION' });
      await consumer.seek({ topic: 'orders', partition: 0, offset: 2 });
      expect((await batches.next()).value).toMatchObject([{ value: { id: 2 } }]);
    }),
  );

  test(
    'can be left by a seek while it is written',
    scenario(async ({ world, cluster, client }) => {
      cluster.createTopic('dead', 1);
      const consumer = orders(client, { deadLetterTopic: 'dead' });
      const iterator = consumer[Symbol.asyncIterator]();
      await iterator.next();
      cluster.faults.refuse = () => 'NOT_ENOUGH_REPLICAS';
      const next = iterator.next();
      await world.sleep(100);
      await consumer.seek({ topic: 'orders', partition: 0, offset: 4 });
      expect((await next).value?.value).toEqual({ id: 3 });
      cluster.faults = {};
      await world.sleep(2_000);
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(5);
    }),
  );
});

test(
  'a loop after the one that was left fails with CLOSED',
  scenario(async ({ client }) => {
    const consumer = orders(client, () => undefined);
    expect(await ids(consumer, 1)).toEqual([1]);
    const closed = { code: 'CLOSED', message: expect.stringContaining('new consumer') as string };
    await expect(ids(consumer, 1)).rejects.toMatchObject(closed);
    await expect(consumer.batches().next()).rejects.toMatchObject(closed);
    // A loop that runs when the consumer is closed just ends.
    const running = orders(client, () => undefined);
    const rest = ids(running, 99);
    await running.start();
    await running.close();
    expect((await rest).length).toBeLessThanOrEqual(3);
  }),
);

test('headers as strings: the last of a name counts, and they can be sent again', async () => {
  const text = (value: string): Uint8Array => new TextEncoder().encode(value);
  const headers = stringHeaders({
    headers: [
      ['a', text('1')],
      ['a', text('caffè')],
      ['none', null],
      ['__proto__', text('x')],
    ],
  });
  expect(Object.entries(headers)).toEqual([
    ['a', 'caffè'],
    ['none', null],
    ['__proto__', 'x'],
  ]);
  await scenario(async ({ client }) => {
    await client.producer().send({ topic: 'orders', value: '', headers });
    const partitions = [{ topic: 'orders', partition: 0, from: { offset: 6 } }];
    for await (const record of client.consumer({ partitions })) {
      expect(stringHeaders(record)).toEqual(headers);
      break;
    }
  })();
});
