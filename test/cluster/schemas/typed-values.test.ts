/** Values and keys of defined topics at each entrance of a real broker. */
import { Relevo, defineTopic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { protobuf } from '@relevo/client/protobuf';
import { schemaEncoderFor } from '@relevo/schema/json-records';
import { streams } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { afterAll, expect, test } from 'vitest';
import { z } from 'zod';
import { LONG_TIMEOUTS } from '../../lib/cluster.ts';
import {
  LIBRARIES,
  clock,
  generatedDefinition,
  reordered,
} from '../../lib/generated-definitions.ts';
import { httpClient } from '../../lib/http.ts';

const cluster = await startCluster({
  brokers: 1,
  settings: {
    ...LONG_TIMEOUTS,
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.num.partitions': 1,
  },
});
const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
const api = httpClient(cluster.httpUrls.map((url) => new URL(url).host));
const { admin } = relevo;
const producer = relevo.producer();
afterAll(async () => {
  await relevo.close();
  await cluster.stop();
});

async function read(topic, count: number) {
  const records: { key: unknown; value: unknown; partition: number }[] = [];
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' }))
    if (records.push(record) === count) break;
  return records;
}
const keysOf = async (topic: string, count: number) =>
  (await read(topic, count)).map(({ key }) => Buffer.from(key as Buffer).toString('latin1'));

test.each(LIBRARIES.flatMap((library) => [1, 2, 5].map((seed) => [library, seed] as const)))(
  'a value of %s (seed %i) survives a stream, a processor, HTTP, a queue and its dead letter',
  async (library, seed) => {
    const { schema, values, outputOf } = generatedDefinition(library, seed);
    const id = `${library}${seed}`;
    const topic = (name: string) =>
      defineTopic(`${id}-${name}`, { key: schema, value: schema, takes: 'input' });
    const plain = (name: string) => defineTopic(`${id}-${name}`, { value: schema });
    const [sent, streamed] = [topic('a'), plain('b')];
    // A bare number that a handler sends could be in either unit.
    const processed = defineTopic(`${id}-c`, { value: schema, takes: 'output' });
    const [posted, dead] = [plain('d'), plain('e')];
    for (const each of [sent, streamed, processed, posted, dead])
      await admin.createTopic({ topic: each, partitions: 1 });
    const all = [...values, ...values.map(reordered)];
    const expected = all.map(outputOf);
    const check = async (from) => {
      clock.ms += 1001;
      expect(
        (await read(from, all.length)).map(({ value }) => value),
        from.name,
      ).toEqual(expected);
    };
    await producer.send(all.map((value) => ({ topic: sent, key: value, value })));
    await check(sent);
    expect((await read(sent, all.length)).map(({ key }) => key)).toEqual(expected);
    const keys = await keysOf(sent.name, all.length);
    expect(keys.slice(values.length)).toEqual(keys.slice(0, values.length));

    const app = streams({ id, state: 'memory', commitInterval: 10 });
    app
      .stream(sent, { repartition: true })
      .filter(() => true)
      .to(streamed);
    const processor = relevo.processor({
      group: `${id}-processor`,
      topics: [streamed],
      from: 'earliest',
    });
    const queue = relevo.queue({
      group: `${id}-queue`,
      topics: [posted],
      deadLetterTopic: dead.name,
      retry: { attempts: 1 },
    });
    const jobs: unknown[] = [];
    const running = Promise.all([
      app.run(relevo),
      processor.run({ handler: ({ value }, { send }) => send({ topic: processed, value }) }),
      queue.run({
        handler: ({ value, offset }) => {
          jobs[offset] = value;
          throw new Error('it fails');
        },
      }),
    ]);
    await Promise.race([check(processed), running]);
    const page = await api.ok(`GET /v1/topics/${processed.name}/records?decode&from=earliest`);
    const records = page.records.map(({ value }, at) => ({ key: String(at), value }));
    await api.ok(`POST /v1/topics/${posted.name}/records?encode`, { records });
    await check(posted);
    const letters = (await read(dead, all.length)).sort((a, b) => Number(a.key) - Number(b.key));
    expect([jobs, letters.map(({ value }) => value)]).toEqual([expected, expected]);
    await Promise.all([app.close(), processor.close(), queue.close(), running]);
  },
);

const KEY = { tenant: 'a', id: 1, tags: { x: 1, y: 2 } };
const Key = z.object({ tenant: z.string(), id: z.int(), tags: z.record(z.string(), z.int()) });
const fields = Object.entries({
  tenant: 'string',
  id: 'int',
  tags: { type: 'map', values: 'int' },
});
const proto =
  'syntax = "proto3"; message K { string tenant = 1; int32 id = 2; map<string, int32> tags = 3; }';

test.each([
  ['json', Key],
  [
    'avro',
    avro(
      JSON.stringify({
        type: 'record',
        name: 'K',
        fields: fields.map(([name, type]) => ({ name, type })),
      }),
    ),
  ],
  ['protobuf', protobuf({ text: proto, references: [] })],
])('equal keys have equal bytes from every writer: %s', async (name, key) => {
  const topic = defineTopic(name, { key: key as typeof Key, value: z.int(), tombstones: true });
  for (const each of [name, `${name}-in`]) await admin.createTopic({ topic: each, partitions: 3 });
  const other = reordered(KEY) as typeof KEY;
  const text = JSON.stringify(other, null, 1).replace('"id": 1', '"id": 1.0');
  await producer.send([
    { topic, key: other, value: 1 },
    { topic, key: KEY, value: null },
  ]);
  await producer.transaction((tx) => void tx.send({ topic, key: other, value: null }));
  await api.ok(`POST /v1/topics/${name}/records?encode`, { records: [{ key: text, value: 1 }] });
  // The command line and connectors encode in this way.
  const encode = await schemaEncoderFor((query) => admin.schemas.get(query), name, 'key', '');
  await producer.send([
    { topic: name, key: encode(text), value: null },
    { topic: `${name}-in`, value: '1' },
  ]);
  const app = streams({ id: name, state: 'memory', commitInterval: 10 });
  app.stream<number>(`${name}-in`).to(topic, { key: () => other });
  const running = app.run(relevo);
  const keys = await keysOf(name, 6);
  await Promise.all([app.close(), running]);
  expect(new Set(keys).size).toBe(1);
  expect(new Set((await read(name, 6)).map(({ partition }) => partition)).size).toBe(1);
  if (name === 'json') expect(keys[0]?.slice(5)).toBe(JSON.stringify(KEY));
});

test.each(['registered', 'deleted', 'header'])(
  'the keys of an existing topic stay as they are sent: %s',
  async (name) => {
    const topic = defineTopic(name, {
      key: Key,
      value: z.int(),
      schemaIdIn: name === 'header' ? name : 'payload',
    });
    await admin.createTopic({ topic: name, partitions: 1 });
    const subject = `${name}-key`;
    const text = topic.key.schema?.definition.text ?? '';
    if (name !== 'header') await admin.schemas.register({ subject, type: 'JSON', text });
    if (name === 'deleted') await admin.schemas.delete({ subject });
    const key = reordered(KEY) as typeof KEY;
    await producer.send({ topic, key, value: 1 });
    await api.ok(`POST /v1/topics/${name}/records?encode`, {
      records: [{ key: JSON.stringify(key), value: 1 }],
    });
    for (const each of await keysOf(name, 2)) expect(each).toContain(JSON.stringify(key));
  },
);

test('HTTP encodes no record that leaves a computed default to its readers', async () => {
  const value = z.object({ at: z.number().default(Date.now), n: z.int().default(1) });
  const topic = defineTopic('stamped', { value });
  await admin.createTopic({ topic, partitions: 1 });
  const post = (given: object) =>
    api.ok('POST /v1/topics/stamped/records?encode', { records: [{ value: given }] });
  await expect(post({})).rejects.toThrow(/at: .*computed/);
  await post({ at: 5 });
  expect(await read(topic, 1)).toMatchObject([{ value: { at: 5, n: 1 } }]);
});

test("a join stops at a key in another order than a stored row's, also after a restart", async () => {
  for (const topic of ['rows', 'events', 'seen']) await admin.createTopic({ topic, partitions: 1 });
  for (const [topic, key] of [
    ['rows', KEY],
    ['events', reordered(KEY)],
  ] as const) {
    await producer.send({ topic, key: JSON.stringify(key), value: '1' });
    const app = streams({ id: 'restarted', state: 'memory', commitInterval: 10 });
    const rows = app.table('rows');
    rows.toStream().to('seen');
    app
      .stream('events')
      .leftJoin(rows, () => 0)
      .to('seen');
    const running = app.run(relevo);
    if (topic === 'events') await expect(running).rejects.toThrow('never join');
    else await Promise.race([read('seen', 1), running]);
    await app.close();
  }
});
