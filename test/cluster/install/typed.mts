/** Defined topics as a user compiles and runs them. Each marked line is a mistake that the compiler must find. */
import { DurationSchema } from '@bufbuild/protobuf/wkt';
import { RelevoError, defineTopic, serializers } from '@relevo/client';
import type { GroupConsumer, Relevo, TopicValue } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { jsonSchema } from '@relevo/client/json-schema';
import { protobuf } from '@relevo/client/protobuf';
import { streams, testDriver } from '@relevo/streams';
import { z } from 'zod';

const orders = defineTopic('typed-orders', { value: z.object({ id: z.string(), cents: z.int() }) });
const totals = defineTopic('typed-totals', {
  key: z.int(),
  value: avro({ type: 'record', name: 'Total', fields: [{ name: 'cents', type: 'long' }] }),
  tombstones: true,
});
const delays = defineTopic('typed-delays', { value: protobuf(DurationSchema) });
const notes = defineTopic('typed-notes', {
  key: serializers.int32,
  value: jsonSchema<string>({ type: 'string' }),
});
const value: TopicValue<typeof orders> = { id: 'a', cents: 5 };

export async function roundTrip(relevo: Relevo): Promise<string> {
  for (const topic of [totals, delays, notes])
    await relevo.admin.createTopic({ topic, ifNotExists: true });
  const producer = relevo.producer();
  await producer.send([
    { topic: totals, key: 1, value: { cents: 2n ** 60n } },
    { topic: delays, value: { seconds: 3n } },
    { topic: notes, value: 'paid' },
  ]);
  const seen = new Set<unknown>();
  for await (const { value: read } of relevo.consumer({
    topics: [totals, delays, notes],
    from: 'earliest',
  })) {
    seen.add(
      read === null || typeof read === 'string'
        ? read
        : 'cents' in read
          ? read.cents
          : read.seconds,
    );
    if (seen.size === 3) break;
  }
  const refusal = await producer
    .send({ topic: totals, key: 1, value: { cents: 2n ** 70n } })
    .catch((error: unknown) => error);
  return [...seen, refusal instanceof RelevoError && refusal.code].map(String).toSorted().join();
}

export async function mistakes(relevo: Relevo): Promise<void> {
  const producer = relevo.producer();
  await producer.send([1, 2].map(() => ({ topic: orders, value })));
  await producer.transaction((tx) => tx.send({ topic: totals, key: 1, value: null }));
  // @ts-expect-error A field has the wrong type.
  await producer.send({ topic: orders, value: { id: 'a', cents: '5' } });
  // @ts-expect-error A field is missing.
  await producer.transaction((tx) => tx.send({ topic: orders, value: { id: 'a' } }));
  // @ts-expect-error A field is unknown.
  producer.enqueue({ topic: orders, value: { ...value, cent: 5 } });
  // @ts-expect-error The topic has no tombstones.
  await producer.send({ topic: orders, value: null });
  // @ts-expect-error The key is missing.
  await producer.send({ topic: totals, value: null });
  // @ts-expect-error The serializer takes numbers.
  await producer.send({ topic: notes, key: 'k', value: '' });
  const order = { topic: orders, value };
  // @ts-expect-error The second value belongs to the first topic.
  await producer.send([order, { topic: notes, value }]);

  for await (const record of relevo.consumer({
    group: 'billing',
    topics: [totals],
    from: 'latest',
  })) {
    record.key.toFixed();
    // @ts-expect-error It may be a tombstone.
    record.value.cents.toString();
  }
  await relevo.queue({ group: 'mail', topics: [orders] }).run({
    // @ts-expect-error A job has no such field.
    handler: (job) => job.value.total,
  });
  await relevo.processor({ group: 'copies', topics: [orders], from: 'earliest' }).run({
    handler: (record, { send }) => {
      send({ ...record, topic: orders });
      send({ topic: 'plain', value: record.value.id });
      // @ts-expect-error The value belongs to another topic.
      send({ topic: notes, value: record.value });
    },
  });
  // @ts-expect-error A job has no such field.
  await relevo.queue({ group: 'mail', topics: [orders] }).run({ handler: (job) => job.value.n });
  await relevo.processor({ group: 'copies', topics: [orders], from: 'earliest' }).run({
    handler: (record, { send }) => {
      send({ topic: orders, value: record.value });
      // @ts-expect-error The value belongs to another topic.
      send({ topic: notes, value: record.value });
    },
  });

  const app = streams({ id: 'shop' });
  const stream = app.stream(orders, { timestamp: ({ cents }) => cents });
  stream.to(orders);
  app.table(totals).to(totals, { key: (_, { key }) => Number(key) });
  // @ts-expect-error The topic's keys are numbers.
  app.table(totals).to(totals);
  // @ts-expect-error A field is missing.
  stream.map(({ id }) => ({ id })).to(orders);
  // @ts-expect-error A table can delete rows.
  stream.toTable('last').to(orders);
  await testDriver(app).send(orders, { value });
  // @ts-expect-error The test driver has the types too.
  await testDriver(app).send(orders, { value: 5 });

  // Without definitions, everything keeps its types.
  const plain: Parameters<typeof producer.send>[0] = [{ topic: 'plain' }];
  plain.map((record) => producer.enqueue({ topic: record.topic.trim() }));
  await relevo
    .processor({ group: 'plain', topics: ['plain'], from: 'earliest', value: serializers.int32 })
    .run({
      handler: (record, { send }) =>
        send({ topic: 'copies', value: record.value?.toFixed() ?? null }),
    });
  app
    .stream<{ at: number }, 'k'>('plain', { timestamp: ({ at }) => at })
    .to('copies', { key: { serialize: (key) => key } });
}

