/** Arrays and streams of records, partitioners and serializers. */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { serializers } from '@relevo/client';
import type { ProducerRecord } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { onOrders } from './support.ts';

const scenario: typeof onOrders = (run, partitions) => onOrders(run, partitions, 10);

const numbered = (count: number): ProducerRecord<string, string>[] =>
  Array.from({ length: count }, (_, index) => ({ topic: 'orders', value: `v${index}` }));

describe('an array of records', () => {
  test(
    'resolves to the receipts, in order',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const receipts = await client.producer().send(numbered(20));
      expect(receipts.map(({ offset }) => offset)).toEqual(numbered(20).map((_, index) => index));
      expect(cluster.produceRequests.length).toBe(1);
      expect(await client.producer().send([])).toEqual([]);
      await client.close();
    }),
  );

  test(
    'is not sent at all if one record is invalid',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer();
      const records = [...numbered(2), { topic: 'orders', value: 'x', partition: -1 }];
      await expect(producer.send(records)).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
        outcomeUnknown: false,
        message: expect.stringMatching(
          /^records\[2\]: partition must be .*, not -1; none of the 3 records was sent$/,
        ) as string,
      });
      await client.close();
      expect(cluster.values('orders', 0)).toEqual([]);
    }),
  );

  test(
    'is not sent at all if the last one cannot get into a batch',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const first = { topic: 'orders', value: 'first' };
      const lost = new Error('no region');
      const failing = (record: { readonly value: unknown }): number => {
        if (record.value === 'x') throw lost;
        return 0;
      };
      const plain = client.producer();
      const picky = client.producer({ partitioner: failing });
      for (const [producer, last, why] of [
        [plain, { topic: 'orders', value: 'x'.repeat(2 << 20) }, { code: 'MESSAGE_TOO_LARGE' }],
        [
          plain,
          { topic: 'orders', value: 'x', partition: 99 },
          { code: 'UNKNOWN_TOPIC_OR_PARTITION' },
        ],
        [picky, { topic: 'orders', value: 'x' }, { code: 'INVALID_ARGUMENT', cause: lost }],
      ] as const) {
        await expect(producer.send([first, last])).rejects.toMatchObject({
          ...why,
          outcomeUnknown: false,
          message: expect.stringMatching(/^records\[1\]: .*; none of the 2 records /) as string,
        });
      }
      // A single record fails in the same way.
      await expect(picky.send({ topic: 'orders', value: 'x' })).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
        cause: lost,
      });
      const withHole: (typeof first)[] = Object.assign([], { 1: first });
      await expect(plain.send(withHole)).rejects.toThrow(
        /^records\[0\]: a record must be an object/,
      );
      await client.close();
      expect(cluster.values('orders', 0)).toEqual([]);
    }),
  );

  test.each([
    ['share a large batch', {}, Infinity, 1],
    ['keep to a given batchBytes', { batchBytes: 64 * 1024 }, Infinity, 4],
    ['keep to the default size without idempotence', { idempotent: false }, Infinity, 4],
    ['keep to it after the leader has refused a larger one', {}, 70_000, 4],
  ])('its records %s', (_, options, leaderBytesMax, requests) =>
    scenario(async (cluster) => {
      cluster.maxMessageBytes = leaderBytesMax;
      const client = await cluster.connect();
      const producer = client.producer(options);
      const values = Array.from({ length: 200 }, (__, at) => String(at).padEnd(1024));
      const send = () => producer.send(values.map((value) => ({ topic: 'orders', value })));
      await send();
      await send();
      const before = cluster.produceRequests.length;
      await send();
      expect(cluster.produceRequests.length - before).toBe(requests);
      expect(cluster.values('orders', 0)).toEqual([...values, ...values, ...values]);
      await client.close();
    })(),
  );

  test(
    'an abort ends the wait for all records, which may still be written',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer();
      const abort = new AbortController();
      const sent = producer.send(numbered(2), { signal: abort.signal });
      abort.abort();
      await expect(sent).rejects.toMatchObject({
        code: 'ABORTED',
        outcomeUnknown: true,
        message: expect.stringMatching(/^2 of 2 records/),
      });
      await client.close();
      expect(cluster.values('orders', 0)).toEqual(['v0', 'v1']);
    }),
  );

  test(
    'rejects after each record has an outcome, and says that others are written',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer();
      const records = [{ topic: 'other', value: 'x' }, ...numbered(2)];
      await expect(producer.send(records)).rejects.toMatchObject({
        code: 'UNKNOWN_TOPIC_OR_PARTITION',
        outcomeUnknown: true,
        message: expect.stringMatching(/^1 of 3 records were not acknowledged: /) as string,
      });
      expect(cluster.values('orders', 0)).toEqual(['v0', 'v1']);
      await client.close();
    }),
  );
});

