/** Serializers, and values that JSON cannot hold. */
import { decodeStoredValue, encodeStoredValue } from '#compiled/values';
import { recordSchemaTransformOrigin, schemaTransformOriginOf } from '@relevo/client/internal';
import { parse } from 'devalue';
import { setImmediate } from 'node:timers/promises';
import { serializers } from '@relevo/client';
import { session, tumbling, within } from '@relevo/streams';
import { expect, test } from 'vitest';
import { drive, numbers, values } from './drive.ts';

const slowly = async (value) => {
  for (let turn = 0; turn < (Number(value) * 7) % 5; turn++) await setImmediate();
  if (value === 13) throw new Error('unlucky');
  return value;
};
const awaitedJson = { deserialize: (bytes) => slowly(JSON.parse(bytes)) };
const DEAD = { onError: { deadLetterTopic: 'dead' } };
const LUCKY = numbers(40).flatMap(({ value }) => (value === 13 ? [] : value));

test('deserializers are awaited, and their rejections follow onError', async () => {
  const key = { deserialize: async (bytes) => String(bytes).toUpperCase() };
  const driver = drive(
    (app) => app.stream('in', { key, value: awaitedJson, timestamp: (n) => 2 * n }).to('out'),
    DEAD,
  );
  await driver.send('in', numbers(40));
  expect(driver.read('out')).toMatchObject(
    LUCKY.map((value) => ({ key: 'K0', value, timestamp: 2 * value })),
  );
  expect(values(driver, 'dead')).toEqual([13]);
});

test('serializers are awaited in order, also if only some calls are asynchronous', async () => {
  const key = { serialize: (text) => (text === 'k1' ? Promise.resolve(text) : text) };
  const value = { serialize: (n) => (n % 2 ? slowly(n).then(String) : String(n)) };
  const driver = drive((app) => app.stream('in').to('out', { key, value }), DEAD);
  await driver.send('in', numbers(40, 3));
  expect(driver.read('out')).toMatchObject(LUCKY.map((n) => ({ key: `k${n % 3}`, value: n })));
  expect(values(driver, 'dead')).toEqual([13]);
});

class Money {
  readonly #cents: number;
  constructor(cents) {
    this.#cents = Number(cents);
  }
  get cents() {
    return this.#cents;
  }
}
const deserialize = (bytes) => new Money(String(bytes));
const money = { serialize: ({ cents }) => String(cents), deserialize };
const plus = (a, b) => new Money(a.cents + b.cents);
const SPREAD = { partitions: 3, seed: 1 };

test("instances of classes pass repartitions, tables and joins with their source's deserializer", async () => {
  const build = (app) => {
    const fees = app.table('fees', { value: { deserialize }, repartition: true });
    const prices = app
      .stream('in', { value: { deserialize } })
      .filter(Boolean)
      .keyBy(() => 'eur');
    prices.join(fees, plus).to('out', { value: money });
    prices
      .join('pairs', fees.toStream(), within('1s', { grace: 0 }), plus)
      .to('out', { value: money });
  };
  const driver = drive(build, {}, SPREAD);
  await driver.send('fees', { key: 'eur', value: 5 });
  await driver.send('in', { value: 100 });
  expect(values(driver)).toEqual([105, 105]);
  expect((await driver.store('fees').get('eur')).cents).toBe(5);
});

test('records as avsc makes them are stored anywhere in a value, also from an asynchronous source', async () => {
  class User {
    static type = { fromBuffer: (bytes) => Object.assign(new User(), JSON.parse(bytes)) };
    name = '';
  }
  const value = { deserialize: async (bytes) => User.type.fromBuffer(bytes) };
  const driver = drive((app) =>
    app
      .table('in', { value })
      .toStream()
      .map((user) => [user])
      .toTable('lists'),
  );
  await driver.send('in', { key: 'k', value: { name: 'Ada' } });
  expect(await driver.store('lists').get('k')).toStrictEqual([{ name: 'Ada' }]);
});

const summing = { initial: () => new Money(0), add: plus, merge: plus, storedAs: money };
const onRecord = (value, step) => step.emit((step.state = plus(step.state ?? new Money(0), value)));

