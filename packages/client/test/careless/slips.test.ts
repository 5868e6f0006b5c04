/** Slips in a record that would delete a key, or spread it over two partitions. */
import { expect, test } from 'vitest';
import { defineTopic, serializers } from '@relevo/client';
import type { ConsumedRecord, Relevo } from '@relevo/client';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { z } from 'zod';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from '../queue/queue-world.ts';

await loadSchemaParsers();

const COMPACT = { 'cleanup.policy': 'compact' };
const order: Record<string, string> = { total: '5' };

async function recordsOf(client: Relevo, topic: string, count: number) {
  const consumer = client.consumer({ topics: [topic], from: 'earliest' });
  const records: ConsumedRecord[] = [];
  for await (const record of consumer) if (records.push(record) === count) break;
  return records;
}

test(
  'a deletion needs null',
  queueScenario(async ({ client }) => {
    const [topic, key] = ['totals', 'anna'];
    await client.admin.createTopic({ topic, partitions: 1, config: COMPACT });
    const producer = client.producer();
    const typed = defineTopic(topic, { value: serializers.string });
    for (const slip of [
      () => producer.send({ topic, key }),
      () => producer.send({ topic, key, value: order['totl'] }),
      () => producer.send({ topic: typed, key, value: order['totl'] }),
      () =>
        producer.send([
          { topic, key, value: 'not sent either' },
          { topic, key },
        ]),
      () => producer.transaction((tx) => tx.send({ topic, key })),
      () => producer.schedule({ topic, key }, { name: 'tick', everyMs: 1_000 }),
    ])
      await expect(slip()).rejects.toThrow('value: null');
    const forgetful = { serialize: () => undefined as never, deserialize: String };
    await expect(
      client.producer({ value: forgetful }).send({ topic, key, value: 'a' }),
    ).rejects.toThrow('undefined');
    await producer.send({ topic, key, value: null });
    expect((await recordsOf(client, topic, 1)).map(({ value }) => value)).toEqual([null]);
  }),
);

test(
  'a job needs no value, until its topic is compacted',
  queueScenario(async ({ client, world }) => {
    const [topic, key] = ['pings', 'anna'];
    await client.admin.createTopic({ topic, partitions: 1 });
    const producer = client.producer();
    await producer.send([{ topic }, { topic, key }, { topic, value: undefined }]);
    // Tables and sinks delete a key in any topic.
    await expect(producer.send({ topic, key, value: order['totl'] })).rejects.toThrow('undefined');
    await client.admin.alterTopicConfig({ topic, set: COMPACT });
    await world.sleep(1_000);
    await expect(producer.send({ topic, key })).rejects.toThrow('is compacted');
  }),
);

test(
  "a forwarded record is refused where its old partition is not its key's",
  queueScenario(async ({ client }) => {
    for (const [topic, partitions] of Object.entries({ three: 3, same: 3, four: 4, typed: 4 }))
      await client.admin.createTopic({ topic, partitions });
    const producer = client.producer();
    await producer.send(upTo(12).map((n) => ({ topic: 'three', key: `k${n}`, value: 'a' })));
    const typed = defineTopic('typed', { key: z.string(), value: serializers.bytes });
    const own = client.producer({ partitioner: () => 3 });
    const refusals: unknown[] = [];
    for (const record of await recordsOf(client, 'three', 12)) {
      const { key, partition } = record;
      expect(await producer.send({ ...record, topic: 'same' })).toMatchObject({ partition });
      for (const forward of [
        { ...record, topic: 'four' },
        { ...record, topic: typed, key: String(key) },
      ]) {
        const right = await producer.send({ ...forward, partition: undefined } as never);
        const outcome = await producer.send([forward] as never).catch(String);
        if (right.partition === partition) expect(outcome).toMatchObject([{ partition }]);
        else refusals.push(outcome);
      }
      await expect(own.send({ ...record, topic: 'four' })).rejects.toThrow(
        'belongs in partition 3',
      );
      expect(await producer.send({ topic: 'four', key, partition })).toMatchObject({ partition });
      expect(await producer.send({ ...record, topic: 'four', key: null })).toMatchObject({
        partition,
      });
    }
    expect(refusals.length).toBeGreaterThan(12);
    for (const refusal of refusals) expect(refusal).toContain('partition: undefined');
  }),
);

test.each([
  ['value: null', ({ key }) => ({ topic: 'totals', key, value: order['totl'] })],
  ['is compacted', ({ key }) => ({ topic: 'totals', key })],
  ['partition: undefined', (record) => ({ ...record, topic: 'totals', key: 'k0' })],
])('a processor does not write such an output: %s', (message, outputOf) =>
  queueScenario(async ({ client }) => {
    await client.admin.createTopic({ topic: 'totals', partitions: 4, config: COMPACT });
    for (const topic of ['in', 'dead']) await client.admin.createTopic({ topic, partitions: 1 });
    await client.producer().send({ topic: 'in', key: 'anna', value: 'a' });
    const processor = client.processor({ group: 'totals', topics: ['in'], from: 'earliest' });
    const running = processor.run({
      retry: { attempts: 1 },
      deadLetterTopic: 'dead',
      handler: (record, { send }) => send(outputOf(record)),
    });
    const [dead, written] = [recordsOf(client, 'dead', 1), recordsOf(client, 'totals', 1)];
    const letters = await Promise.race([dead, written, running]);
    expect(String(letters?.[0]?.headers)).toContain(message);
    await processor.close();
  })(),
);