test(
  'text that has no UTF-8 bytes is refused',
  scenario(async (cluster) => {
    const client = await cluster.connect();
    const producer = client.producer();
    const half = 'a\ud83d';
    for (const record of [
      { value: half },
      { value: '', key: half },
      { value: '', headers: { h: half } },
      { value: '', headers: { [half]: '' } },
    ]) {
      await expect(producer.send({ topic: 'orders', ...record })).rejects.toMatchObject({
        code: 'SERIALIZATION_FAILED',
        message: expect.stringContaining('half of a surrogate pair') as string,
      });
    }
    await producer.send({ topic: 'orders', value: 'a\ud83d\ude00' });
    expect(cluster.values('orders', 0)).toEqual(['a\u{1f600}']);
    await client.close();
  }),
);

describe('a stream of records', () => {
  test(
    'finishes when everything is acknowledged, and keeps the buffer small',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer({ bufferBytes: 65_536 });
      let most = 0;
      const source = function* (): Generator<ProducerRecord<string, string>> {
        for (let index = 0; index < 3_000; index++) {
          most = Math.max(most, producer.bufferedBytes);
          yield { topic: 'orders', value: `${index}-${'x'.repeat(100)}` };
        }
      };
      await pipeline(Readable.from(source()), producer.stream());
      const values = cluster.values('orders', 0).map((value) => parseInt(value, 10));
      expect(values).toEqual(Array.from({ length: 3_000 }, (_, index) => index));
      expect(most).toBeLessThan(70_000);
      // The producer is still open.
      await producer.send({ topic: 'orders', value: 'last' });
      await client.close();
    }),
  );

  test(
    'fails with the first record that fails',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const source = [...numbered(2), { topic: 'orders', val: 'a' }, ...numbered(100)];
      await expect(
        pipeline(Readable.from(source), client.producer().stream()),
      ).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
      await client.close();
    }),
  );

  test(
    'can copy a topic',
    scenario(async (cluster) => {
      cluster.createTopic('copy', 1);
      const client = await cluster.connect();
      const producer = client.producer();
      await producer.send(numbered(10));
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      const copying = pipeline(
        consumer.stream(),
        async function* (records: AsyncIterable<{ value: Buffer | null; offset: number }>) {
          for await (const { value, offset } of records) {
            yield { topic: 'copy', value };
            if (offset === 9) return;
          }
        },
        producer.stream(),
      );
      await copying;
      expect(cluster.values('copy', 0)).toEqual(numbered(10).map(({ value }) => value));
      await client.close();
    }),
  );
});

describe('a partitioner', () => {
  test(
    'chooses the partition, or leaves it to the default',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer({
        serializers: { key: serializers.int32, value: serializers.json<{ region?: number }>() },
        partitioner: ({ value }, partitionCount) =>
          value?.region === undefined ? undefined : value.region % partitionCount,
      });
      const send = async (record: { key?: number; region?: number; partition?: number }) => {
        const { key, region, partition } = record;
        const value = region === undefined ? {} : { region };
        const more = {
          ...(key !== undefined && { key }),
          ...(partition !== undefined && { partition }),
        };
        return (await producer.send({ topic: 'orders', value, ...more })).partition;
      };
      expect(await send({ region: 4 })).toBe(4);
      expect(await send({ region: 11 })).toBe(5);
      expect(await send({ region: 4, partition: 2 })).toBe(2);
      const byKey = client.producer({ key: serializers.int32 });
      const usual = await byKey.send({ topic: 'orders', key: 42, value: '' });
      expect(await send({ key: 42 })).toBe(usual.partition);
      await client.close();
    }, 6),
  );

  test(
    'can return null, so that a tombstone goes where its key says',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const producer = client.producer({
        serializers: { key: serializers.string, value: serializers.json<{ region: number }>() },
        partitioner: ({ value }, partitionCount) => value && value.region % partitionCount,
      });
      const tombstone = { topic: 'orders', key: 'k', value: null };
      const usual = await client.producer().send(tombstone);
      expect((await producer.send(tombstone)).partition).toBe(usual.partition);
      expect((await producer.send([tombstone]))[0]?.partition).toBe(usual.partition);
      await client.close();
    }, 6),
  );

  test(
    'with a wrong result fails the record',
    scenario(async (cluster) => {
      const client = await cluster.connect();
      const wrong = client.producer({ partitioner: () => 6 });
      await expect(wrong.send({ topic: 'orders', value: '' })).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
        message: 'the result of the partitioner must be a whole number from 0 to 5, not 6',
      });
      await client.close();
    }, 6),
  );
});
