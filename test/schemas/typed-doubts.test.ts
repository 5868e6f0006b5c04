/** Where a typed topic cannot know what is right, it stops, or warns where it must go on. */
import { defineTopic } from '@relevo/client';
import { encodeRecordWithPlaceholderSchemaIds, keyOrValueDecoder } from '@relevo/client/internal';
import { jsonSchema } from '@relevo/schema/json/typed';
import { streams, testDriver } from '@relevo/streams';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as v from 'valibot';
import { beforeEach, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { parsed as registered } from '../../packages/schema/test/json-generators.ts';

let warnings: string[];
beforeEach(() => {
  warnings = [];
  const spy = vi
    .spyOn(process, 'emitWarning')
    .mockImplementation((text) => void warnings.push(String(text)));
  return () => spy.mockRestore();
});
const once = (pattern: RegExp) => [expect.stringMatching(pattern)];
const read = (topic, text: string) =>
  topic.value.schema.reader(undefined)({ bytes: Buffer.from(text), message: [] });
const write = (topic, value) =>
  encodeRecordWithPlaceholderSchemaIds(topic, { key: null, value, headers: [] });
const driverOf = (build) =>
  testDriver(() => {
    const app = streams({ id: 'app' });
    build(app);
    return app;
  });
const euros = z.number().transform((cents) => cents / 100);
const Order = z.object({ amount: euros });

const prefix = (id: string) => `user:${id}`;
const User = z.string().transform(prefix);
async function countedKeys(from, to, options = {}, key: unknown = '1', takes?: 'input') {
  const a = defineTopic('a', { key: from, value: z.int() });
  const b = defineTopic('b', { key: to, value: z.int(), tombstones: true, takes });
  const driver = driverOf((app) => app.stream(a).groupByKey().count('n').to(b, options));
  await driver.send(a, { key, value: 1 } as never);
  return driver.read(b).map((record) => record.key);
}

test('a key with a codec is converted once after a repartition', async () => {
  const codec = z.codec(z.string(), z.string(), { decode: prefix, encode: (id) => id.slice(5) });
  expect(await countedKeys(codec, codec)).toEqual(['user:1']);
  expect(warnings).toEqual([]);
});

test('a key without an inverse is refused, unless it is an input', async () => {
  await expect(countedKeys(User, User)).rejects.toThrow(/key.*"b".*second time.*codec/);
  const parsed = { key: (_, { key }) => JSON.parse(key) };
  await expect(countedKeys(Order, Order, parsed, { amount: 1 })).rejects.toThrow(
    /amount.*second time/,
  );
  const undone = { key: (_, { key }) => key.slice(5) };
  await expect(countedKeys(User, User, undone)).rejects.toThrow(/key.*takes: 'input'/);
  expect(await countedKeys(User, User, undone, '1', 'input')).toEqual(['user:1']);
  expect(await countedKeys(z.string(), User, {}, '1', 'input')).toEqual(['user:1']);
});

test.each([
  [z.object({ n: z.int().default(1), at: z.number().default(Date.now) })],
  [
    toStandardJsonSchema(
      v.object({ n: v.optional(v.number(), 1), at: v.optional(v.number(), Date.now) }),
    ),
  ],
  [
    z.object({
      n: z.int().default(1),
      at: z
        .int()
        .or(z.iso.date())
        .default(() => new Date().toJSON().slice(0, 10)),
    }),
  ],
  [type({ n: 'number = 1', at: ['number', '=', () => Date.now()] })],
])('a reader warns when it computes a default: %#', (value) => {
  const topic = defineTopic('t', { value });
  expect(read(topic, '{"at":5}')).toEqual({ n: 1, at: 5 });
  expect(warnings).toEqual([]);
  for (const text of ['{}', '{}']) read(topic, text);
  expect(warnings).toEqual(once(/"t".*at: .*computed/));
});

test.each(['table', 'globalTable'])(
  'a join with a %s stops at keys in two orders, whatever onError says',
  async (kind) => {
    const [id, tenant] = [z.int(), z.int()];
    const joined = async (key) => {
      const a = defineTopic('a', { key: z.object({ tenant, id }), value: z.int() });
      const b = defineTopic('b', { key, value: z.int() });
      const driver = testDriver(() => {
        const app = streams({ id: 'app', onError: 'skip' });
        app.stream(a).join(app[kind](b), Math.max).to('c');
        return app;
      });
      for (const topic of [b, a]) await driver.send(topic, { key: { id: 1, tenant: 2 }, value: 1 });
      return driver.read('c');
    };
    expect(await joined(z.object({ tenant, id }))).toHaveLength(1);
    await expect(joined(z.object({ id, tenant }))).rejects.toThrow(/id, tenant.*tenant, id.*keyBy/);
  },
);

test('keys that never meet may have their properties in different orders', async () => {
  const driver = driverOf((app) => {
    const input = app.stream('a');
    const keys = ['{"x":1,"y":2}', '{"y":2,"x":1}', '[{"x":1,"y":2},{"y":2,"x":1}]'];
    for (const [n, key] of keys.entries())
      input
        .groupBy(() => key)
        .count(`n${n}`)
        .toStream()
        .to('c');
  });
  await driver.send('a', { key: 'k', value: 1 });
  expect([driver.read('c').length, warnings]).toEqual([3, []]);
});

test.each([
  [
    'a sum',
    (orders) =>
      orders
        .groupByKey()
        .reduce('r', (a, b) => ({ amount: a.amount + b.amount }))
        .toStream(),
  ],
  [
    "a copy of a join's other side",
    (orders, app) => app.stream('clicks').join(orders.toTable('t'), (_, order) => ({ ...order })),
  ],
])('a stream refuses to convert %s', async (_, steps) => {
  const [a, b] = [defineTopic('a', { value: Order }), defineTopic('b', { value: Order })];
  const driver = driverOf((app) => {
    const clicks = app.stream('clicks');
    clicks.to('seen');
    steps(app.stream(a), { stream: () => clicks }).to(b);
  });
  const sendAll = async () => {
    for (const amount of [1999, 1]) await driver.send(a, { key: 'k', value: { amount } });
    await driver.send('clicks', { key: 'k', value: 1 });
  };
  await expect(sendAll()).rejects.toThrow(/"b".*amount: .*takes/);
});

test('a producer refuses to convert a copy or a changed value', () => {
  const topic = defineTopic('t', { value: Order });
  const order = read(topic, '{"amount":1999}');
  write(topic, order);
  write(defineTopic('t', { value: Order, takes: 'input' }), { amount: 5 });
  write(defineTopic('t', { value: z.string().trim() }), ' a');
  for (const copy of [{ ...order }, structuredClone(order), Object.assign(order, { amount: 500 })])
    expect(() => write(topic, copy)).toThrow(/"t".*amount: .*takes/);
  expect(warnings).toEqual([]);
});

test('a writer refuses a default that it cannot store, before that has varied', () => {
  const year = z.iso.date().transform((day) => Number(day.slice(0, 4)));
  write(defineTopic('t', { value: z.object({ year: year.prefault('2020-01-01') }) }), {});
  const value = z.object({ year: year.default(() => new Date().getFullYear()) });
  const topic = defineTopic('t', { value });
  expect(() => write(topic, {})).toThrow(/"t".*year: .*prefault/);
});

test('a join stops at keys with and without spaces', async () => {
  const driver = driverOf((app) => app.stream('a').join(app.table('b'), Math.max).to('c'));
  const row = { key: '{"id":1,"tenant":2}', value: 1 };
  await driver.send('b', row);
  const spaced = { key: '{"id": 1, "tenant": 2}', value: 1 };
  await expect(driver.send('a', spaced)).rejects.toThrow(/never join/);
});

test.each([
  z.object({ cents: z.int() }),
  jsonSchema({ properties: { cents: {} }, additionalProperties: false }),
])('a reader warns when it drops a property of a record without a schema id: %#', (value) => {
  const topic = defineTopic('a', { value });
  const decode = (json: object) => {
    const record = { key: null, value: Buffer.from(JSON.stringify(json)), headers: [] };
    expect(keyOrValueDecoder(topic.value, record, undefined, 'a')()).toEqual({ cents: 1 });
  };
  decode({ cents: 1 });
  expect(warnings).toEqual([]);
  for (const reason of ['lost', 'late']) decode({ cents: 1, reason });
  expect(warnings).toEqual(once(/"a".*reason: .*branch/));
});

const now = () => new Date().toJSON();
const withDefault = (at) => z.object({ n: z.int().default(1), at });

test.each([
  [withDefault(z.iso.datetime().default(now).transform(Date.parse))],
  [
    withDefault(
      z
        .string()
        .prefault(() => crypto.randomUUID())
        .optional(),
    ),
  ],
  [withDefault(z.any().default(() => Math.floor(Date.now() / 1000)))],
  [withDefault(z.string().default(now)).and(z.object({ more: z.int().optional() }))],
  [
    toStandardJsonSchema(
      v.object({ n: v.optional(v.number(), 1), at: v.optional(v.string(), now) }),
    ),
  ],
  [type({ n: 'number = 1', at: ['string', '=', now] })],
])('a writer without the definition must give a field whose default is computed: %#', (value) => {
  const schema = registered(defineTopic('t', { value }).value.schema.definition.text);
  expect(() => schema.fromJson('{}')).toThrow(/^at: .*computed/);
  expect(schema.check(schema.fromJson(`{"at":"${now()}"}`))).toBeUndefined();
});

test('a bare number is sent on only if no code has made it', async () => {
  const [a, b] = [defineTopic('a', { value: euros }), defineTopic('b', { value: euros })];
  const through = async (step) => {
    const driver = driverOf((app) => step(app.stream(a)).to(b));
    for (const value of [50_000, 50_000]) await driver.send(a, { value });
    return driver.read(b).map(({ value }) => value);
  };
  expect(await through((amounts) => amounts.filter(Boolean))).toEqual([500, 500]);
  await expect(through((amounts) => amounts.mapAsync(async () => 500))).rejects.toThrow(/takes/);
  await expect(through((amounts) => amounts.map(Math.abs))).rejects.toThrow(/takes/);
});

test("a computed default in a whole object's transform is stored or refused", () => {
  const topicOf = (convert) => {
    const fields = z.object({ at: z.iso.datetime().optional() });
    const value = fields.transform(({ at = new Date(Math.random() * 1e12).toJSON() }) => ({
      at: convert(at),
    }));
    return defineTopic('t', { value });
  };
  expect(
    String(
      Buffer.from(
        write(
          topicOf((at) => new Date(at)),
          {},
        ).value,
      ),
    ),
  ).toContain('"at"');
  expect(() => write(topicOf(Date.parse), {})).toThrow('computed default');
});
