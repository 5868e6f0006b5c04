/** One partition's trouble must not stop the others, and a send has one deadline. */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { describe, expect, test } from 'vitest';
import type { Relevo } from '@relevo/client';
import type { ModelCluster } from './model-cluster.ts';
import { failure, onOrders as scenario } from './support.ts';

const KIB = 1024;
const SMALL = { batchBytes: KIB, bufferBytes: 64 * KIB };
const ignore = (): void => undefined;
const records = (topic: string, count: number, bytes: number) =>
  Array.from({ length: count }, (_, n) => ({ topic, key: `${n}`, value: `${n}`.padEnd(bytes) }));

/** Creates topics whose leaders refuse every batch. */
function stall(cluster: ModelCluster, partitions: number, ...names: string[]): void {
  const ids = names.map((name) => cluster.createTopic(name, partitions).topicId);
  cluster.faults.refuse = ({ topicId }) =>
    ids.includes(topicId) ? 'NOT_ENOUGH_REPLICAS' : undefined;
}

const problemsOf = (client: Relevo) => client.health().writers.flatMap(({ problems }) => problems);

describe('a healthy topic moves', () => {
  test.each([
    { topics: 1, partitions: 1, count: 300, bytes: 500 },
    { topics: 1, partitions: 40, count: 40, bytes: 20 * KIB },
    { topics: 30, partitions: 1, count: 150, bytes: 500 },
  ])('beside $topics stalled with $partitions partitions', ({ topics, partitions, count, bytes }) =>
    scenario(async (cluster, world) => {
      const names = Array.from({ length: topics }, (_, n) => `stalled-${n}`);
      stall(cluster, partitions, ...names);
      const producer = (await cluster.connect()).producer(SMALL);
      for (const name of names) {
        producer.send(records(name, count, bytes)).catch(ignore);
        await world.sleep(20);
      }
      expect(producer.bufferedBytes).toBeLessThan(SMALL.bufferBytes + topics * (bytes + 200));
      await world.within('a record is written', 50, producer.send(records('orders', 1, bytes)));
    })(),
  );

  test(
    'with its full batches, its streams and its flushes, beside another default producer',
    scenario(async (cluster, world) => {
      stall(cluster, 1, 'audit');
      const client = await cluster.connect();
      const audit = client.producer();
      audit.send(records('audit', 70, 500 * KIB)).catch(ignore);
      await world.sleep(100);
      const producer = client.producer();
      const before = cluster.partition('orders', 0).batches.length;
      const piped = pipeline(Readable.from(records('orders', 3000, KIB)), producer.stream());
      await world.within('the stream ends', 200, piped);
      await world.within('it flushes', 1, Promise.all([producer.drained(), producer.flush()]));
      expect(cluster.partition('orders', 0).batches.length - before).toBeLessThan(80);
      await world.sleep(6000);
      expect(problemsOf(client)).toMatchObject([
        { cause: 'unavailable', topic: 'audit', message: expect.stringContaining('NOT_ENOUGH') },
        { cause: 'buffer-full', topic: 'audit', partition: 0 },
      ]);
    }),
  );

  test(
    'for enqueue too, which keeps its own copy of a record that must wait',
    scenario(async (cluster, world) => {
      stall(cluster, 1, 'audit');
      const producer = (await cluster.connect()).producer({ ...SMALL, onDelivery: ignore });
      producer.send(records('audit', 400, 500)).catch(ignore);
      const value = Buffer.alloc(200);
      const load = async (): Promise<void> => {
        for (let n = 0; n < 500; n++) {
          const hasRoom = producer.enqueue({ topic: 'orders', value: value.fill(`${n} `) });
          value.fill('?');
          if (!hasRoom) await producer.drained({ topic: 'orders' });
        }
      };
      await world.within('all is enqueued', 1000, load());
      await world.sleep(100);
      const written = cluster.values('orders', 0).map((text) => parseInt(text, 10));
      expect(written).toEqual(Array.from({ length: 500 }, (_, n) => n));
    }),
  );
});

