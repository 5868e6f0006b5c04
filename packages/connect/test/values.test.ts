import { DEBEZIUM_UNAVAILABLE_VALUE, keyColumnValuesOf, sinkRowOf } from '../src/changes.ts';
import { RefusedError } from '../src/errors.ts';
import { decode, encode, stringifyJsonLosslessly, parseJson } from '../src/values.ts';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';

test('a number keeps its value and its scale, wherever it is', async () => {
  const numbers = fc.stringMatching(/^-?[1-9]\d{0,24}(\.\d{1,20})?([eE][+-]?\d{1,3})?$/);
  const odd = ['9007199254740993', '1.10', '1e400', '0.0000001', '-0.0'];
  await fc.assert(
    fc.property(numbers, (n) => {
      for (const text of [n, `[${n}]`, `[1,${n}]`, `{"a":${n}}`])
        expect(stringifyJsonLosslessly(parseJson(text))).toBe(text);
    }),
    { examples: odd.map((n) => [n]) },
  );
  expect(parseJson('[ 1.5,\n 9007199254740993 ]')).toEqual([1.5, 9007199254740993n]);
});

test.each([
  '{"isLosslessNumber":true,"value":"x","n":1.10}',
  '{"__proto__":{"a":1},"n":1}',
  '{"__proto__":{"a":1},"n":1.10}',
  '{not json',
  '"quoted"',
  '007',
  '',
  '\uFEFFtext',
])('%j passes through a transform unchanged', (text) => {
  expect(String(encode(decode(Buffer.from(text))))).toBe(text);
});

test('bytes stay bytes, and are base64 inside JSON', () => {
  const bytes = Buffer.from([0, 0xff, 0xfe]).subarray(1);
  expect([encode(decode(bytes)), encode(decode(null))]).toEqual([bytes, null]);
  expect(
    stringifyJsonLosslessly({ bytes, gone: undefined, list: [undefined], at: new Date(0) }),
  ).toBe('{"bytes":"//4=","list":[null],"at":"1970-01-01T00:00:00.000Z"}');
});

const record = (value, key = null) => ({ key: encode(key), value: encode(value) });
const change = (op, after) => ({ before: null, after, source: {}, op });

test.each([
  ['a tombstone', null, null],
  [
    'a row that only resembles an envelope',
    { op: 'd', after: 1, source: 'web' },
    { op: 'd', after: 1, source: 'web' },
  ],
  [
    'an update without its large value',
    change('u', { id: 1, note: null, text: DEBEZIUM_UNAVAILABLE_VALUE }),
    { id: 1, note: null },
  ],
  ['a deletion', change('d', null), null],
  ["MongoDB's document", change('c', '{"_id":9007199254740993}'), { _id: 9007199254740993n }],
])('the row of %s', (_, value, row) => expect(sinkRowOf(record(value))).toEqual(row));

test.each([['text'], [[1]], [change('t', null)], [change('c', null)]])(
  '%j is no row, and deletes nothing',
  (value) => {
    expect(() => sinkRowOf(record(value))).toThrow(RefusedError);
  },
);

test('a key comes from the row, else from the record', () => {
  expect(keyColumnValuesOf(record(null, { a: 1, b: 2 }), { a: 0 }, ['a', 'b'])).toEqual([0, 2]);
  expect(keyColumnValuesOf(record(null, 'k'), null, ['id'])).toEqual(['k']);
  expect(() => keyColumnValuesOf(record(null, 'k'), null, ['a', 'b'])).toThrow('has "a"');
  expect(() => keyColumnValuesOf(record(null), {}, ['constructor'])).toThrow(RefusedError);
});
