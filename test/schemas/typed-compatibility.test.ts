/** Programs whose results were right with release cb5b4500. */
import { defineTopic } from '@relevo/client';
import { adaptStandardSchemaForTopic } from '@relevo/schema/json/standard';
import { streams, testDriver } from '@relevo/streams';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { parsed } from '../../packages/schema/test/json-generators.ts';

const euros = z.number().transform((cents) => cents / 100);
const AT = '2026-01-02T03:04:05.000Z';
const date = z.iso.datetime().transform((text) => new Date(text));
const stored = (schema, value) =>
  JSON.parse(Buffer.from(adaptStandardSchemaForTopic(schema).encode(value).bytes).toString());

test("a whole object's transform stores its defaults and masks, also beside a conversion", () => {
  const schema = z
    .object({ id: z.string().optional(), card: z.string(), at: date })
    .transform((order) => ({ ...order, id: order.id ?? crypto.randomUUID(), card: '***' }));
  expect(stored(schema, { card: '4111', at: AT })).toEqual({
    id: expect.any(String),
    card: '***',
    at: AT,
  });
});

test('a computed default is stored if a later transform makes an input of it', () => {
  const ms = z.iso.datetime().transform(Date.parse).default(Date.now);
  const schema = z.object({ at: ms.transform((time) => new Date(time).toJSON()) });
  expect(stored(schema, {})).toEqual({ at: expect.stringMatching(/Z$/) });
});

test.each([
  ['a rounded copy', z.number().transform(Math.round), (n) => n, [20, 50_000]],
  ['a copy with a limit', z.number().transform((n) => Math.min(n, 99)), (n) => n, [19.5, 99]],
])('a stream writes %s', async (_, amount, change, expected) => {
  const [a, b] = ['a', 'b'].map((name) => defineTopic(name, { value: z.object({ amount }) }));
  const driver = testDriver(() => {
    const app = streams({ id: 'app' });
    app
      .stream(a)
      .map((order) => ({ amount: change(order.amount) }))
      .to(b);
    return app;
  });
  for (const each of [19.5, 50_000]) await driver.send(a, { key: 'k', value: { amount: each } });
  expect(driver.read(b).map(({ value }) => value.amount)).toEqual(expected);
});

describe('a stream whose first record is read as 500 euros', () => {
  const Order = z.object({ amount: euros, note: z.string().optional() });
  async function through(steps, takes?: 'input') {
    const [a, b] = [defineTopic('a', { value: Order }), defineTopic('b', { value: Order, takes })];
    const driver = testDriver(() => {
      const app = streams({ id: 'app' });
      steps(app.stream(a), app).to(b);
      return app;
    });
    for (const cents of [50_000, 20_000, 50_000])
      await driver.send(a, { key: 'k', value: { amount: cents } });
    return driver.read(b).map((record) => record.value.amount);
  }
  const charged = (order) => ({ ...order, amount: 500 });

  test.each([
    ['alone', (s) => s.map(() => ({ amount: 500 }))],
    ['over a copy', (s) => s.map(charged)],
    ['by a tariff', (s) => s.map(({ amount }) => ({ amount: amount > 100 ? 500 : 0 }))],
    [
      'in two steps',
      (s) =>
        s
          .map(charged)
          .filter(Boolean)
          .map((fee) => ({ ...fee, note: 'fee' })),
    ],
    ['in one of two branches', (s) => s.peek(Boolean) && s.map(charged)],
    ['in flatMap', (s) => s.flatMap((order) => [charged(order)])],
    ['in a join', (s, app) => s.leftJoin(app.table('rates'), charged)],
    ['in a table', (s) => s.toTable('orders').map(charged).toStream()],
  ])('writes a fee of 500 %s only if its unit is stated', async (_, steps) => {
    await expect(through(steps)).rejects.toThrow(/amount: .*takes/);
    expect(await through(steps, 'input')).toEqual([5, 5, 5]);
  });

  test.each([
    ['a spread', (order) => ({ ...order })],
    ['a field', ({ amount }) => ({ amount })],
    ['a clone', (order) => structuredClone(order)],
    ['JSON', (order) => JSON.parse(JSON.stringify(order))],
    ['a parser', (order) => z.object({ amount: z.number() }).parse(order)],
    ['a limit', ({ amount }) => ({ amount: Math.min(amount, 999) })],
    ['rounding to whole euros', ({ amount }) => ({ amount: Math.round(amount) })],
    ['rounding', ({ amount }) => ({ amount: Number(amount.toFixed(2)) })],
  ])('does not take the amount for a fee after %s', async (_, copy) => {
    await expect(through((s) => s.map(copy))).rejects.toThrow(/was read.*takes/);
  });
});

const refund = z.object({ cents: z.int(), reason: z.string() });
const vRefund = v.object({ cents: v.number(), reason: v.string() });

test.each([
  ['strict', refund, z.strictObject({ cents: z.int() }).or(refund)],
  ['wider', refund, refund.extend({ note: z.string().optional() }).or(refund)],
  ['narrower', refund, refund.extend({ reason: z.literal('lost') }).or(refund)],
  [
    'strict in Valibot',
    toStandardJsonSchema(vRefund),
    toStandardJsonSchema(v.union([v.strictObject({ cents: v.number() }), vRefund])),
  ],
])('a new branch may come first if it drops nothing: %s', (_, old, next) => {
  const [writer, reader] = [adaptStandardSchemaForTopic(old), adaptStandardSchemaForTopic(next)];
  const { text } = writer.definition;
  expect(parsed(reader.definition.text).incompatibilities(parsed(text))).toEqual([]);
  const value = { cents: 1, reason: 'lost' };
  expect(reader.reader({ text, imports: [] })(writer.encode(value))).toEqual(value);
});
