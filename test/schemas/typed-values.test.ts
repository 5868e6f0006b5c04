/** A reader gets what the library made of a value when it was sent, however often it is read and sent on. */
import { readFileSync } from 'node:fs';
import { defineTopic } from '@relevo/client';
import { streams, testDriver, tumbling } from '@relevo/streams';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { LIBRARIES, clock, generatedDefinition, reordered } from '../lib/generated-definitions.ts';

const SEEDS = Number(process.env['DEFINITIONS'] ?? 30);
const textOf = ({ bytes }) => Buffer.from(bytes).toString();

function codecOf(value) {
  const schema = defineTopic('t', { value }).value.schema;
  if (schema === undefined) throw new Error('the definition has no schema');
  return {
    write: (given) => textOf(schema.encode(given as never)),
    writeAsSent: (given) => textOf((schema.encodeAsSent ?? schema.encode)(given as never)),
    read: (text) => schema.reader(undefined)({ bytes: Buffer.from(text), message: [] }),
  };
}

describe.each(LIBRARIES)('generated definitions of %s', (library) => {
  test('every reading gives the value of the sending time, also after it is sent on', () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { schema, values, outputOf } = generatedDefinition(library, seed);
      const { write, read } = codecOf(schema);
      for (const value of values) {
        const expected = outputOf(value);
        let stored = write(value);
        for (let hop = 0; hop < 3; hop++) {
          clock.ms += 1001;
          const got = read(stored);
          expect(got, `seed ${seed}, hop ${hop}: ${stored}`).toEqual(expected);
          if (hop > 0 && typeof got === 'object') stored = write(got);
        }
      }
    }
  });

  test('so do filters, repartition topics, tables and dead letters', async () => {
    for (let seed = 1; seed <= SEEDS / 3; seed++) {
      const { schema, values, outputOf } = generatedDefinition(library, seed);
      const topic = (name: string) => defineTopic(name, { value: schema, tombstones: true });
      const driver = testDriver(() => {
        const app = streams({ id: 'app', onError: { deadLetterTopic: 'dead' } });
        const all = app.stream(topic('a')).filter(() => true);
        all.to(topic('filtered'));
        const copies = defineTopic('copies', { value: schema, takes: 'output' });
        all.map((value) => structuredClone(value)).to(copies);
        const table = all.keyBy(() => 'k').toTable('last');
        table.to(topic('rows'));
        table.toStream().peek(() => JSON.parse('fails'));
        return app;
      });
      const expected = values.map(outputOf);
      await driver.send(
        topic('a'),
        values.map((value) => ({ key: 'a', value })),
      );
      clock.ms += 1001;
      for (const name of ['filtered', 'copies', 'rows', 'dead']) {
        const read = driver.read(topic(name)).map(({ value }) => value);
        expect(read, `seed ${seed}: ${name}`).toEqual(expected);
      }
    }
  });

  test('the records of release cb5b4500 are read as before, and its keys keep their bytes', () => {
    const file = new URL('../lib/typed-values-cb5b4500.json', import.meta.url);
    const recorded: (string | null)[][] = JSON.parse(readFileSync(file, 'utf8'))[library];
    expect(recorded.flat().filter(Boolean).length).toBeGreaterThan(40);
    clock.ms = 1_000_000;
    for (const [index, texts] of recorded.entries()) {
      const { schema, values, outputOf } = generatedDefinition(library, index + 1);
      const { writeAsSent, read } = codecOf(schema);
      for (const [at, text] of texts.entries()) {
        if (text === null) continue;
        expect(read(text)).toEqual(outputOf(values[at]));
        expect(writeAsSent(reordered(values[at]))).toBe(text);
      }
    }
  });
});

const toDate = (text: string) => new Date(text);
const euros = z.number().transform((cents) => cents / 100);
const AT = '2026-01-02T03:04:05.000Z';
const now = () => AT;
const date = z.iso.datetime().transform(toDate);
const Node = z.object({
  n: euros.prefault(1),
  get next() {
    return Node.optional();
  },
});

test.each<[string, z.ZodType, unknown, unknown]>([
  ['a default before a transform', z.iso.datetime().default(now).transform(toDate), undefined, AT],
  ['a default after a transform', date.default(() => new Date(AT)), undefined, AT],
  [
    'a default in a transform',
    z
      .string()
      .optional()
      .transform((t) => toDate(t ?? AT)),
    undefined,
    AT,
  ],
  ['a constant that is no valid input', z.string().min(1).default(''), undefined, undefined],
  ['a fallback', z.iso.datetime().catch(now).transform(toDate), 'never', AT],
  ['a mask', z.string().transform(() => '***'), 'secret', '***'],
  ['a coercion', z.coerce.string().transform(Number), 5, '5'],
  ['a preprocess', z.preprocess(Number, euros), '5', 5],
  ['a reversed array', z.array(z.int()).overwrite((all) => [...all].reverse()), [1, 2], [1, 2]],
  ['the keys of a record', z.record(z.string().trim(), z.int()), { ' a': 1 }, { a: 1 }],
  ['a recursive type', Node, { next: {}, secret: 1 }, { n: 1, next: { n: 1 } }],
  [
    'an intersection',
    z.object({ a: euros.prefault(1) }).and(z.object({ b: date })),
    { b: AT, c: 1 },
    { a: 1, b: AT },
  ],
  [
    'a renamed default',
    z.object({ a: z.string().default(now) }).transform(({ a }) => ({ b: a })),
    {},
    { a: AT },
  ],
  [
    'a default in JSON text',
    z
      .string()
      .transform((t) => JSON.parse(t))
      .pipe(z.object({ a: z.int().default(1) })),
    '{}',
    '{"a":1}',
  ],
  [
    'defaults that fit an earlier option',
    z.union([z.object({ a: euros }), z.object({ a: z.int().default(1) })]),
    {},
    {},
  ],
])('a record holds defaults and clean-ups, but no conversions: %s', (_, field, given, stored) => {
  const schema = z.object({ field, amount: euros });
  const { write, read } = codecOf(schema);
  const value = { ...(given !== undefined && { field: given }), amount: 1999 };
  expect(JSON.parse(write(value))).toEqual({ field: stored, amount: 1999 });
  expect(read(write(value))).toEqual(schema.parse(value));
});

