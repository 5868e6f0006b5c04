import { describe, expect, test } from 'vitest';
import { serializers } from '@relevo/client';
import type { Gap, Relevo } from '@relevo/client';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { COMPRESSION_TYPES } from '@relevo/record/compression';
import { crc32c } from '@relevo/record/crc32c';
import { compressionCodecs } from '@relevo/runtime/compression';
import { compactBatches } from '@relevo/simulation/compaction';
import type { SimulationWorld } from '@relevo/simulation/world';
import type { ModelCluster } from './model-cluster.ts';
import { failure, onOrders, take } from './support.ts';

interface Scene {
  readonly cluster: ModelCluster;
  readonly world: SimulationWorld;
  readonly client: Relevo;
}

/** Runs a scenario on a cluster with the topic "orders". */
const scenario = (run: (scene: Scene) => Promise<void>, partitions = 1) =>
  onOrders(
    async (cluster, world) => run({ cluster, world, client: await cluster.connect() }),
    partitions,
  );

/** Writes batches of `batchOf` records directly to the log. */
function fill(cluster: ModelCluster, count: number, batchOf = 10, partition = 0): void {
  const builder = new BatchBuilder();
  for (let index = 0; index < count; index++) {
    builder.append(`k${index}`, `v${index}`, [['h', Uint8Array.of(index)]], 1000 + index);
    if (builder.count < batchOf && index < count - 1) continue;
    cluster.write('orders', partition, builder.build({}, crc32c));
  }
}

const numbered = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `v${from + index}`);

describe('the start position', () => {
  test(
    'earliest, in the middle of a batch, by time',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 35);
      const starts = [
        ['earliest', 0],
        [{ offset: 17 }, 17],
        [{ timestamp: 1023 }, 23],
      ] as const;
      for (const [from, first] of starts) {
        const consumer = client.consumer({ topics: ['orders'], from });
        expect(await take(consumer, 35 - first)).toEqual(numbered(first, 35));
        expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(35);
        await consumer.close();
      }
    }),
  );

  test(
    'latest: only new records',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 5);
      const consumer = client.consumer({ topics: ['orders'] });
      await consumer.start();
      const next = take(consumer, 2);
      await cluster.world.sleep(50);
      fill(cluster, 2);
      expect(await next).toEqual(['v0', 'v1']);
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(7);
    }),
  );

  test(
    'a time after the last record: only new records',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 5);
      const consumer = client.consumer({ topics: ['orders'], from: { timestamp: 9999 } });
      const next = take(consumer, 1);
      await cluster.world.sleep(50);
      fill(cluster, 1);
      expect(await next).toEqual(['v0']);
    }),
  );

  test(
    'different positions for given partitions',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 5, 10, 0);
      fill(cluster, 5, 10, 1);
      const consumer = client.consumer({
        partitions: [
          { topic: 'orders', partition: 0, from: { offset: 3 } },
          { topic: 'orders', partition: 1, from: { offset: 4 } },
        ],
      });
      expect((await take(consumer, 3)).toSorted()).toEqual(['v3', 'v4', 'v4']);
      expect(consumer.assignment().length).toBe(2);
    }, 3),
  );

  test(
    'an unknown topic, partition or option is rejected',
    scenario(async ({ client }) => {
      const unknown = client.consumer({ topics: ['oders'] });
      expect((await failure(take(unknown, 1))).message).toContain('did you mean "orders"?');
      const outside = client.consumer({ partitions: [{ topic: 'orders', partition: 9 }] });
      expect((await failure(take(outside, 1))).code).toBe('UNKNOWN_TOPIC_OR_PARTITION');
      expect(() => client.consumer({})).toThrow(/either topics or partitions/);
      expect(() => client.consumer({ topics: ['orders'], from: { offset: -1 } })).toThrow(/offset/);
    }),
  );
});

