import { isJson } from '@relevo/http-api/json-check';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';

function parses(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

const PIECES = [
  ...'{}[]:,"\\ \n\t\0u0 19-+.eEé/bx\x7f\xa0'.split(''),
  'true',
  'false',
  'null',
  '\\u00e9',
  '"a"',
];
const piece = fc.constantFrom(...PIECES);
const valid = fc
  .tuple(fc.jsonValue(), fc.nat(2))
  .map(([value, indent]) => JSON.stringify(value, null, indent));
const damaged = fc
  .tuple(valid, fc.nat(), fc.nat(2), fc.string({ unit: piece, maxLength: 2 }))
  .map(
    ([text, at, cut, added]) =>
      text.slice(0, at % text.length) + added + text.slice((at % text.length) + cut),
  );

test('it accepts what JSON.parse accepts, and nothing else', () =>
  fc.assert(
    fc.property(
      fc.oneof(valid, damaged, damaged, fc.string({ unit: piece, maxLength: 6 })),
      (text) => {
        const bytes = Buffer.from(text);
        expect(isJson(bytes)).toBe(parses(bytes.toString()));
      },
    ),
    { numRuns: 20_000 },
  ));

test('it refuses what is beyond the limits', () => {
  const nested = (depth: number) => Buffer.from('['.repeat(depth) + ']'.repeat(depth));
  const list = (length: number) => Buffer.from(JSON.stringify(Array.from({ length }, () => 0)));
  expect([nested(256), nested(257), list(1e6), list(1e6 + 1)].map(isJson)).toEqual([
    true,
    false,
    true,
    false,
  ]);
});
