import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { transformSync } from 'esbuild';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { adaptStandardSchemaForTopic } from '@relevo/schema/json/standard';
import { jsonSchema } from '@relevo/schema/json/typed';
import { generateJsonSchemaTypeScript } from '@relevo/schema/json/typescript';
import { PayloadError, SchemaError } from '@relevo/schema/schema';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from '../rules/compiler.ts';
import { parsed, payload } from '../../packages/schema/test/json-generators.ts';

/** Writes a value, lets the broker's check see it, and reads it. */
function roundTrip(
  schema: z.ZodType,
  value: unknown,
  reader = schema,
): { stored: unknown; read: unknown } {
  const typed = adaptStandardSchemaForTopic(schema);
  const written = typed.encode(value);
  expect(parsed(typed.definition.text).check(written)).toBeUndefined();
  return {
    stored: JSON.parse(Buffer.from(written.bytes).toString()),
    read: adaptStandardSchemaForTopic(reader).reader(undefined)(written),
  };
}
const registered = (schema: z.ZodType) =>
  parsed(adaptStandardSchemaForTopic(schema).definition.text);

describe('standardSchema', () => {
  const date = z.iso.datetime().transform((text) => new Date(text));
  const at = '2026-01-02T03:04:05.000Z';

  describe.each([z.object, z.strictObject])(
    'a new optional field works in both directions: %#',
    (object) => {
      const wrappers: [string, (item: z.ZodObject) => z.ZodType, (item: object) => unknown][] = [
        ['at the top', (item) => item, (item) => item],
        ['in a nullable item', (item) => z.array(item.nullable()), (item) => [item, null]],
        [
          'in a map',
          (item) => z.record(z.string(), item.meta({ id: 'Item' })),
          (item) => ({ item }),
        ],
        ['in a tuple', (item) => z.tuple([item]), (item) => [item]],
        ['in a union', (item) => z.union([z.strictObject({}), item]), (item) => item],
        [
          'in a tagged union',
          (item) => z.discriminatedUnion('kind', [z.object({ kind: z.literal('b') }), item]),
          (item) => item,
        ],
        [
          'in an intersection',
          (item) => item.and(z.object({ n: z.int() })),
          (item) => ({ ...item, n: 1 }),
        ],
      ];
      test.each(wrappers)('%s', (_, schema, value) => {
        const kind = z.literal('a');
        const old = schema(object({ kind }));
        const next = schema(
          object({ kind, note: z.string().optional(), count: z.int().default(1) }),
        );
        expect(registered(next).incompatibilities(registered(old))).toEqual([]);
        expect(roundTrip(old, value({ kind: 'a' }), next).read).toEqual(
          value({ kind: 'a', count: 1 }),
        );
        expect(roundTrip(next, value({ kind: 'a', note: '' }), old).read).toEqual(
          value({ kind: 'a' }),
        );
      });
    },
  );

  test.each<[z.ZodType, unknown, unknown, unknown]>([
    [z.number().transform((n) => n * 2), 2, 2, 4],
    [z.object({ at: date }), { at, secret: 1 }, { at }, { at: new Date(at) }],
    [z.codec(z.string(), z.bigint(), { decode: BigInt, encode: String }), '5', '5', 5n],
    [z.string().transform((text): unknown => JSON.parse(text)), '"a"', '"a"', 'a'],
    [z.string().trim().max(1), ' a ', 'a', 'a'],
    [z.tuple([z.string().trim().max(1), date]), [' a', at], ['a', at], ['a', new Date(at)]],
    [z.float64(), 1e300, 1e300, 1e300],
    [z.coerce.number(), '5', 5, 5],
    [z.object({ a: z.int().optional() }), { a: undefined }, {}, {}],
    [z.looseObject({}), { a: 1e21 }, { a: 1e21 }, { a: 1e21 }],
  ])('a transform takes effect once: %#', (schema, value, stored, read) => {
    expect(roundTrip(schema, value)).toEqual({ stored, read });
  });

  test('a computed default is stored or refused, and makes no new version', () => {
    const schema = z.object({ id: z.uuid().default(() => randomUUID()), at: date });
    expect(roundTrip(schema, { at }).stored).toHaveProperty('id');
    expect(registered(schema).canonical).toBe(registered(schema).canonical);
    const before = z.object({ n: z.number().default(Math.random).transform(String) });
    expect(roundTrip(before, {}).stored).toEqual({ n: expect.any(Number) });
    const unstable = z.object({ n: z.string().transform(Number).default(Math.random) });
    expect(() => roundTrip(unstable, {})).toThrow('computed default');
  });

  test.each<[z.ZodType, string, string]>([
    [z.hostname(), 'example.com', `${'a.'.repeat(130)}a`],
    [z.iso.duration(), 'P1DT2H', 'P1DT'],
    [z.emoji(), '😀', '1'],
    [z.email(), 'a@example.com', 'a@'],
    [z.iso.datetime(), at, '2026-02-30T00:00:00Z'],
  ])("the broker checks zod's patterns: %#", (schema, good, bad) => {
    expect(roundTrip(schema, good).read).toBe(good);
    expect(registered(schema).check(payload(`"${bad}"`))?.message).toContain('is no valid');
  });

  test.each<[z.ZodType, string]>([
    [z.date(), 'z.iso.datetime()'],
    [z.bigint(), 'BigInt'],
    [z.string().regex(/(a)\1/), 'back-references'],
    [z.string().refine(async () => true), 'synchronous'],
    [z.string().transform(async () => 1), 'synchronous'],
  ])('what cannot work is refused at the definition: %#', (field, message) => {
    expect(() => adaptStandardSchemaForTopic(z.object({ field }))).toThrow(message);
  });

  test('a transform that throws marks the record as invalid, but a promise does not', () => {
    const read = (schema: z.ZodType) => () =>
      adaptStandardSchemaForTopic(schema).reader(undefined)(payload('"a"'));
    expect(read(z.string().transform(BigInt))).toThrow(PayloadError);
    expect(read(z.string().refine(() => Promise.resolve(true)))).toThrow(SchemaError);
  });

  test('no value is changed silently', () => {
    const { encode, reader } = adaptStandardSchemaForTopic(z.strictObject({ a: z.unknown() }));
    for (const a of [new Date(), new Map(), NaN, 1n, [undefined]])
      expect(() => encode({ a })).toThrow('JSON cannot hold');
    expect(() => reader(undefined)(payload('{"a":9007199254740993}'))).toThrow(
      'a: has more digits',
    );
    expect(reader(undefined)(payload('{"a":1,"b":9007199254740993}'))).toEqual({ a: 1 });
  });

  test('a preprocess sees the old names', () => {
    const renaming = z.preprocess((old: { a: number }) => ({ b: old.a }), z.object({ b: z.int() }));
    expect(roundTrip(z.object({ a: z.int() }), { a: 1 }, renaming).read).toEqual({ b: 1 });
  });
});