describe('records', () => {
  test(
    'are returned with all their fields',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 1);
      const { string } = serializers;
      const options = { topics: ['orders'], from: 'earliest', key: string, value: string } as const;
      for await (const record of client.consumer(options)) {
        expect(record).toEqual({
          topic: 'orders',
          partition: 0,
          offset: 0,
          timestamp: 1000,
          leaderEpoch: 0,
          key: 'k0',
          value: 'v0',
          headers: [['h', Buffer.of(0)]],
        });
        break;
      }
    }),
  );

  // Compress and decompress in advance: the codecs' threads do not follow the simulated time.
  describe.each(COMPRESSION_TYPES)('compressed with %s', (type) => {
    const builder = new BatchBuilder();
    builder.append('caffè', 'paid', [], 1000);
    builder.append('"caffè"', '{"paid":true}', [], 1000);
    const packing = (async () => {
      const packed = await compressionCodecs.compress(type, builder.records());
      const batch = builder.build({ compressed: { type, records: packed } }, crc32c);
      return { batch, plain: await compressionCodecs.decompress(type, packed, 1 << 20) };
    })();

    test.each(['as the codec gives them', 'in plain bytes'])('are Buffers, %s', async (how) => {
      const { batch, plain } = await packing;
      const given = how === 'in plain bytes' ? Uint8Array.from(plain) : plain;
      const ready = { ...compressionCodecs, decompress: () => Promise.resolve(given) };
      await scenario(async ({ cluster }) => {
        const client = await cluster.connect('reader', undefined, ready);
        cluster.write('orders', 0, batch.slice());
        const topic = { topics: ['orders'], from: 'earliest' } as const;
        const plainly = client.consumer(topic);
        for await (const { key, value, offset } of plainly) {
          expect([key, value].every((data) => Buffer.isBuffer(data))).toBe(true);
          expect(String(value)).toBe(offset === 0 ? 'paid' : '{"paid":true}');
          if (offset === 1) break;
        }
        const { string, json } = serializers;
        for await (const { key, value } of client.consumer({
          ...topic,
          key: string,
          value: string,
        })) {
          expect([key, value]).toEqual(['caffè', 'paid']);
          break;
        }
        const second = { partitions: [{ topic: 'orders', partition: 0, from: { offset: 1 } }] };
        const asJson = client.consumer({ ...second, key: json<string>(), value: json<object>() });
        for await (const { key, value } of asJson) {
          expect([key, value]).toEqual(['caffè', { paid: true }]);
          break;
        }
      })();
    });
  });

  test(
    'can be read by batch and as a stream',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 25);
      const byBatch = client.consumer({ topics: ['orders'], from: 'earliest' });
      const sizes: number[] = [];
      for await (const batch of byBatch.batches()) {
        sizes.push(batch.length);
        if (sizes.length === 3) break;
      }
      expect(sizes).toEqual([10, 10, 5]);
      const values: string[] = [];
      const stream = client.consumer({ topics: ['orders'], from: 'earliest' }).stream();
      for await (const record of stream) {
        values.push(String((record as { value: Buffer }).value));
        if (values.length === 25) break;
      }
      expect(values).toEqual(numbered(0, 25));
    }),
  );

  test(
    'that fail to deserialize stop the consumer until a seek past them',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 3);
      const consumer = client.consumer({
        topics: ['orders'],
        from: 'earliest',
        value: {
          serialize: () => null,
          deserialize: (data: Buffer | null) => {
            if (String(data) === 'v1') throw new Error('no');
            return String(data);
          },
        },
      });
      const iterator = consumer[Symbol.asyncIterator]();
      expect((await iterator.next()).value?.value).toBe('v0');
      for (const _ of [1, 2]) {
        const error = await failure(iterator.next());
        expect(error.code).toBe('SERIALIZATION_FAILED');
        expect(error.message).toContain('orders-0 at offset 1');
      }
      await consumer.seek({ topic: 'orders', partition: 0, offset: 2 });
      expect((await iterator.next()).value?.value).toBe('v2');
    }),
  );

  test(
    'that are corrupt cause an error, not a gap',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 30);
      const [, second] = cluster.partition('orders', 0).batches;
      if (second !== undefined) second[70] = (second[70] ?? 0) ^ 1;
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      expect(await take(consumer, 10)).toEqual(numbered(0, 10));
      for (const _ of [1, 2]) {
        const error = await failure(take(consumer, 1));
        expect(error.code).toBe('CORRUPT_RECORDS');
        expect(error.message).toContain('orders-0 at offset 10');
      }
      expect(told(cluster)).toEqual([10, 10, 10, 10, 10]);
      await consumer.seek({ topic: 'orders', partition: 0, offset: 20 });
      expect(await take(consumer, 10)).toEqual(numbered(20, 30));
    }),
  );

  test(
    'that arrive corrupt are fetched again and reported to the leader',
    scenario(async ({ cluster, world, client }) => {
      fill(cluster, 30);
      const [, second] = cluster.partition('orders', 0).batches;
      const flip = (): void => {
        if (second !== undefined) second[70] = (second[70] ?? 0) ^ 1;
      };
      flip();
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      const all = take(consumer, 30);
      await world.until('the corrupt batch is reported', () => told(cluster).length > 0, 5_000);
      flip();
      expect(await all).toEqual(numbered(0, 30));
      expect(new Set(told(cluster))).toEqual(new Set([10]));
    }),
  );
});

