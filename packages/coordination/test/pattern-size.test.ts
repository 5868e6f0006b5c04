import { estimateRegexProgramSize } from '#compiled/groups/pattern-size';
import { CompiledTopicPatternCache } from '#compiled/groups/compiled-topic-pattern-cache';
import * as fc from 'fast-check';
import { RE2JS, RE2JSSyntaxException } from 're2js';
import { expect, test } from 'vitest';

const PATTERNS = [
  'orders',
  String.raw`logs-(eu|us)-.*\.v[0-9]+`,
  '(a?){100}',
  '((ab{3}){4}c){5,}',
  '.{0,999}x{2}',
  String.raw`\p{Greek}{20}\x{1F600}{2}\.{3}`,
  '[]a{5}]{7}[^]({3}]',
  '[[:alpha:]]{9}[a\\]{4}]{2}',
  '(?i)(?P<name>abc){10}',
  'a{,5}',
];

test.each(PATTERNS)('the estimate for %s is not far from what it compiles to', (pattern) => {
  const size = RE2JS.compile(pattern).matcher('').numberOfInstructions;
  expect(estimateRegexProgramSize(pattern)).toBeGreaterThanOrEqual(size);
  expect(estimateRegexProgramSize(pattern)).toBeLessThanOrEqual(size * 4 + 10);
});

const PIECES =
  String.raw`a ab . ^ $ | ( ) (?: () (?i) (?) (?i: (?P<n> * + ? {0} {9} {0,} {2,} {0,7} {01} { }
  [ [^ ] - [: :] [:alpha:] [+-[:] \ \Q \E \Q\E \Q[\E \Q)\E \d \b \pN \x41 \x{41} \101 😀 (abcdefgh) .{30}`.split(
    /\s+/,
  );

test('no pattern compiles to more than its estimate', async () => {
  const text = fc.array(fc.constantFrom(...PIECES), { maxLength: 6 }).map((all) => all.join(''));
  const nested = fc.tuple(text, text).map(([inner, rest]) => `(${inner}){9}${rest}`);
  const isBound = (pattern: string): boolean => {
    const estimate = estimateRegexProgramSize(pattern);
    try {
      return RE2JS.compile(pattern).programSize() <= estimate;
    } catch (error) {
      if (error instanceof RE2JSSyntaxException) return true;
      throw error;
    }
  };
  await fc.assert(fc.property(fc.oneof(text, nested), isBound), { numRuns: 3000 });
});

test.each([
  ['a quoted bracket', String.raw`(?:\Q[\E)?` + '(?:.?){999}'.repeat(10)],
  ['flags before a repetition', `(${'a'.repeat(30)})(?i){999}`],
  ['a range that ends with a bracket', `[+-[:]${'.{999}'.repeat(20)}:]`],
  ['wide ranges in any case', '(?i)' + String.raw`[B-\x{1E942}]`.repeat(2)],
  ['many Unicode classes', `[${String.raw`\pL`.repeat(300)}]`],
])('an expensive pattern with %s is refused before it is compiled', (_what, pattern) => {
  expect(estimateRegexProgramSize(pattern)).toBeGreaterThan(10_000);
  expect(() => new CompiledTopicPatternCache().compile(pattern)).toThrow('too complex');
});

test('only a few large patterns stay compiled', () => {
  const patterns = new CompiledTopicPatternCache();
  const large = '.{999}'.repeat(4);
  const first = patterns.compile(large);
  expect(patterns.compile(large) === first).toBe(true);
  for (let other = 0; other < 10; other++) patterns.compile(`${large}${other}`);
  expect(patterns.compile(large) === first).toBe(false);
});
