/** Runs costly and damaged schemas and payloads, and prints the outcome and CPU time of each. Its test caps the heap. */
import { parseSchema } from '@relevo/schema/formats';
import { SchemaError } from '@relevo/schema/schema';

const list = (length, make) => Array.from({ length }, (_, index) => make(index));
const named = (length, make, prefix = 'p') =>
  Object.fromEntries(list(length, (index) => [prefix + index, make(index)]));
const nested = (depth, wrap, leaf) => (depth === 0 ? leaf : wrap(nested(depth - 1, wrap, leaf)));
const ref = (index) => ({ $ref: `#/$defs/p${index}` });
const doubling = (leaf, keyword = 'allOf') => ({
  ...ref(0),
  $defs: named(41, (index) =>
    index === 40 ? leaf : { [keyword]: [ref(index + 1), ref(index + 1)] },
  ),
});
const closed = (properties) => ({
  type: 'object',
  properties,
  required: Object.keys(properties).slice(0, 5),
  additionalProperties: false,
});
const textOf = (json) => (typeof json === 'string' ? json : JSON.stringify(json));
let state = 1;
const below = (count) => (state = (state * 48271) % 2147483647) % count;
const $schema = 'https://json-schema.org/draft/2020-12/schema';

/** Each case makes a schema and a payload. With `n` = 1 it makes a slightly wider schema than with 0. */
const CASES = {
  'exponential anyOf': (n) => [doubling({ maximum: n }, 'anyOf'), 5],
  'exponential allOf': (n) => [doubling({ maximum: n }), 0],
  'exponential oneOf': (n) => [doubling({ maximum: n }, 'oneOf'), 0],
  'product of unions': (n) => [
    n
      ? { maximum: 1000 }
      : { allOf: list(60, (i) => ({ anyOf: [{ minimum: i }, { maxLength: i }] })) },
    0,
  ],
  'repeated wide object': (n) => [doubling({ minProperties: 1 - n }), named(124_000, () => 1)],
  'repeated small object': (n) => [doubling({ minProperties: 1 - n }), named(100, () => 1, '')],
  'repeated long string': (n) => [doubling({ maxLength: 4e6 + n }), `"${'é'.repeat(4e6)}"`],
  'repeated long number': (n) => [
    textOf(doubling({ multipleOf: 'N', minimum: -n })).replace('"N"', '7'.repeat(1900)),
    `${'7'.repeat(1900)}e999999`,
  ],
  'repeated fraction': (n) => [doubling({ multipleOf: 1e-20, minimum: -n }), Math.PI],
  'repeated failure': (n) => [doubling({ not: { pattern: 'b'.repeat(99 + n) } }), '"a"'],
  'long names': (n) => [
    doubling({ required: ['a'.repeat(4e5)], properties: { ['a'.repeat(4e5)]: { maximum: n } } }),
    { ['a'.repeat(4e5)]: 0 },
  ],
  'longest allowed names': (n) => [
    doubling({ required: ['a'.repeat(2000)], properties: { ['a'.repeat(2000)]: { maximum: n } } }),
    { ['a'.repeat(2000)]: 0, b: 'b'.repeat(3e5) },
  ],
  'many long names': () => [
    {},
    `{${list(500, (i) => `"${'a'.repeat(16_400)}${1000 + i}":1`).join()}}`,
  ],
  'unique objects': () => [{ uniqueItems: true }, list(83_000, (a) => ({ a }))],
  'unique long strings': () => [
    { uniqueItems: true },
    list(480, (i) => 'a'.repeat(17_000) + (1000 + i)),
  ],
  'unique at each level': () => [
    { uniqueItems: true, items: { $ref: '#' } },
    nested(
      190,
      (x) => [x],
      list(1e5, (i) => i),
    ),
  ],
  'many shapes': () => [{}, list(83_000, (i) => ({ [`k${i}`]: 1 }))],
  'sparse objects': () => [{}, `[${list(83_000, () => '{"1000":1}').join()}]`],
  'few sparse objects': () => [{}, `[${list(22_000, () => '{"1000":1}').join()}]`],
  'many values': () => [{}, `[${'{},'.repeat(2e6)}1]`],
  'many exact numbers': () => [
    { items: { minimum: 0 } },
    `[${list(83_000, (i) => `0.${i}1234567890123456789012`).join()}]`,
  ],
  'many escapes': () => [{}, `"${'\\n'.repeat(4e6)}"`],
  'many blanks': () => [{}, `${'\n'.repeat(8e6)}x`],
  'deep payload': () => [{}, '['.repeat(1e5) + ']'.repeat(1e5)],
  'deep recursion': (n) => [
    nested(90, (x) => ({ anyOf: [x] }), { maximum: n, items: { $ref: '#' } }),
    nested(199, (x) => [x], 0),
  ],
  'long chain': (n) => [
    { ...ref(0), $defs: named(5000, (i) => (i < 4999 ? { items: ref(i + 1) } : { maximum: n })) },
    [],
  ],
  unevaluated: (n) => [
    {
      ...doubling({ additionalProperties: { maximum: n } }, 'anyOf'),
      $schema,
      unevaluatedProperties: false,
    },
    named(90, () => 0),
  ],
  backtracking: () => [{ pattern: '^(a+)+$' }, `"${'a'.repeat(8e6)}!"`],
  'exponential DFA': () => [
    { pattern: 'a[ab]{40}c' },
    `"${list(1e6, () => 'ab'[below(2)]).join('')}"`,
  ],
  'wide alphabet': () => [
    { pattern: '[\\p{Sc}\\p{Lt}\\s]x' },
    `"${list(1e6, (i) => String.fromCodePoint(0x10000 + i)).join('')}"`,
  ],
  'nested look-ahead': () => [{ pattern: '(?=.*(?=.*(?=.*b)))' }, `"${'a'.repeat(1e5)}"`],
  'large counts': () => [{ pattern: '((a{999}){999}){999}' }, 0],
  'deep groups': () => [{ pattern: '('.repeat(4900) + ')'.repeat(4900) }, 0],
  'many patterns': (n) => [
    { patternProperties: named(3000 + n, () => true) },
    named(3000, () => 0, 'q'),
  ],
  'many subschemas': () => [{ anyOf: list(240_000, () => ({})) }, 0],
  'large enum': (n) => [{ enum: list(100_000 + n, (i) => i) }, 0],
  'ordinary: 5,000 properties': (n) => [
    closed(named(5000 + n, () => ({ type: 'string' }))),
    named(5000, () => ''),
  ],
  'ordinary: 200 events': (n) => [
    {
      oneOf: list(200, (i) =>
        closed({ kind: { const: `k${i}` }, ...named(10 + n, () => ({ type: 'string' })) }),
      ),
    },
    { kind: 'k199', ...named(10, () => '') },
  ],
  'ordinary: recursive union': (n) => [
    {
      oneOf: list(20 + n, (i) => ({
        ...closed({ left: { $ref: '#' }, op: { const: i } }),
        required: ['op'],
      })),
    },
    nested(150, (left) => ({ left, op: 19 }), { op: 0 }),
  ],
};

