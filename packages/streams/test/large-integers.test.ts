import { expect, test } from 'vitest';
import { jsonParseLosesDigits } from '../src/large-integers.ts';

test('an integer that would be rounded is found at each place in the text', () => {
  for (let before = 0; before < 50; before++) {
    const json = (digits) => `[${' '.repeat(before)}123456789012345,${digits}]`;
    expect(jsonParseLosesDigits(json('9007199254740993'))).toBe(true);
    expect(jsonParseLosesDigits(json('9007199254740991'))).toBe(false);
    expect(jsonParseLosesDigits(`${' '.repeat(before)}9007199254740993`)).toBe(true);
  }
});
