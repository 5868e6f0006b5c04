/** Defined topics, against a real broker in the simulator. */
import { Relevo, defineTopic, serializers, stringHeaders } from '@relevo/client';
import type { Topic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { protobuf } from '@relevo/client/protobuf';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { ORDER_MESSAGE } from './order-message.ts';
import { withRegistryOutage } from './registry-outage.ts';
import { queueScenario } from '../queue/queue-world.ts';
import type { QueueWorld } from '../queue/queue-world.ts';
import { failure } from '../support.ts';

await loadSchemaParsers();

const Order = z.object({ cents: z.int() });
const orders = defineTopic('orders', { value: Order });
const order = (cents: number) => ({ topic: orders, value: { cents } });
const from = 'earliest';

interface Scene extends QueueWorld {
  /** This client has no schemas yet, and reaches no registry while `isAway`. */
  readonly relevo: Relevo;
  isAway: boolean;
}

const scenario = (run: (scene: Scene) => Promise<void>) =>
  queueScenario(
    async (base) => {
      const ports = withRegistryOutage(await base.world.boot('app'), () => scene.isAway);
      const relevo = await Relevo.over(
        { ...ports, codecs: simulatedCodecs },
        { brokers: base.cluster.addresses },
      );
      const scene: Scene = Object.assign(base, { relevo, isAway: false });
      await base.client.admin.createTopic({ topic: orders, partitions: 1 });
      await run(scene);
    },
    1,
    { 'transaction.state.log.num.partitions': '1' },
  );

async function recordsOf({ client }: Scene, topic: Topic | string, options = {}) {
  const ends = await client.admin.listOffsets({
    topic: typeof topic === 'string' ? topic : topic.name,
  });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  const records = [];
  for await (const record of client.consumer({ partitions, from, ...options }))
    records.push(record);
  return records;
}

const centsOf = async (scene: Scene, topic: Topic = orders) =>
  (await recordsOf(scene, topic)).map(({ value }) => value.cents);

test(
  'each format is read into a newer schema, with ids in payloads or headers',
  scenario(async (scene) => {
    const fields = [{ name: 'cents', type: 'long' }];
    const record = (...more: object[]) =>
      avro({ type: 'record', name: 'Order', fields: [...fields, ...more] });
    const formats = [
      ['json', Order, Order.extend({ note: z.string().default('') }), 5],
      ['avro', record(), record({ name: 'note', type: 'string', default: '' }), 2n ** 60n + 1n],
      ['protobuf', protobuf(ORDER_MESSAGE.first), protobuf(ORDER_MESSAGE.withNote), 2n ** 60n + 1n],
    ] as const;
    for (const [name, old, next, cents] of formats) {
      const first = defineTopic(name, { value: old });
      const second = defineTopic(name, { value: next, schemaIdIn: 'header' });
      await scene.client.admin.createTopic({ topic: first, partitions: 1 });
      await scene.relevo.producer().send([
        { topic: first, key: 'k', value: { cents } },
        { topic: second, value: { cents, note: 'new' } },
      ]);
      expect(await recordsOf(scene, second)).toMatchObject([
        { key: 'k', value: { cents, note: '' } },
        { key: null, value: { cents, note: 'new' }, headers: [] },
      ]);
      expect(await centsOf(scene, first)).toEqual([cents, cents]);
      const [{ versions }] = await scene.client.admin.schemas.list({ prefix: `${name}-value` });
      const [inPayload, inHeader] = await recordsOf(scene, name);
      expect([inPayload.value[0], inPayload.value.readInt32BE(1)]).toEqual([0, versions[0].id]);
      expect(inHeader.headers[0][1].toString('hex', 0, 17)).toBe(
        `01${versions[1].guid.replaceAll('-', '')}`,
      );
      // The forwarded header names the second version.
      await scene.relevo
        .producer()
        .send({ topic: first, value: { cents }, headers: inHeader.headers });
      expect((await recordsOf(scene, name))[2].headers).toEqual([]);
    }
  }),
);

test(
  'order, back-pressure, flush, commit and close hold while a schema is registered',
  scenario(async (scene) => {
    const producer = scene.relevo.producer({ onDelivery: () => undefined });
    const plain = (cents: number) => ({ topic: 'orders', value: JSON.stringify({ cents }) });
    await producer.send(plain(0));
    scene.isAway = true;
    const reused = order(1);
    expect(producer.enqueue(reused)).toBe(false);
    reused.value.cents = 99;
    const incompatible = failure(
      producer.send({ topic: defineTopic('orders', { value: z.string() }), value: '' }),
    );
    void producer.send([plain(2), order(3)]);
    await producer.send({ topic: 'jobs', value: 'other topics do not wait' });
    const copies = defineTopic('failed', { value: Order });
    const done: number[] = [];
    const waits = [
      producer.drained(),
      producer.flush(),
      producer.transaction((tx) => void tx.send({ ...order(4), topic: copies })),
      producer.close(),
    ].map((wait, at) => wait.then(() => done.push(at)));
    const late = failure(scene.relevo.producer({ deliveryTimeoutMs: 500 }).send(order(5)));
    await scene.world.sleep(22_000);
    expect([done, await centsOf(scene)]).toEqual([[], [0]]);
    scene.isAway = false;
    await Promise.all(waits);
    expect([await centsOf(scene), await centsOf(scene, copies)]).toEqual([[0, 1, 2, 3], [4]]);
    expect(await incompatible).toMatchObject({
      code: 'INCOMPATIBLE_SCHEMA',
      outcomeUnknown: false,
    });
    expect(await late).toMatchObject({ code: 'DELIVERY_TIMED_OUT', outcomeUnknown: false });
  }),
);

test(
  'what does not fit is refused with its reason',
  scenario(async (scene) => {
    const { relevo } = scene;
    const producer = relevo.producer();
    const send = (options: object, record: object = {}) =>
      producer.send({
        ...order(1),
        topic: defineTopic('orders', { value: Order, ...options }),
        ...record,
      });
    await expect(producer.send([order(1), order(0.5)])).rejects.toThrow(/records\[1].*cents/);
    await expect(send({}, { value: null })).rejects.toThrow('tombstones: true');
    await expect(send({ tombstones: true }, { value: undefined })).rejects.toThrow('does not fit');
    expect((await failure(send({ register: false, valueSubject: 'new' }))).code).toBe(
      'RESOURCE_NOT_FOUND',
    );
    const mixed = producer.transaction((tx) =>
      tx.send([order(1), { topic: 'orders', value: '{}' }, order(2)]),
    );
    expect((await failure(mixed)).code).toBe('INVALID_RECORD');
    expect(await centsOf(scene)).toEqual([]);

    // The aborted transaction has left offsets, and a first key schema needs an empty topic.
    await scene.client.admin.deleteRecords({ topic: 'orders', before: 'latest' });
    await send({ key: z.int() }, { key: 1 });
    await send({ key: z.int(), register: false, tombstones: true }, { key: 1, value: null });
    await expect(send({ key: z.number() }, { key: 1 })).rejects.toThrow('their partitions');
    await expect(centsOf(scene)).rejects.toThrow('tombstones: true');
    const table = defineTopic('orders', { key: z.int(), value: Order, tombstones: true });
    expect(await recordsOf(scene, table)).toMatchObject([{ key: 1 }, { key: 1, value: null }]);

    expect(() => relevo.consumer({ topics: [orders, 'jobs'] })).toThrow('defineTopic too');
    expect(() => relevo.consumer({ topics: [orders, table] })).toThrow('two definitions');
    expect(() => relevo.consumer({ topics: [orders], key: serializers.string })).toThrow(
      'leave out',
    );
    expect(() => defineTopic('a', { value: { type: 'string' } })).toThrow('jsonSchema(…)');
    const shared = (valueSubject: string) =>
      defineTopic('a', { value: Order.meta({ title: 'Order' }), valueSubject });
    await expect(relevo.admin.createTopic({ topic: shared('any') })).rejects.toThrow(
      'cannot check',
    );
    await relevo.admin.createTopic({ topic: shared('Order') });
    await producer.send({ ...order(1), topic: shared('Order') });
  }),
);

/** Each kind of reader would put a record that fails into the topic "failed". */
function startReaders(relevo: Relevo, topic: Topic, handle: (record: object) => unknown) {
  const [topics, deadLetterTopic, retry] = [[topic], 'failed', { attempts: 1 }];
  return [
    relevo
      .consumer({ group: 'a', topics, from, onInvalidRecord: { deadLetterTopic } })
      .run({ handler: handle, deadLetterTopic, retry }),
    relevo
      .queue({ group: 'b', topics, deadLetterTopic, retry: { attempts: 1 }, lockMs: 3000 })
      .run({ handler: handle }),
    relevo
      .processor({ group: 'c', topics, from: 'earliest' })
      .run({ deadLetterTopic, retry, handler: handle }),
  ];
}

test(
  'readers stop without the right, and wait for the registry, but skip nothing',
  scenario(async (scene) => {
    const secret = defineTopic('jobs', { value: Order, valueSubject: 'secret' });
    await scene.client
      .producer()
      .send([1, 2].map((cents) => ({ topic: secret, key: 'k', value: { cents } })));
    const seen: number[] = [];
    const start = () => startReaders(scene.relevo, secret, ({ value }) => seen.push(value.cents));
    scene.refused
      .add('read subject secret')
      .add('read subject orders-value')
      .add('read topic orders')
      .add('write topic orders');
    for (const { code } of await Promise.all(start().map(failure)))
      expect(code).toBe('SUBJECT_AUTHORIZATION_FAILED');
    scene.refused.clear();
    const awaiting = defineTopic('jobs', { value: Order.refine(() => Promise.resolve(true)) });
    for (const { message } of await Promise.all(
      startReaders(scene.client, awaiting, () => 0).map(failure),
    ))
      expect(message).toContain('must be synchronous');
    scene.isAway = true;
    const leaving = scene.relevo.queue({ group: 'b', topics: [secret] });
    const loop = leaving[Symbol.asyncIterator]().next();
    await scene.world.sleep(4_000);
    await scene.world.within('closing', 500, Promise.all([leaving.close(), loop]));
    const running = start();
    await scene.world.sleep(22_000);
    expect(seen).toEqual([]);
    scene.isAway = false;
    await scene.world.until('all are read', () => seen.length === 6, 5_000);
    await Promise.all([scene.relevo.close(), ...running]);
    expect([seen.toSorted((a, b) => a - b), await recordsOf(scene, 'failed')]).toEqual([
      [1, 1, 1, 2, 2, 2],
      [],
    ]);
  }),
);

test(
  'dead letters keep their bytes and ids, and an unknown id is invalid',
  scenario(async (scene) => {
    const value = avro('"string"');
    const jobs = defineTopic('jobs', { value, schemaIdIn: 'header' });
    await scene.client.producer().send([
      { topic: jobs, value: 'fails' },
      { topic: 'jobs', value: Buffer.from([0, 0, 0, 1, 0, 0]) },
    ]);
    void startReaders(scene.relevo, jobs, () => Promise.reject(new Error('no')));
    await scene.world.sleep(5_000);
    const reasons: string[] = [];
    const letters = await recordsOf(scene, defineTopic('failed', { value }), {
      onInvalidRecord: (record) => reasons.push(Object.values(stringHeaders(record)).join()),
    });
    expect(letters.map((letter) => letter.value)).toEqual(['fails', 'fails', 'fails']);
    expect(reasons).toEqual(
      Array(3).fill(expect.stringContaining('schema 256, which does not exist')),
    );
  }),
);

test(
  'a processor stops at an incompatible output schema, and outlasts the registry',
  scenario(async (scene) => {
    const jobs = defineTopic('jobs', { value: serializers.int32 });
    await scene.client.producer().send({ topic: jobs, value: 7 });
    const run = (topic: Topic) =>
      scene.relevo.processor({ group: 'c', topics: [jobs], from: 'earliest' }).run({
        deadLetterTopic: 'failed',
        handler: ({ value }, { send }) => send({ topic, value: { cents: value } }),
      });
    const narrower = defineTopic('orders', { value: z.object({ cents: z.int().min(1) }) });
    expect((await failure(run(narrower))).code).toBe('INCOMPATIBLE_SCHEMA');
    scene.isAway = true;
    void run(orders);
    await scene.world.sleep(8_000);
    scene.isAway = false;
    await scene.world.sleep(4_000);
    expect([await centsOf(scene), await recordsOf(scene, 'failed')]).toEqual([[7], []]);
  }),
);

test(
  'admin.schemas checks, changes and deletes',
  scenario(async ({ client }) => {
    const { schemas } = client.admin;
    const subject = 'orders-value';
    const schema = { subject, type: 'JSON', text: '{"type":"string"}' } as const;
    expect((await schemas.check(schema)).incompatibilities).not.toEqual([]);
    await schemas.alter({ subject, compatibility: 'NONE' });
    expect((await schemas.settings(subject)).own).toEqual(['compatibility']);
    expect(await schemas.register(schema)).toEqual(await schemas.lookUp(schema));
    expect(await schemas.delete({ subject, version: -1 })).toEqual([2]);
    await expect(schemas.delete({ subject, verison: 1 })).rejects.toThrow('did you mean "version"');
    await failure(client.producer().send({ topic: 'orders', value: '1' }));
    expect((await schemas.violations('orders')).violations).toMatchObject([{ records: 1 }]);
  }),
);
