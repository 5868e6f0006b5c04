import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { RecordCursor } from '@relevo/record/records';
import { compileSearchFilter } from '../src/inspection/record-filter.ts';
import { FilterTimeoutError } from '../src/inspection/throttled-partition-scanner.ts';

const UUID = '123e4567-e89b-12d3-a456-426614174000';
const hex = (digits: string) => Buffer.from(digits.replaceAll('-', ''), 'hex');

async function matches(filter: object, fields: object) {
  const record = {
    partition: 0,
    offset: 7,
    leaderEpoch: 0,
    timestampMs: 0,
    key: undefined,
    value: undefined,
    headers: [],
  };
  try {
    return (await compileSearchFilter({ ignoreCase: false, ...filter })).matches({
      ...record,
      ...fields,
    });
  } catch (error) {
    // A busy machine sets off the watchdog. A search tries again too.
    if (error instanceof FilterTimeoutError) return matches(filter, fields);
    throw error;
  }
}

test.each([
  'value.id == 1234567890123456002 && value.id != 1234567890123456000',
  'value.id in [1234567890123456002] && string(value.id) == "1234567890123456002"',
  'value.max == 18446744073709551615u && -value.max == -18446744073709551615',
  'value.id + value.qty == 1234567890123456005 && value.id % 10 == 2',
  'value.qty + 1 == 4 && 1 - value.qty == -2 && value.qty % 2 == 1 && value.qty + 1u == 4',
  'value.qty / 2 == 1.5 && offset * 0.5 == 3.5 && value.list[value.qty - 2] == 1e21',
  'value.total * 1.2 == 12.0 && value.qty / value.total == 0.3 && type(value.qty) == double',
  'value.id / value.max > 0.06 && value.id * value.id > 1e36 && value.id * 1.5 > 1e18',
  'offset / 2 == 3 && int(value.qty) / 2 == 1 && value.qty / 0.0 > 1e300',
  'value.car.constructor == "Ferrari"',
  'has(value.note) && "note" in value && !has(value.other)',
  'value.list[0] == "1234567890123456002"',
])('%s', async (cel) => {
  const value =
    Buffer.from(`{"id":1234567890123456002,"max":18446744073709551615,"qty":3,"total":10,
    "note":null,"car":{"constructor":"Ferrari"},"list":["1234567890123456002",1e21]}`);
  expect(await matches({ cel }, { value })).toBe(true);
});

test.each([
  ['Müller', String.raw`{"name":"M\u00fcller"}`, true],
  ['"größe":1', String.raw`{"gr\u00F6\u00DFe":1}`, true],
  ['😀 a/b "c"', String.raw`["\ud83d\ude00 a\/b \"c\""]`, true],
  ['ΟΣ', 'ΟΣΑ', true],
  [String.raw`M\u00fc`, String.raw`"M\u00fcller"`, true],
  ['Müller', String.raw`"M\\u00fcller"`, false],
  ['\n', String.raw`C:\new`, false],
])('the text %j in %s: %s', async (text, stored, expected) => {
  const value = Buffer.from(stored);
  for (const fields of [{ value }, { key: value }, { headers: [{ key: 'h', value }] }])
    for (const ignoreCase of [false, true])
      expect(await matches({ text, ignoreCase }, fields)).toBe(expected);
});

test.each([
  [{ key: '42' }, '0000002a', true],
  [{ key: '4' }, '0000002a', false],
  [{ key: '-2' }, 'fffffffffffffffe', true],
  [{ key: '9007199254740993' }, '0020000000000001', true],
  [{ key: '9007199254740992' }, '0020000000000001', false],
  [{ key: UUID.toUpperCase() }, UUID, true],
  [{ text: 'e89b-12d3' }, UUID, true],
  [{ text: '163' }, '61626364', false],
  [{ cel: `typedKey == "${UUID}"` }, UUID, true],
])('%j and the binary key %s: %s', async (filter, key, expected) => {
  expect(await matches(filter, { key: hex(key) })).toBe(expected);
});

test('the search of stored bytes passes over no match, and over every key that lacks the text', async () => {
  const word = fc.string({ unit: fc.constantFrom('x', 'y'), maxLength: 4 });
  const padding = fc.constantFrom('', 'z'.repeat(70));
  const part = fc.tuple(padding, word).map((both) => both.join(''));
  const records = fc.array(fc.tuple(fc.option(part), part), { minLength: 1 });
  const property = fc.asyncProperty(records, part, async (stored, wanted) => {
    fc.pre(wanted !== '');
    const builder = new BatchBuilder();
    for (const [key, value] of stored) builder.append(key, value, [], 0);
    const cursor = new RecordCursor(builder.build({}, crc32c));
    const byKey = await compileSearchFilter({ key: wanted, ignoreCase: false });
    const byText = await compileSearchFilter({ text: wanted, ignoreCase: false });
    for (const [key, value] of stored) {
      cursor.next();
      const isInKey = key?.includes(wanted) ?? false;
      expect(byKey.isCandidate(cursor)).toBe(isInKey);
      if (isInKey || value.includes(wanted)) expect(byText.isCandidate(cursor)).toBe(true);
    }
  });
  await fc.assert(property);
});

test('the search of stored bytes finds a text however JSON has escaped it', async () => {
  const spellings = { x: ['x', '\\u0078'], '"': ['\\"', '\\u0022'], '/': ['/', '\\/'] };
  const character = fc.tuple(fc.constantFrom(...Object.keys(spellings)), fc.constantFrom(0, 0, 1));
  const property = fc.asyncProperty(fc.array(character, { minLength: 1 }), async (characters) => {
    const text = characters.map(([plain]) => plain).join('');
    const stored = `"${characters.map(([plain, at]) => spellings[plain][at]).join('')}"`;
    const builder = new BatchBuilder();
    builder.append(null, stored, [], 0);
    builder.append(null, String.raw`"y\ny"`, [], 0);
    const cursor = new RecordCursor(builder.build({}, crc32c));
    const { isCandidate } = await compileSearchFilter({ text, ignoreCase: false });
    expect(cursor.next() && isCandidate(cursor)).toBe(true);
    if (text.includes('x')) expect(cursor.next() && isCandidate(cursor)).toBe(false);
  });
  await fc.assert(property);
});
