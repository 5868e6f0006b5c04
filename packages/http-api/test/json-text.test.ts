import {
  RawJson,
  whyJsonTooComplex,
  stringifyWithRawJson,
  lazyRawJsonMembers,
} from '@relevo/http-api/json-text';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';

const tricky = fc.string({ unit: fc.constantFrom(...'\\"{}[]:, a'.split('')) });
const value = fc.oneof(tricky, fc.jsonValue(), fc.dictionary(tricky, fc.array(tricky)));

test('the text of each member is found, whatever its strings contain', () =>
  fc.assert(
    fc.property(fc.dictionary(tricky, value), fc.nat(2), (object, indent) => {
      const ofObject = lazyRawJsonMembers(() => JSON.stringify(object, null, indent));
      const ofArray = lazyRawJsonMembers(() => JSON.stringify(Object.values(object), null, indent));
      Object.entries(object).forEach(([name, member], index) => {
        expect(JSON.stringify(JSON.parse(ofObject(name)))).toBe(JSON.stringify(member));
        expect(ofArray(index)).toBe(ofObject(name));
      });
      expect(stringifyWithRawJson([object, new RawJson('1.10')])).toBe(
        `[${JSON.stringify(object)},1.10]`,
      );
    }),
  ));

test('brackets count towards the limits only outside strings', () => {
  expect(whyJsonTooComplex(`"${'['.repeat(257)}`)).toBeUndefined();
  expect(whyJsonTooComplex('['.repeat(257))).toMatch(/nested/);
  expect(whyJsonTooComplex(`[${'0,'.repeat(1_000_000)}0]`)).toMatch(/values/);
});