test.each([
  ['reduce', (stream) => stream.groupByKey().reduce('s', plus)],
  ['aggregate', (stream) => stream.groupByKey().aggregate('s', summing)],
  [
    'windows',
    (stream) =>
      stream
        .groupByKey()
        .window(tumbling('1s', { grace: 0 }))
        .reduce('s', plus),
  ],
  [
    'sessions',
    (stream) =>
      stream
        .groupByKey()
        .window(session(10, { grace: 99 }))
        .aggregate('s', summing),
  ],
  ['process', (stream) => stream.process('s', { onRecord, storedAs: money })],
])('storedAs keeps the state of %s', async (_, step) => {
  const centsOf = (result) => (result.value ?? result).cents;
  const driver = drive((app) =>
    step(
      app
        .stream('in')
        .map((n) => new Money(n))
        .storedAs(money)
        .keyBy(() => 'k'),
    )
      .map(centsOf)
      .to('out'),
  );
  await driver.send(
    'in',
    [1, 20, 10].map((n) => ({ value: n, timestamp: n })),
  );
  expect([await driver.store('s').get('k', 10)].flat().map(centsOf)).toEqual([31]);
  await driver.advance('1m');
  expect(values(driver).at(-1)).toBe(31);
});

test('an asynchronous serializer of a store stops the application under every policy', async () => {
  const storedAs = { ...money, serialize: async () => '1' };
  const driver = drive((app) => app.table('in', { storedAs }), { onError: 'skip' });
  await expect(driver.send('in', numbers(1))).rejects.toThrow(/give storedAs a synchronous one/);
});

test.each([
  ['a Uint8Array', new Uint8Array([2]), '\x02'],
  ['a view into much memory', new Uint8Array(9_000_000).fill(65).subarray(5, 7), 'AA'],
  ['a Buffer', Buffer.from('x'), 'x'],
  ['an ArrayBuffer', new Uint8Array([2]).buffer, '\x02'],
  ['bytes in JSON', [new Uint8Array([2])], '[{"type":"Buffer","data":[2]}]'],
  ['a Float64Array', new Float64Array([1.5]), '[1.5]'],
])('%s is kept', async (_, value, expected) => {
  const driver = drive((app) =>
    app
      .stream('in')
      .map(() => value)
      .keyBy(() => 'k')
      .toTable('t')
      .to('out'),
  );
  await driver.send('in', numbers(1));
  expect(driver.read('out', { value: serializers.string })).toMatchObject([{ value: expected }]);
});

test.each([
  NaN,
  -Infinity,
  new Date(NaN),
  new Set([NaN]),
  new Map([[{}, 1]]),
  new Map([
    [1, 1],
    ['1', 2],
  ]),
  /a/,
  new Error('a'),
  Promise.resolve(),
  [1].values(),
  new Money(1),
  Symbol('a'),
  Math.abs,
])('an output does not lose %o silently', async (part) => {
  const driver = drive(
    (app) =>
      app
        .stream('in')
        .groupByKey()
        .count('n')
        .map(() => ({ part }))
        .to('out'),
    DEAD,
    {},
  );
  await driver.send('in', numbers(1));
  expect(values(driver)).toEqual([]);
  expect(driver.read('dead')[0].headers['dead-letter.error']).toMatch(/JSON cannot hold/);
});

test.each([
  [() => 0, (sum, { n }) => sum + n, [1, 3]],
  [() => ({ total: 0 }), (sum, { n }) => ({ total: sum.total + n }), [{ total: 1 }, { total: 3 }]],
])(
  'the record that would make a sum NaN fails, and the sum goes on (%#)',
  async (initial, add, sums) => {
    const driver = drive(
      (app) => app.stream('in').groupByKey().aggregate('s', { initial, add }).to('out'),
      DEAD,
    );
    await driver.send(
      'in',
      [{ n: 1 }, {}, { n: 2 }].map((value) => ({ key: 'k', value })),
    );
    expect([values(driver), values(driver, 'dead')]).toEqual([sums, [{}]]);
  },
);

test('a converted value is stored with its input, and an older instance can still read it', () => {
  const order = { amount: 19.99, at: new Date(5) };
  const input = { amount: 1999, at: 5 };
  recordSchemaTransformOrigin(order, input);
  expect(schemaTransformOriginOf(decodeStoredValue(encodeStoredValue(order)))?.input).toEqual(
    input,
  );
  for (const value of [order, [order, order], { all: new Map([['k', order]]) }]) {
    const text = encodeStoredValue(value);
    // Release cb5b4500 gives the text after the `!` to devalue.
    expect([parse(text.slice(1)), decodeStoredValue(text)]).toEqual([value, value]);
    expect(encodeStoredValue(decodeStoredValue(text))).toBe(text);
  }
});