describe('jsonSchema', () => {
  const order = jsonSchema<{ cents: number; tags?: string[] }>(
    {
      type: 'object',
      description: '*/ throw 1; /*\n@ts-expect-error',
      properties: {
        cents: { $ref: 'cents.json' },
        tags: { type: 'array', items: { enum: ['a', '"`${b}\u2028'] }, default: [] },
        parent: { anyOf: [{ $ref: '#' }, { type: 'null' }] },
        'a "pair"': {
          type: 'array',
          items: [{ type: 'string' }, { type: ['number', 'null'] }],
          minItems: 1,
          additionalItems: false,
        },
        counts: { type: 'object', additionalProperties: { type: 'integer' }, default: null },
      },
      required: ['cents'],
      additionalProperties: false,
    },
    { references: [{ name: 'cents.json', schema: jsonSchema({ type: 'integer' }) }] },
  );

  test('readers drop unknown properties, and get their own copy of each valid default', () => {
    const read = order.reader(undefined);
    read(order.encode({ cents: 1 })).tags?.push('a');
    expect(read(payload({ cents: 1, later: 2 }))).toEqual({ cents: 1, tags: [] });
    expect(() => read(payload({}))).toThrow('cents: is required');
    expect(() => order.encode({ cents: 0.5 })).toThrow('cents: expected integer');
  });

  test('generated code has the same definition, and types that refuse mistakes', () => {
    const { imports, code } = generateJsonSchemaTypeScript('Order', order.definition);
    const module = { exports: { OrderSchema: { definition: {} } } };
    runInNewContext(transformSync(code, { loader: 'ts', format: 'cjs' }).code, {
      module,
      jsonSchema,
    });
    expect(module.exports.OrderSchema.definition).toEqual(order.definition);

    const mistakes = [
      'tags: ["c"]',
      'parent: {}',
      'counts: { a: "" }',
      `'a "pair"': []`,
      'cent: 1',
    ];
    const source = [
      ...imports,
      code,
      `OrderSchema.encode({ cents: 1, tags: ['a'], parent: { cents: 2, parent: null }, 'a "pair"': [''], counts: { a: 1 } });`,
      ...mistakes.map(
        (mistake) => `// @ts-expect-error\nOrderSchema.encode({ cents: 1, ${mistake} });`,
      ),
    ].join('\n');
    const file = join(ROOT, 'generated.ts');
    expect(
      inUsersProject(new Map([[file, source]]), ({ program }) =>
        program.getSemanticDiagnostics(file),
      ),
    ).toEqual([]);
  });
});