/** The offsets that consumers reported as corrupt. */
const told = (cluster: ModelCluster): number[] =>
  cluster.brokers.flatMap(({ fetchRequests }) =>
    fetchRequests.flatMap(({ partitions }) =>
      partitions.filter(({ damaged }) => damaged).map(({ offset }) => offset),
    ),
  );

describe('control', () => {
  test(
    'seek works in both directions, also with prefetched records',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 100);
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      expect(await take(consumer, 15)).toEqual(numbered(0, 15));
      await consumer.seek({ topic: 'orders', partition: 0, offset: 3 });
      expect(await take(consumer, 4)).toEqual(numbered(3, 7));
      await consumer.seek({ topic: 'orders', partition: 0, offset: 95 });
      expect(await take(consumer, 5)).toEqual(numbered(95, 100));
      expect(consumer.lag({ topic: 'orders', partition: 0 })).toBe(0);
    }),
  );

  test(
    'a paused partition returns nothing and is not fetched',
    scenario(async ({ cluster, world, client }) => {
      fill(cluster, 5, 10, 0);
      fill(cluster, 5, 10, 1);
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      await consumer.start();
      const paused = [{ topic: 'orders', partition: 0 }];
      consumer.pause(paused);
      expect(await take(consumer, 5)).toEqual(numbered(0, 5));
      const pending = take(consumer, 5);
      await world.sleep(2_000);
      expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(0);
      consumer.resume(paused);
      expect(await pending).toEqual(numbered(0, 5));
    }, 2),
  );

  test(
    'offsets for a timestamp',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 5, 10, 0);
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      expect(await consumer.offsetsForTimestamp(1003)).toEqual([
        { topic: 'orders', partition: 0, offset: 3 },
        { topic: 'orders', partition: 1, offset: undefined },
      ]);
    }, 2),
  );

  test(
    'a signal ends the iteration with an error, close without one',
    scenario(async ({ world, client }) => {
      const abort = new AbortController();
      const aborted = client.consumer({ topics: ['orders'], signal: abort.signal });
      const reading = failure(take(aborted, 1));
      await world.sleep(20);
      abort.abort();
      expect((await reading).code).toBe('ABORTED');
      const closed = client.consumer({ topics: ['orders'] });
      const ending = take(closed, 1);
      await world.sleep(20);
      await closed.close();
      expect(await ending).toEqual([]);
    }),
  );
});

