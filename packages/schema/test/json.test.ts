import { describe, expect, test } from 'vitest';
import { ExactNumber, exactJsonText, parseExactJson } from '@relevo/schema/exact-json';
import { schemaFindingText } from '@relevo/schema/schema';
import {
  DRAFT_2020 as $schema,
  judgePairs,
  judgePatterns,
  judgePayloads,
  parsed,
  payload,
} from './json-generators.ts';

const [string, integer] = [{ type: 'string' }, { type: 'integer' }];
const closed = (properties: object, required: string[] = []) => ({
  type: 'object',
  properties,
  required,
  additionalProperties: false,
});
const event = (kind: string, more = {}) => closed({ kind: { const: kind }, ...more }, ['kind']);
const verdict = (schema: unknown, json: unknown): string =>
  schemaFindingText(parsed(schema).check(payload(json)) ?? { path: '', message: 'passes' });

test('exact JSON keeps digits, and takes __proto__ as a name', () => {
  const text = '{"__proto__":{"a":1},"n":[9007199254740993,0.10000000000000000001,1e-999,0.1]}';
  expect(exactJsonText(parseExactJson(`\uFEFF${text}\r\n`))).toBe(text);
  expect(parseExactJson('[1.50000000000000000000,1e21]')).toEqual([1.5, new ExactNumber('1e21')]);
});

describe('parsing', () => {
  test.each([
    ['{\n "type": "string",\n}', 'line 3, column 1: expected a name'],
    [
      '{"properties":\n {"a": {"type": "int"}}}',
      'line 2, column 17: properties.a.type: "int" is no type',
    ],
    [{ required: true }, 'must be an array of names'],
    [{ $ref: 'other.json' }, 'is never fetched'],
    [{ $ref: '#/constructor' }, 'points to nothing'],
    [{ anyOf: [{ $ref: '#' }] }, 'form a loop'],
    [{ $schema: 'urn:mine' }, 'only the drafts'],
    [{ $schema, $dynamicRef: '#a' }, 'not supported'],
    [{ prefixItems: [string] }, 'draft 7 would ignore'],
    [{ pattern: '(a)\\1' }, 'back-references'],
    [{ pattern: '\\p{Alnum}' }, 'no such \\p escape'],
    [{ pattern: 'a(' }, 'Unterminated group'],
    ['{"not":'.repeat(300), 'deeper than 200'],
  ])('an invalid schema gets its position and cause: %#', (schema, message) => {
    expect(() => parsed(schema)).toThrow(message);
  });

  test('references are found by name, id and anchor, and their changes count', () => {
    const root = closed({ a: { $ref: 'money.json#/$defs/cents' }, b: { $ref: 'urn:money#cents' } });
    const using = (type: string) =>
      parsed(root, {
        'money.json': { $schema, $id: 'urn:money', $defs: { cents: { $anchor: 'cents', type } } },
      });
    expect(using('integer').check(payload({ a: 1, b: 0.5 }))?.path).toBe('b');
    expect(
      using('integer')
        .incompatibilities(using('number'))
        .map(({ path }) => path),
    ).toEqual(['a', 'b']);
    expect(() => using('long')).toThrow(/^money.json: line 1/);
  });

  test('the stored text ignores formatting, and the normalized one also order', () => {
    const schema = parsed('{ "title": "A",\n "maximum": 9223372036854775807 }');
    expect(schema.canonical).toBe('{"title":"A","maximum":9223372036854775807}');
    expect(schema.normalized()).toBe('{"maximum":9223372036854775807,"title":"A"}');
    expect(schema.recordName([])).toBe('A');
  });
});

