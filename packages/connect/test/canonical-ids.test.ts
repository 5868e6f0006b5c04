import { CanonicalMongoIds } from '../src/connectors/mongodb/canonical-ids.ts';
import { expect, test } from 'vitest';

const long = (digits) => `{"$numberLong":"${digits}"}`;
const decimal = (digits) => `{"$numberDecimal":"${digits}"}`;

test.each([
  [['7', '7.0', long(7), decimal('7.00'), decimal('0.7E+1')]],
  [['0', '-0.0', long(0), decimal('-0E+3')]],
  [['-1.5', decimal('-1.50')]],
  [[long(2n ** 60n), '1152921504606847000.0', decimal('1152921504606846976.0')]],
  [[long(-5e12), decimal('-5E+12')]],
  [['{"$numberDouble":"NaN"}', decimal('NaN')]],
  [['"a"', '{"$symbol":"a"}']],
  [[`{"a":1,"b":[${long(2)}]}`, '{"a":1.0,"b":[2]}']],
  [['"Zoë"', '"ZOE\u0308"'], { strength: 2 }],
  [['"Søren"', '"soren"'], { strength: 1 }],
  [['"a07"', '"a7"'], { numericOrdering: true }],
])('%j have one text, whichever comes first, also after a restart', (equal, collation?) => {
  for (const first of equal) {
    const ids = new CanonicalMongoIds({}, collation);
    const text = ids.of(first);
    for (const id of equal)
      expect(new CanonicalMongoIds(ids.numberTypes, collation).of(id)).toBe(text);
  }
});

test.each([
  [[long(1), long(2n ** 63n - 1n), long(-1e15)]],
  [['1', long(2 ** 40), '0.1']],
  [['1.0', '1e+21', '5e-324']],
  [['"1.0"', '"A\\"1"', '{"$date":{"$numberLong":"-1"}}', '3', '{"1.0":"B"}']],
])('%j stay as they are, so their partitions are those of their keys', (given) => {
  const ids = new CanonicalMongoIds();
  expect(given.map((id) => ids.of(id))).toEqual(given);
});
