/** Producers that are made for one send, and never closed. */
import { expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from '../queue/queue-world.ts';
import { failure, onOrders } from '../support.ts';
import { heapBytes, valuesIn, watchedClient } from './watched-client.ts';

const BALLAST = upTo(50_000);
const order = (value: string, partition = 0) => ({ topic: 'orders', partition, value });

test(
  'after 100,000 inline sends, the heap, the streams and the producer ids are as after 1,000',
  queueScenario(async ({ world, cluster }) => {
    const { relevo, streams } = await watchedClient(world, cluster.addresses);
    const heapAfter = async (thousands: number): Promise<number> => {
      for (let round = 0; round < thousands; round++)
        await Promise.all(upTo(1000).map(() => relevo.producer().send({ topic: 'failed' })));
      expect(streams.size).toBe(1);
      expect(await relevo.admin.transactions.producers({ topic: 'failed' })).toHaveLength(1);
      return heapBytes();
    };
    const before = await heapAfter(1);
    // The broker and the compiled code are in the same heap. Even an empty object for each send would be more.
    expect((await heapAfter(99)) - before).toBeLessThan(3_000_000);
    expect((await relevo.producer().send({ topic: 'failed' })).offset).toBe(100_000);
  }),
);

test(
  'other producers and transactions give up their streams, and are collected',
  queueScenario(async ({ world, cluster }) => {
    const { relevo, streams } = await watchedClient(world, cluster.addresses);
    const before = heapBytes();
    const send = (n: number): Promise<unknown> => {
      // Each producer that is still referred to keeps 400 KB alive.
      const deliveries: unknown[] = BALLAST.slice();
      const onDelivery = (delivery: unknown): void => void deliveries.push(delivery);
      const producer = relevo.producer({ onDelivery, acks: n % 3 === 0 ? 'none' : 'all' });
      const record = { topic: 'failed', value: String(n) };
      return n % 3 === 1 ? producer.transaction((tx) => tx.send(record)) : producer.send(record);
    };
    for (const n of upTo(240)) await send(n);
    expect(streams.size).toBeLessThan(110);
    await world.until('no stream is left', () => streams.size === 0, 30_000);
    expect(heapBytes() - before).toBeLessThan(8_000_000);
    expect(await valuesIn(relevo, 'failed')).toHaveLength(240);
  }),
);

test(
  'an idle producer goes on with its id, also in a topic that was made anew',
  queueScenario(async ({ world, cluster }) => {
    const { relevo, streams } = await watchedClient(world, cluster.addresses);
    const producer = relevo.producer({ lingerMs: 1 });
    for (const offset of upTo(2)) {
      expect(await producer.send({ topic: 'failed' })).toMatchObject({ offset });
      await world.until('no stream is left', () => streams.size === 0, 30_000);
    }
    expect(await relevo.admin.transactions.producers({ topic: 'failed' })).toHaveLength(1);
    await relevo.admin.deleteTopic('failed');
    await relevo.admin.createTopic({ topic: 'failed', partitions: 2 });
    expect(await producer.send([{ topic: 'failed', partition: 1 }])).toMatchObject([{ offset: 0 }]);
    await world.until('no stream is left', () => streams.size === 0, 30_000);
    await relevo.close();
    expect(await failure(producer.send({ topic: 'failed' }))).toMatchObject({ code: 'CLOSED' });
  }),
);

test(
  'a producer flushes and closes only its own records',
  onOrders(async (cluster, world) => {
    cluster.move(cluster.partition('orders', 1), -1);
    await world.sleep(cluster.lagMs * 2);
    const relevo = await cluster.connect();
    const [stuck, free, hasty] = [relevo.producer(), relevo.producer(), relevo.producer()];
    const kept = stuck.send(order('kept', 1));
    const unknown = failure(stuck.send({ topic: 'misspelt' }));
    const waiting = failure(hasty.send(order('withdrawn')));
    void hasty.close({ timeoutMs: 0 });
    void free.send(order('free'));
    await world.within('the flush', 500, free.flush());
    expect(cluster.values('orders', 0)).toEqual(['free']);
    expect(await waiting).toMatchObject({ code: 'CLOSED', outcomeUnknown: false });
    expect([free.bufferedBytes, stuck.bufferedBytes > 0]).toEqual([0, true]);

    const alone = failure(free.send(order('alone')));
    const mixed = failure(free.send(order('mixed', 1)));
    await free.close({ timeoutMs: 0 });
    expect(await alone).toMatchObject({ code: 'CLOSED', outcomeUnknown: false });
    expect(await mixed).toMatchObject({ code: 'CLOSED', outcomeUnknown: true });
    expect(free.bufferedBytes).toBe(0);
    cluster.move(cluster.partition('orders', 1), 1);
    expect(await kept).toMatchObject({ offset: 0 });
    expect(await unknown).toMatchObject({ code: 'UNKNOWN_TOPIC_OR_PARTITION' });
    await stuck.send(order('later'));
    expect(cluster.values('orders', 0)).toEqual(['free', 'later']);
  }, 2),
);

test.each([
  ['INVALID_RECORD', { key: null }],
  ['INVALID_TIMESTAMP', { timestamp: 4e12 }],
])('a record that is refused with %s does not fail those of other producers', (code, fault) =>
  queueScenario(async ({ client }) => {
    const topic = 'table';
    await client.admin.createTopic({
      topic,
      partitions: 1,
      config: { 'cleanup.policy': 'compact' },
    });
    const areGood = upTo(60).map((n) => n % 2 === 0 && (n < 20 || n > 40));
    const outcomes = areGood.map((isGood) =>
      client
        .producer()
        .send({ topic, key: 'k', value: 'v', ...(isGood ? {} : fault) })
        .then(
          ({ offset }) => offset,
          (error: { code: string }) => error.code,
        ),
    );
    let offset = 0;
    expect(await Promise.all(outcomes)).toEqual(
      areGood.map((isGood) => (isGood ? offset++ : code)),
    );
  })(),
);