describe('the buffer', () => {
  test(
    'limits prefetching, and the next fetch does not wait for the reader',
    scenario(async ({ cluster, world, client }) => {
      const big = new BatchBuilder();
      for (let i = 0; i < 40; i++) {
        big.append(null, 'x'.repeat(60_000), [], 1000);
        cluster.write('orders', 0, big.build({}, crc32c));
      }
      const consumer = client.consumer({
        topics: ['orders'],
        from: 'earliest',
        bufferBytes: 600_000,
        fetchBytes: 130_000,
      });
      await take(consumer, 1);
      await world.sleep(100);
      const fetched = cluster.brokers[0]?.fetchRequests.length ?? 0;
      expect(fetched).toBeGreaterThanOrEqual(5);
      expect(fetched).toBeLessThanOrEqual(7);
      expect((await take(consumer, 39)).length).toBe(39);
    }),
  );

  for (const [options, largest] of [
    [{ bufferBytes: 2 ** 26 }, 2 ** 22],
    [{ bufferBytes: 2 ** 26, fetchBytes: 2 ** 20 }, 2 ** 20],
    [{ bufferBytes: 2 ** 20 }, 2 ** 20],
  ] as const)
    test(
      `a backlog is fetched in pieces of up to ${largest} bytes with ${JSON.stringify(options)}`,
      scenario(async ({ cluster, client }) => {
        const big = new BatchBuilder();
        for (let i = 0; i < 12; i++) {
          big.append(null, 'x'.repeat(300_000), [], 1000);
          cluster.write('orders', 0, big.build({}, crc32c));
        }
        const consumer = client.consumer({ topics: ['orders'], from: 'earliest', ...options });
        expect(await take(consumer, 12)).toHaveLength(12);
        const sizes = cluster.brokers[0].fetchRequests.map(
          ({ partitions }) => partitions[0].maxBytes,
        );
        expect([sizes[0], Math.max(...sizes)]).toEqual([2 ** 20, largest]);
      }),
    );

  test(
    'idle partitions share one request per broker',
    scenario(async ({ cluster, world, client }) => {
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      const reading = take(consumer, 60);
      await world.sleep(100);
      for (let partition = 0; partition < 60; partition++) {
        fill(cluster, 1, 1, partition);
        await world.sleep(7);
      }
      await reading;
      await world.sleep(3_000);
      const [broker] = cluster.brokers;
      const before = broker?.fetchRequests.length ?? 0;
      await world.sleep(2_000);
      const after = broker?.fetchRequests.slice(before) ?? [];
      expect(after.length).toBeLessThanOrEqual(5);
      expect(after.every(({ partitions }) => partitions.length === 20)).toBe(true);
    }, 60),
  );
});

describe('a changing cluster', () => {
  test(
    'a new leader is used at once, even if the old one hangs',
    scenario(async ({ cluster, world }) => {
      const client = await cluster.connect('second', ['broker-2:9093']);
      fill(cluster, 10);
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      await take(consumer, 10);
      cluster.brokers[0]?.pause();
      cluster.move(cluster.partition('orders', 0), 2);
      await world.sleep(10);
      const startMs = world.nowMs;
      const reading = take(consumer, 1);
      fill(cluster, 1);
      await reading;
      expect(world.nowMs - startMs).toBeLessThan(20);
    }),
  );

  test(
    'new partitions are read from their beginning',
    scenario(async ({ cluster, world, client }) => {
      const consumer = client.consumer({ topics: ['orders'] });
      await consumer.start();
      const topic = cluster.topics.get('orders');
      if (topic !== undefined) cluster.addPartitions(topic, 3);
      fill(cluster, 4, 10, 2);
      await world.sleep(50);
      expect(await take(consumer, 4)).toEqual(numbered(0, 4));
    }),
  );

  test(
    'deleting the topic ends the iteration with an error',
    scenario(async ({ cluster, world, client }) => {
      const consumer = client.consumer({ topics: ['orders'] });
      const reading = failure(take(consumer, 1));
      await world.sleep(50);
      cluster.deleteTopic('orders');
      expect((await reading).message).toContain('was deleted');
    }),
  );

  test(
    'records that compaction has removed are passed over, from any start',
    scenario(async ({ cluster, world, client }) => {
      fill(cluster, 60);
      const { batches } = cluster.partition('orders', 0);
      const keeps = (offset: number): boolean => offset % 25 === 3;
      batches.push(...compactBatches(batches.splice(0), keeps));
      // The batches from 10 to 19 and from 30 to 49 are gone.
      expect(batches).toHaveLength(3);
      for (let offset = 0; offset < 60; offset++) {
        const gaps: Gap[] = [];
        const onGap = (gap: Gap): number => gaps.push(gap);
        const consumer = client.consumer({ topics: ['orders'], from: { offset }, onGap });
        const left = [3, 28, 53].filter((each) => each >= offset);
        expect(await take(consumer, left.length)).toEqual(left.map((each) => `v${each}`));
        const next = take(consumer, 1);
        await world.sleep(50);
        expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(60);
        expect(consumer.lag({ topic: 'orders', partition: 0 })).toBe(0);
        await consumer.close();
        expect(await next).toEqual([]);
        expect(gaps).toEqual([]);
      }
    }),
  );

  test(
    'an offset out of range is an error, or a reported gap',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 100);
      const topics = ['orders'];
      const from = { offset: 20 };
      cluster.partition('orders', 0).startOffset = 40;
      const strict = client.consumer({ topics, from });
      const error = await failure(take(strict, 1));
      expect(error.code).toBe('OFFSET_OUT_OF_RANGE');
      expect(error.message).toContain('offset 20 is not in the log, which goes from 40 to 100');
      const gaps: Gap[] = [];
      const onGap = (gap: Gap): number => gaps.push(gap);
      const earliest = client.consumer({ topics, from, onOutOfRange: 'earliest', onGap });
      expect(await take(earliest, 2)).toEqual(['v40', 'v41']);
      const latest = client.consumer({ topics, from, onOutOfRange: 'latest', onGap });
      const next = take(latest, 1);
      await cluster.world.sleep(50);
      fill(cluster, 1);
      expect(await next).toEqual(['v0']);
      expect(gaps).toEqual([
        { topic: 'orders', partition: 0, from: 20, to: 40 },
        { topic: 'orders', partition: 0, from: 20, to: 100 },
      ]);
    }),
  );

  test(
    'a consumer does not go back if the next leader has deleted fewer records',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 100);
      const log = cluster.partition('orders', 0);
      log.startOffset = 40;
      cluster.faults.beforeListOffsets = () => void (log.startOffset = 10);
      const gaps: Gap[] = [];
      const consumer = client.consumer({
        topics: ['orders'],
        from: { offset: 20 },
        onOutOfRange: 'earliest',
        onGap: (gap) => gaps.push(gap),
      });
      expect(await take(consumer, 2)).toEqual(['v20', 'v21']);
      expect(gaps).toEqual([]);
    }),
  );
});