describe('payloads', () => {
  const unevaluated = {
    $schema,
    anyOf: [{ properties: { a: string } }, true],
    unevaluatedProperties: false,
  };
  test.each([
    [
      closed({ items: { items: closed({ price: integer }) } }),
      { items: [{}, { price: '1' }] },
      'items[1].price: expected integer, got string',
    ],
    [
      { oneOf: [event('a'), event('b', { n: integer })] },
      { kind: 'b', n: null },
      'n: expected integer',
    ],
    [{ oneOf: [event('a'), event('b')] }, { kind: 'c' }, 'kind: matches no branch'],
    [{ additionalProperties: integer }, { secret: '' }, '*: expected integer'],
    [{ required: ['toString'] }, {}, 'toString: is required'],
    [{ items: integer }, '[1e400]', 'passes'],
    [{ items: integer }, '[1E-400 ]', 'expected integer'],
    [{ multipleOf: 0.01 }, '19.99', 'passes'],
    [{ items: { multipleOf: 0.01 } }, '[19.990000000000000001]', 'no multiple'],
    [
      '{"items":{"maximum":9223372036854775807}}',
      '[9223372036854775807, 9223372036854775808]',
      '[1]: is above',
    ],
    [{ items: integer }, '[1.0,1e400,1e-400]', '[2]: expected integer'],
    [
      { uniqueItems: true },
      '[9007199254740992,9007199254740993,{"a":1,"b":1e30},{"b":10e29,"a":1.0}]',
      '[3]: repeats',
    ],
    [
      { $schema: 'http://json-schema.org/draft-04/schema#', minimum: 1, exclusiveMinimum: true },
      '1',
      'is below',
    ],
    [{ $async: true, 'connect.index': 1, ...string }, '1', 'expected string'],
    [unevaluated, { a: '' }, 'passes'],
    [unevaluated, { a: 1 }, 'a: is not allowed'],
    [
      { $schema, allOf: [{ prefixItems: [true] }], unevaluatedItems: false },
      [1, 2],
      '[1]: is not allowed',
    ],
    [{ pattern: '^(a+)+$' }, `"${'a'.repeat(100)}!"`, 'does not match'],
    [
      { allOf: [{ items: { $ref: '#' } }, { items: { $ref: '#' } }] },
      '['.repeat(60) + ']'.repeat(60),
      'more than 4000000 steps',
    ],
    [{}, '['.repeat(201) + ']'.repeat(201), 'deeper than 200'],
    [{}, '\uFEFF{}', 'byte order mark'],
  ])('the check names the field and the cause: %#', (schema, json, message) => {
    expect(verdict(schema, json)).toContain(message);
  });

  test('JSON text keeps its digits, and is checked on the way in', () => {
    const schema = parsed({ items: { type: 'number' } });
    expect(schema.toJson(schema.fromJson('[\r\n 1.10,\n 9007199254740993]\n'))).toBe(
      '[1.10,9007199254740993]',
    );
    expect(() => schema.fromJson('[1\n2]')).toThrow('line 2, column 1');
    expect(() => schema.fromJson('[null]')).toThrow('[0]: expected number');
  });

  test('the check agrees with ajv and RegExp on generated input', () => {
    expect(judgePayloads(40).accepted).toBeGreaterThan(300);
    expect(judgePatterns(200)).toBeGreaterThan(1000);
  });
});

describe('compatibility', () => {
  const extended = (properties: object) => ({
    $schema,
    allOf: [{ properties }],
    unevaluatedProperties: false,
  });
  const rules = {
    oneOf: [{ required: ['a'] }, { required: ['b'] }],
    not: { required: ['a', 'z'] },
  };
  test.each([
    [closed({ a: string }), closed({ a: string, b: integer }), 'b: the writer may write'],
    [closed({ a: string }, ['a']), closed({ a: string }), 'make it optional'],
    [{ properties: { a: string } }, {}, '"additionalProperties": false'],
    [closed({}), { type: 'object' }, 'leave it open'],
    [{ items: integer }, { items: { type: 'number' } }, '[]: the writer allows number'],
    [string, { anyOf: [string, { type: 'null' }] }, 'allows null'],
    [{ enum: ['a'] }, { enum: ['a', 'b'] }, 'allows "b"'],
    [{ maxLength: 3 }, { maxLength: 4 }, 'maxLength 3'],
    [{ ...integer, exclusiveMinimum: 0 }, { minimum: 1 }, 'only integer'],
    ['{"maximum":9007199254740992}', '{"maximum":9007199254740993}', 'maximum 9007199254740992'],
    [{ multipleOf: 0.3 }, { multipleOf: 0.1 }, 'multipleOf 0.3'],
    [{ ...string, format: 'email' }, string, 'format email'],
    [
      { oneOf: [event('a'), event('b')] },
      { oneOf: [event('c'), event('b', { n: integer }), event('a')] },
      'no branch',
    ],
    [{ oneOf: [integer, { type: 'number' }] }, { type: 'number' }, 'several branches'],
    [closed({ next: { $ref: '#' } }), closed({ next: { $ref: '#' }, n: integer }), 'n: the writer'],
    [
      { ...closed({ a: string, b: string }), ...rules },
      { ...closed({ a: string, b: string, c: string }), ...rules },
      'c: the writer',
    ],
    [extended({ a: string }), extended({ a: string, b: string }), 'b: the writer'],
  ])(
    'a wider schema passes, and the way back is refused with the reason: %#',
    (narrow, wide, message) => {
      expect(parsed(wide).incompatibilities(parsed(narrow))).toEqual([]);
      expect(
        parsed(narrow).incompatibilities(parsed(wide)).map(schemaFindingText).join(),
      ).toContain(message);
    },
  );

  test('what was proved under a failed assumption is proved again', () => {
    const [a, b] = [{ $ref: '#/$defs/a' }, { $ref: '#/$defs/b' }];
    const version = (n: object, first: object) =>
      parsed({ ...closed({ first, second: b }), $defs: { a: closed({ b, n }), b: closed({ a }) } });
    const findings = version(integer, { anyOf: [b, true] }).incompatibilities(version(string, b));
    expect(findings.map(({ path }) => path)).toContain('second.a.n');
  });

  test('ajv accepts the old values after generated changes that pass', () => {
    expect(judgePairs(60).compatible).toBeGreaterThan(30);
  });

  test('another default, scale or name gives a warning', () => {
    const version = (n: number) =>
      parsed({
        properties: {
          a: { default: n },
          b: { oneOf: [{ type: 'null' }, { ...string, 'connect.parameters': { scale: n } }] },
          [`c${n}`]: true,
        },
      });
    expect(
      version(4)
        .warnings(version(2))
        .map(({ path }) => path),
    ).toEqual(['c4', 'a', 'b']);
    expect(version(2).warnings(version(2))).toEqual([]);
  });
});