/** With several topics, `record.topic` tells the type of the key and the value. */
export async function narrowing(relevo: Relevo): Promise<void> {
  const topics = [orders, notes];
  const shared = { group: 'audit', topics, from: 'earliest' as const };
  for await (const record of relevo.consumer({ topics: [orders, notes] })) {
    if (record.topic === 'typed-orders') record.value.cents.toFixed();
    else record.key?.toFixed();
    // @ts-expect-error It may be a note.
    record.value.cents.toFixed();
  }
  for await (const records of relevo.consumer(shared).batches())
    records.map(({ topic, value: read }) => (topic === orders.name ? read.id : read.trim()));
  for await (const job of relevo.queue(shared))
    if (job.topic === notes.name) await job.accept(job.value.trim());
  await relevo.consumer(shared).run({
    handler: (record) => (record.topic === orders.name ? record.value.id : record.value.trim()),
  });
  await relevo.consumer(shared).run({
    batchHandler: (records) => records.map((each) => each.topic === orders.name && each.value.id),
  });
  await relevo.queue(shared).run({ handler: (job) => job.topic === orders.name && job.value.id });
  await relevo.processor(shared).run({
    handler: (record, { send }) => {
      if (record.topic === orders.name) send({ topic: orders, value: record.value });
    },
  });

  // Programs that name the wider types still compile.
  const wide: GroupConsumer<string | number | null, typeof value | string> =
    relevo.consumer(shared);
  await wide.close();
  for await (const { topic } of relevo.consumer({ topics: [orders] })) if (topic === 'old') break;
}

export async function results(relevo: Relevo): Promise<number | undefined> {
  const result = serializers.json<{ pages: number }>();
  const queue = relevo.queue({ group: 'printer', topics: [orders] });
  await queue.run({
    result,
    handler: async (job) => ({ pages: job.value.cents }),
    onCompleted: (job, stored) => [job.value.id, stored?.pages.toFixed()],
    // @ts-expect-error A job that cannot be deserialized has no value.
    onFailed: (job) => job.value.id,
  });
  // @ts-expect-error The result has the wrong type.
  await queue.run({ result, handler: async () => ({ pages: 'two' }) });
  const both = relevo.queue({ group: 'printer', topics: [orders, notes] });
  await both.run({
    result,
    handler: (job) => ({ pages: job.topic === 'typed-orders' ? job.value.cents : 1 }),
    onCompleted: (_, stored) => stored?.pages.toFixed(),
  });
  // @ts-expect-error So has this one.
  await both.run({ result, handler: () => 'two' });
  const receipt = { topic: 'typed-orders', partition: 0, offset: 0 };
  (await relevo.admin.queues.job('printer', receipt)).result?.readInt8();
  return (await relevo.admin.queues.waitForJob('printer', receipt, { result })).result?.pages;
}