describe('before the first read', () => {
  const [p0, p1] = [0, 1].map((partition) => ({ topic: 'orders', partition }));

  test(
    'a seek starts the consumer',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 30);
      for (const how of [
        { topics: ['orders'] },
        { partitions: [{ topic: 'orders', partition: 0 }] },
      ]) {
        const consumer = client.consumer({ ...how, from: 'earliest' });
        expect(consumer.position({ topic: 'orders', partition: 0 })).toBe(undefined);
        expect(consumer.lag({ topic: 'orders', partition: 0 })).toBe(undefined);
        await consumer.seek({ topic: 'orders', partition: 0, offset: 17 });
        expect(await take(consumer, 3)).toEqual(numbered(17, 20));
        await consumer.close();
      }
      const notAwaited = client.consumer({ topics: ['orders'], from: 'earliest' });
      void notAwaited.seek({ topic: 'orders', partition: 0, offset: 21 });
      expect(await take(notAwaited, 1)).toEqual(['v21']);
    }),
  );

  test(
    'pause and resume take effect at the start',
    scenario(async ({ cluster, client, world }) => {
      fill(cluster, 2, 10, 0);
      fill(cluster, 3, 10, 1);
      const topics = { topics: ['orders'], from: 'earliest' } as const;
      if (p0 === undefined || p1 === undefined) throw new Error('no partitions');
      const one = client.consumer(topics);
      one.pause([p0, p1]);
      one.resume([p1]);
      expect(await take(one, 3)).toEqual(['v0', 'v1', 'v2']);
      const rest = take(one, 2);
      await world.sleep(2_000);
      expect(one.position(p0)).toBe(0);
      one.resume([p0]);
      expect(await rest).toEqual(['v0', 'v1']);

      const other = client.consumer(topics);
      other.pause();
      other.resume([p1]);
      expect((await take(other, 3)).length).toBe(3);
      await world.sleep(2_000);
      expect([other.position(p0), other.position(p1)]).toEqual([0, 3]);
    }, 2),
  );

  test(
    'partitions that are not read are rejected, at once or at the start',
    scenario(async ({ cluster, client }) => {
      fill(cluster, 1);
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      const pause = (topic: string, partition: number): void =>
        consumer.pause([{ topic, partition }]);
      expect(() => pause('others', 0)).toThrow(/does not read others-0/);
      pause('orders', 7);
      expect((await failure(consumer.start())).message).toContain('this partition does not exist');
      expect(await take(consumer, 1)).toEqual(['v0']);
      expect(() => pause('orders', 7)).toThrow(/does not read orders-7/);
    }),
  );
});