function timed(work) {
  const before = process.cpuUsage();
  let result;
  try {
    result = work();
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    result = error;
  }
  return { result, ms: Math.round(process.cpuUsage(before).user / 1000) };
}

function run(text, otherText, bytes) {
  const steps = [text, otherText].map((each) =>
    timed(() => parseSchema('JSON', { text: each, imports: [] })),
  );
  const [schema, other] = steps.map(({ result }) => result);
  if (!(schema instanceof Error || other instanceof Error)) {
    steps.push(
      timed(() => schema.check({ bytes, message: [] })),
      timed(() => other.incompatibilities(schema)[0]),
      timed(() => other.warnings(schema)[0]),
    );
  }
  return {
    ms: steps.map(({ ms }) => ms),
    messages: steps.flatMap(({ result }) => result?.message?.slice(0, 60) ?? []),
  };
}

/**
 * A case may take a second. But a shared host's memory can be several times slower for minutes, so
 * a case above that is compared with 20 million random reads, which take about a second otherwise.
 */
function report(name, { ms, messages }) {
  const limitMs = Math.max(...ms) < 1000 ? 1000 : Math.max(1000, timed(readAtRandom).ms);
  console.log(JSON.stringify({ name, ms, limitMs, messages }));
}

function readAtRandom() {
  const size = 2 ** 19;
  // This linear congruential generator visits every index.
  const next = new Int32Array(size).map((_, index) => (index * 1664525 + 1013904223) % size);
  let at = 0;
  for (let count = 0; count < 20e6; count++) at = next[at];
  return at;
}

/** The arguments name the cases to run. Without any, all run. */
const isWanted = (name) => process.argv.length === 2 || process.argv.includes(name);

for (const [name, make] of Object.entries(CASES)) {
  if (!isWanted(name)) continue;
  const [text, json] = make(0).map(textOf);
  report(name, run(text, textOf(make(1)[0]), Buffer.from(json)));
}

const KEYWORDS =
  `$ref $id id $anchor $defs $schema type enum const allOf anyOf oneOf not if then items prefixItems contains minContains properties
  patternProperties additionalProperties unevaluatedProperties unevaluatedItems dependencies required pattern minimum multipleOf maxLength __proto__ default`.split(
    /\s+/,
  );
const LEAVES = [
  true,
  false,
  {},
  {},
  null,
  -1,
  2,
  1e300,
  '#',
  '#/not',
  '#/%',
  '#a',
  'a',
  '//[',
  'urn:a',
  '(',
  'object',
  $schema,
];
const junk = (depth) => {
  if (depth === 0 || below(5) === 0) return LEAVES[below(LEAVES.length)];
  const values = list(1 + below(2), () => junk(depth - 1));
  return below(5) === 0
    ? values
    : Object.fromEntries(values.map((value) => [KEYWORDS[below(KEYWORDS.length)], value]));
};
const junkSchema = () => textOf({ ...(below(2) && { $schema }), ...junk(1 + below(3)) });
if (isWanted('random keywords')) {
  const times = list(50_000, () =>
    Math.max(...run(junkSchema(), junkSchema(), Buffer.from(JSON.stringify(junk(3)))).ms),
  );
  report('random keywords', { ms: [Math.max(...times)], messages: [] });
}