test.each([
  [
    toStandardJsonSchema(
      v.pipe(
        v.object({ a: v.optional(v.string(), now) }),
        v.transform(({ a }) => toDate(a)),
      ),
    ),
    {},
    { a: AT },
  ],
  [
    toStandardJsonSchema(
      v.object({ a: v.fallback(v.string(), now), b: v.nullable(v.string(), now) }),
    ),
    { b: null },
    { a: AT, b: AT },
  ],
  [type({ a: ['string', '=', now] }).pipe(({ a }) => toDate(a)), { other: 1 }, { a: AT }],
  [type('string.json.parse').to({ a: ['string', '=', now] }), '{}', `{"a":"${AT}"}`],
  [type(['string', ['string.date.parse', '=', now]]), ['a'], ['a', AT]],
])('the defaults of Valibot and ArkType are stored: %#', (schema, given, stored) => {
  expect(JSON.parse(codecOf(schema).write(given))).toEqual(stored);
});

test('a computed default that no record can hold is refused, with its field', () => {
  const { write } = codecOf(
    z.object({ at: z.iso.datetime().transform(Date.parse).default(Date.now) }),
  );
  expect(() => write({})).toThrow(/^at: a computed default.*before the transform/);
  expect(write({ at: AT })).toContain(AT);
});

describe('a transform is applied once', () => {
  const Order = z.object({ amount: euros, note: z.string().optional() });
  const a = defineTopic('a', { value: Order });
  async function through(steps, options = {}) {
    const b = defineTopic('b', { value: Order, ...options });
    const driver = testDriver(() => {
      const app = streams({ id: 'app' });
      steps(app.stream(a), app).to(b);
      return app;
    });
    await driver.send(a, { key: 'k', value: { amount: 1999 } });
    return driver.read(b).map(({ value }) => value.amount);
  }
  const noted = (orders) => orders.map((order) => ({ ...order, note: 'seen' }));
  const doubled = (orders) => orders.map(({ amount }) => ({ amount: amount * 2 }));

  test.each([
    ['a filter', (s) => s.filter(({ amount }) => amount < 20)],
    ['a change in place', (s) => s.map((order) => Object.assign(order, { note: 'seen' }))],
    ['a change in another branch', (s) => s.peek((order) => (order.amount = 0)) && s],
    [
      'a merged table',
      (s, app) =>
        s
          .merge(app.stream('c'))
          .keyBy(() => 'x')
          .toTable('t')
          .toStream(),
    ],
    [
      'a store',
      (s) =>
        s
          .map((order) => ({ order }))
          .flatMap((each) => [each, each])
          .groupByKey()
          .reduce('r', (first) => ({ ...first, isStored: true }))
          .toStream()
          .flatMap(({ order, isStored }) => (isStored ? [order] : [])),
    ],
    [
      'a wrapper in a repartition topic',
      (s) =>
        s
          .map((order) => ({ order }))
          .groupBy(() => 'x')
          .reduce('r', (_, last) => last)
          .toStream()
          .map(({ order }) => order),
    ],
  ])('after %s', async (_, steps) => {
    expect(await through(steps)).toEqual([19.99]);
  });

  test('a copied field is refused until the definition says what it takes', async () => {
    await expect(through(noted)).rejects.toThrow(/amount: has the value that was read.*takes/);
    expect(await through(noted, { takes: 'output' })).toEqual([19.99]);
    expect(await through(noted, { takes: 'input' })).toEqual([19.99 / 100]);
  });

  test('a computed field is refused until the definition says what it takes', async () => {
    const inCents = (s) => s.map(({ amount }) => ({ amount: Math.round(amount * 100) }));
    for (const steps of [doubled, inCents])
      await expect(through(steps)).rejects.toThrow(/amount: .*second time.*takes/);
    expect(await through(inCents, { takes: 'input' })).toEqual([19.99]);
  });

  test('a new output needs a codec', async () => {
    await expect(through(doubled, { takes: 'output' })).rejects.toThrow(/amount: no input.*codec/);
    const amount = z.codec(z.int(), z.number(), {
      decode: (c) => c / 100,
      encode: (e) => Math.round(e * 100),
    });
    expect(await through(doubled, { takes: 'output', value: z.object({ amount }) })).toEqual([
      39.98,
    ]);
  });

  test('a target without the transform gets the value that was read', async () => {
    expect(await through((s) => s, { value: z.object({ amount: z.number() }) })).toEqual([19.99]);
  });

  test('in the topic for late records', async () => {
    const driver = testDriver(
      () => {
        const app = streams({ id: 'app' });
        app
          .stream(a)
          .groupByKey()
          .window(tumbling(1000, { grace: 0, late: 'late' }))
          .count('n');
        return app;
      },
      { partitions: 1 },
    );
    for (const ago of [...Array(20).fill(0), 60_000])
      await driver.send(a, { key: 'k', value: { amount: 1999 }, timestamp: driver.now - ago });
    expect(driver.read(defineTopic('late', { value: Order }))).toMatchObject([
      { value: { amount: 19.99 } },
    ]);
  });
});
