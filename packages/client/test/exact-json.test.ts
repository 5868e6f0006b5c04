/** The JSON serializers are exact, or they fail and name the field. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { serializers } from '@relevo/client';

const json = serializers.json<unknown>();
const read = (text: string, serializer = json): unknown =>
  serializer.deserialize(Buffer.from(text));
const failure = (message: RegExp): unknown =>
  expect.objectContaining({
    code: 'SERIALIZATION_FAILED',
    message: expect.stringMatching(message),
  });

class Secret {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

test.each([
  ['{"after":{"id":9007199254740993}}', /after\.id.*bigintJson/],
  ['{"ids":[1,-9007199254740993]}', /ids\[1\]/],
  ['9007199254740993', /bigintJson/],
  ['{"size":1e999}', /size/],
])('%s is not rounded', (text, message) => {
  expect(() => read(text)).toThrow(failure(message));
});

test('bytes that are not UTF-8 are not replaced', () => {
  expect(() => json.deserialize(Buffer.from('"caf\xe9"', 'latin1'))).toThrow(failure(/UTF-8/));
  expect(read('"\ufffd"')).toBe('\ufffd');
});

test.each([
  [NaN],
  [-Infinity],
  [1n],
  [new Map([['a', 1]])],
  [new Set([1])],
  [new Uint8Array(1)],
  [new ArrayBuffer(1)],
  [new Date(NaN)],
  [new Error('lost')],
  [new Secret()],
  [Promise.resolve(1)],
  [Symbol('lost')],
  [Math.abs],
  [{ toJSON: () => NaN }],
])('%o is not written as something else', (part) => {
  expect(() => json.serialize({ order: { items: [{ part }] } })).toThrow(
    failure(/JSON cannot hold .* "order\.items\[0\]\.part"/),
  );
  expect(() => json.serialize(part)).toThrow(failure(/JSON cannot hold/));
});

test('undefined does not become null in an array, nor the whole value', () => {
  expect(() => json.serialize({ ids: [1, undefined] })).toThrow(failure(/"ids\[1\]"/));
  expect(() => json.serialize({ toJSON: () => undefined })).toThrow(failure(/JSON cannot hold/));
});

test('toJSON, public fields, omitted undefined and long decimals are as in JavaScript', () => {
  class Order {
    readonly id = 1;
  }
  for (const part of [new Date(0), Buffer.from('a'), new URL('a:b'), new Order(), undefined])
    expect(json.serialize({ part })).toBe(JSON.stringify({ part }));
  expect(read('[0.12345678901234567890123,"9007199254740993"]')).toEqual([
    0.123_456_789_012_345_68,
    '9007199254740993',
  ]);
});

test('each number that is written is read back', async () => {
  const numbers = fc.oneof(
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.bigInt({ min: -(2n ** 72n), max: 2n ** 72n }).map(Number),
  );
  await fc.assert(
    fc.property(numbers, (n) => {
      expect(read(String(json.serialize({ n })))).toEqual({ n: n + 0 });
    }),
  );
});

test('bigintJson reads and writes large integers with all their digits', () => {
  const exact = serializers.bigintJson<unknown>();
  const text = '{"id":9007199254740993,"more":[-9007199254740992,5,0.5,"9007199254740993"]}';
  const value = { id: 2n ** 53n + 1n, more: [-(2n ** 53n), 5, 0.5, '9007199254740993'] };
  expect(read(text, exact)).toEqual(value);
  expect(exact.serialize(value)).toBe(text);
  expect(() => exact.serialize({ total: NaN })).toThrow(failure(/"total"/));
  expect(() => read('{"size":1e999}', exact)).toThrow(failure(/size/));
});
