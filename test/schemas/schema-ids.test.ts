/** A record names a schema that its cluster has, and a key has its id whoever writes it. */
import { defineTopic } from '@relevo/client';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { staged } from '../../packages/simulation/test/stages/archive-stage.ts';
import type { Stage } from '../../packages/simulation/test/stages/archive-stage.ts';
import { directCalls, recordOf } from '../../packages/simulation/test/stages/schemas-stage.ts';
import { plainRecord } from '@relevo/rpc/gen/client/produce';

const Order = z.object({ cents: z.int() });
const orders = (name = 'orders') => defineTopic(name, { key: z.int(), value: Order });
const PLAIN = { topic: 'orders', key: '7', value: '{"cents":5}' };

async function read({ relevo }: Stage, topic: ReturnType<typeof orders>, count: number) {
  const found: unknown[] = [];
  for await (const { key, value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
    if (found.push([key, value]) === count) break;
  return found;
}

async function erase({ admin, world }: Stage, subject: string) {
  for (const permanent of [false, true]) await admin.schemas.delete({ subject, permanent });
  await world.sleep(100);
}

test.each(['its definition', 'its name'])(
  'a topic created by %s refuses a key without an id',
  (by) =>
    staged({}, async (stage) => {
      const { admin, producer } = stage;
      if (by === 'its name') await stage.create('orders', {});
      else await admin.createTopic({ topic: orders() });
      await producer.send({ topic: orders(), key: 7, value: { cents: 5 } });
      await expect(producer.send(PLAIN)).rejects.toThrow('the key has no schema id');
      const [direct] = await directCalls(stage);
      const records = [plainRecord({ key: Buffer.from('7'), value: Buffer.from(PLAIN.value) })];
      await expect(direct.send('orders', [], { records })).rejects.toThrow('key has no schema id');
      await producer.send({ ...PLAIN, key: null });
      expect(await stage.records('orders')).toHaveLength(2);
    }),
);

test('a topic whose keys have no id in their bytes takes plain keys, in their partitions', () =>
  staged({}, async ({ admin, producer }) => {
    const topic = defineTopic('orders', { key: z.int(), value: Order, schemaIdIn: 'header' });
    await admin.createTopic({ topic, partitions: 12 });
    for (let key = 0; key < 12; key++) {
      const { partition } = await producer.send({ topic, key, value: { cents: 5 } });
      expect(await producer.send({ ...PLAIN, key: `${key}` })).toMatchObject({ partition });
    }
  }));

test('a typed producer does not move the plain keys that a topic has', () =>
  staged({}, async (stage) => {
    const { admin, producer } = stage;
    await stage.create('orders', { 'schema.id.required': false }, 12);
    const { partition } = await producer.send(PLAIN);
    const record = { key: 7, value: { cents: 5 } };
    await expect(producer.send({ topic: orders(), ...record })).rejects.toThrow(
      "schemaIdIn: 'header'",
    );
    await expect(admin.createTopic({ topic: orders(), ifNotExists: true })).rejects.toThrow(
      'has records',
    );
    const topic = defineTopic('orders', { key: z.int(), value: Order, schemaIdIn: 'header' });
    expect(await producer.send({ topic, ...record })).toMatchObject({ partition });
    expect(await producer.send(PLAIN)).toMatchObject({ partition });
  }));

test('a running producer stops when its subject is erased, and a new one registers it again', () =>
  staged({}, async (stage) => {
    await stage.create('orders', {});
    const topic = orders();
    const send = (to: typeof topic, key: number) =>
      stage.producer.send({ topic: to, key, value: { cents: 5 } });
    await send(topic, 1);
    await erase(stage, 'orders-value');
    await expect(send(topic, 2)).rejects.toThrow(/value names schema \d+, which was deleted/);
    await send(orders(), 3);
    expect(await read(stage, topic, 2)).toEqual([1, 3].map((key) => [key, { cents: 5 }]));
    expect((await stage.admin.schemas.settings('orders-value')).own).not.toContain('erased');
  }));

async function backedUp(stage: Stage) {
  await stage.admin.createTopic({ topic: orders(), partitions: 1 });
  await stage.producer.send({ topic: orders(), key: 7, value: { cents: 5 } });
  return (await stage.backups.create()).id;
}

test('a restored topic brings back its erased schemas, and its keys keep their bytes', () =>
  staged({}, async (stage) => {
    const point = await backedUp(stage);
    await stage.backups.restoreTopic(point, { topic: 'orders', as: 'first' });
    expect(await stage.admin.schemas.list()).toHaveLength(2);
    for (const subject of ['orders-key', 'orders-value']) await erase(stage, subject);
    await stage.backups.restoreTopic(point, { topic: 'orders', as: 'copy' });
    expect(await read(stage, orders('copy'), 1)).toEqual([[7, { cents: 5 }]]);
    await stage.producer.send({ topic: orders('copy'), key: 7, value: { cents: 6 } });
    const [restored, added] = await stage.records('copy');
    expect(added.key).toEqual(restored.key);
  }));

test('a restore brings the schemas that others refer to, and no others', () =>
  staged({}, async (stage) => {
    const { schemas } = stage.admin;
    const money = JSON.stringify({ type: 'fixed', name: 'Money', size: 1 });
    await schemas.register({ subject: 'other-value', type: 'AVRO', text: '"int"' });
    await schemas.register({ subject: 'money', type: 'AVRO', text: money });
    const references = [{ name: 'Money', subject: 'money', version: 1 }];
    const text = recordOf({ name: 'total', type: 'Money' });
    const { id } = await schemas.register({ subject: 't-value', type: 'AVRO', text, references });
    const before = await schemas.get({ id });
    await stage.create('t', {});
    const point = await stage.backups.create();
    await stage.admin.deleteTopic('t');
    for (const subject of ['t-value', 'money', 'other-value']) await erase(stage, subject);
    await stage.backups.restoreTopic(point.id, { topic: 't' });
    expect(await schemas.get({ id })).toEqual(before);
    expect((await schemas.list()).map(({ subject }) => subject)).toEqual(['money', 't-value']);
  }));

test('a restore whose subject has another schema by now needs another name', () =>
  staged({}, async (stage) => {
    const { backups, admin } = stage;
    const point = await backedUp(stage);
    await admin.deleteTopic('orders');
    await erase(stage, 'orders-value');
    await admin.schemas.register({ subject: 'orders-value', type: 'AVRO', text: '"int"' });
    await expect(backups.restoreTopic(point, { topic: 'orders' })).rejects.toThrow(
      /nothing was restored: .* schema 2, .* another name/,
    );
    await expect(admin.describeTopic('orders')).rejects.toThrow('does not exist');
    await backups.restoreTopic(point, { topic: 'orders', as: 'copy' });
    expect(await read(stage, orders('copy'), 1)).toEqual([[7, { cents: 5 }]]);
  }));

test('another cluster restores a typed topic only with the whole registry', () =>
  staged({}, async (stage) => {
    const point = await backedUp(stage);
    const other = await stage.another('second', 3);
    await expect(other.backups.restoreTopic(point, { topic: 'orders' })).rejects.toThrow(
      'this cluster has no restore point with that id',
    );
    await other.backups.restoreCluster(point);
    expect(await read(other, orders(), 1)).toEqual([[7, { cents: 5 }]]);
  }));