test(
  'librdkafka#2677: a slow broker does not stop the partitions of the others',
  scenario(async (cluster, world) => {
    const producer = (await cluster.connect('client', ['broker-2:9093'])).producer(SMALL);
    await producer.send(records('orders', 9, 10));
    cluster.brokers[0]?.pause();
    const to = (partition: number) =>
      producer.send(records('orders', 300, 500).map((record) => ({ ...record, partition })));
    to(0).catch(ignore);
    await world.within('the others are written', 1000, Promise.all([to(1), to(2)]));
  }, 3),
);

test(
  'pulsar#18510: records without a key leave out a partition that refuses them',
  scenario(async (cluster, world) => {
    cluster.faults.refuse = ({ partition }) => (partition < 2 ? 'NOT_ENOUGH_REPLICAS' : undefined);
    const producer = (await cluster.connect()).producer();
    for (const partition of [0, 1]) producer.send({ topic: 'orders', partition }).catch(ignore);
    for (let n = 0; n < 20; n++) {
      await world.sleep(150);
      await world.within('it is written', 50, producer.send({ topic: 'orders', value: 'v' }));
    }
  }, 3),
);

test(
  'pulsar#16837: the buffer does not leak, also if a batch is settled as it is sent',
  scenario(async (cluster, world) => {
    const producer = (await cluster.connect()).producer({ ...SMALL, acks: 'none' });
    await world.within('all is sent', 1000, producer.send(records('orders', 2000, 200)));
    expect(producer.bufferedBytes).toBe(0);
  }),
);

test(
  'deleting a topic fails its records that wait for room',
  scenario(async (cluster, world) => {
    stall(cluster, 2, 'audit');
    const producer = (await cluster.connect()).producer(SMALL);
    const sends = records('audit', 300, 500).map((record) => failure(producer.send(record)));
    await world.sleep(100);
    cluster.deleteTopic('audit');
    for (const error of await world.within('all fail', 100, Promise.all(sends)))
      expect(error.message).toContain('was deleted');
    expect(producer.bufferedBytes).toBe(0);
  }),
);

describe('deliveryTimeoutMs counts from the call', () => {
  const options = { ...SMALL, deliveryTimeoutMs: 10_000 };

  test.each([
    ['for room in the buffer', 200, 0],
    ['in a batch that began earlier', 1, 0],
    ['for the topic', 1, 30_000],
    ['for the topic, and then for the leader', 1, 9_000],
  ])('of a record that waits %s', (_, earlier, outageMs) =>
    scenario(async (cluster, world) => {
      const client = await cluster.connect();
      const setCut = (isCut: boolean): void => {
        for (const { id } of cluster.brokers)
          world.network.setBlocked('client', `broker-${id}`, isCut);
      };
      if (outageMs > 0) {
        for (const { id } of cluster.brokers)
          world.network.setBlocked(`broker-${id}`, 'client', true);
        setCut(true);
        void world.sleep(outageMs).then(() => {
          setCut(false);
          for (const { id } of cluster.brokers)
            world.network.setBlocked(`broker-${id}`, 'client', false);
        });
      }
      cluster.move(cluster.createTopic('audit', 1).partitions[0] ?? expect.fail(), -1);
      const producer = client.producer(options);
      producer.send(records('audit', earlier, 500)).catch(ignore);
      await world.sleep(2_000);
      const startMs = world.nowMs;
      const error = await failure(producer.send({ topic: 'audit', value: 'v' }));
      expect(Math.round((world.nowMs - startMs) / 100)).toBe(100);
      expect(error).toMatchObject({ code: 'DELIVERY_TIMED_OUT', outcomeUnknown: false });
      expect(error.message).toContain('within 10000 ms');
    })(),
  );
});
