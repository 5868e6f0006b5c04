/** What happens to a typed topic when its definition or its library changes. */
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { findVersionDerivedFromSameSchema } from '@relevo/schema/json/derived/versions';
import { adaptStandardSchemaForTopic } from '@relevo/schema/json/standard';
import type { StandardSchema } from '@relevo/schema/json/standard';
import { jsonSchema } from '@relevo/schema/json/typed';
import { zodConstructs } from '../lib/definitions/zod-constructs.ts';
import { RECORDED, ZODS } from '../lib/definitions/zod-versions.ts';
import { parsed, payload } from '../../packages/schema/test/json-generators.ts';

type Version = StandardSchema | string;
const textOf = (version: Version) =>
  typeof version === 'string' ? version : adaptStandardSchemaForTopic(version).definition.text;
const refusals = (reader: Version, writer: Version) =>
  parsed(textOf(reader)).incompatibilities(parsed(textOf(writer)));
const isSame = (definition: Version, registered: Version) =>
  findVersionDerivedFromSameSchema(textOf(definition), [{ text: textOf(registered) }]) !==
  undefined;
const valibot = (field: v.GenericSchema) => toStandardJsonSchema(v.object({ field }));
const catchAll = v.variant('kind', [
  v.object({ kind: v.literal('a') }),
  v.object({ kind: v.string() }),
]);

/** Writes a value, lets the broker's check see it, and reads it. */
function sent(value: unknown, writer: StandardSchema, reader = writer): unknown {
  const { encode, definition } = adaptStandardSchemaForTopic(writer);
  const written = encode(value);
  expect(parsed(definition.text).check(written)).toBeUndefined();
  return adaptStandardSchemaForTopic(reader).reader({ text: definition.text, imports: [] })(
    written,
  );
}

describe("a library's update", () => {
  const derived = new Map<string, Set<string>>();

  test.each(ZODS)('zod %s produces against the schemas of every other version', (_, zod) => {
    for (const [name, [field, ...values]] of Object.entries(zodConstructs(zod))) {
      const definition = zod.object({ field });
      const text = textOf(definition);
      const extended = textOf(definition.extend({ note: zod.string().optional() }));
      const others = derived.get(name) ?? new Set(Object.values(RECORDED[name] ?? {}));
      expect(others.size).toBeGreaterThan(0);
      const usual = adaptStandardSchemaForTopic(definition).encode({ field: values[0] });
      for (const old of others) {
        expect.soft([...refusals(extended, old), ...refusals(old, text)], name).toEqual([]);
        expect.soft(isSame(text, old), name).toBe(true);
        expect.soft(parsed(old).check(usual), name).toBeUndefined();
      }
      for (const value of values)
        expect(sent({ field: value }, definition), name).toEqual(
          definition.parse({ field: value }),
        );
      derived.set(name, others.add(text));
    }
  });

  test("each version's datetime can follow that of the version before", () => {
    const texts = ZODS.map(([, zod]) => textOf(zod.object({ field: zod.iso.datetime() })));
    expect(texts.flatMap((text, at) => refusals(text, texts[at - 1] ?? text))).toEqual([]);
  });

  test('a pattern of a version to come is known by its note', () => {
    const next = textOf(z.object({ field: z.uuid() })).replaceAll('0-9a-fA-F', 'a-fA-F0-9');
    expect(refusals(next, RECORDED['uuid']?.['4.2'] ?? '')).toEqual([]);
  });

  test.each<[string, StandardSchema, string]>([
    ['Valibot 1.2', toStandardJsonSchema(v.pipe(v.string(), v.octal())), '^(?:0o)?[0-7]+$'],
    ['ArkType 2.1', type('string.email'), '^[\\w%+.-]+@[\\d.A-Za-z-]+\\.[A-Za-z]{2,}$'],
  ])('a pattern of %s is known', (_, definition, pattern) => {
    const $schema = 'http://json-schema.org/draft-07/schema#';
    expect(isSame(definition, JSON.stringify({ $schema, type: 'string', pattern }))).toBe(true);
  });

  const kindOf = (kind: object) => ({
    type: 'object',
    properties: { kind },
    required: ['kind'],
    additionalProperties: false,
  });

  test.each<[string, StandardSchema, object]>([
    ['an open object', type('object'), { type: 'object' }],
    [
      'a closed object',
      type('object'),
      { type: 'object', properties: {}, additionalProperties: false },
    ],
    [
      'a last item',
      type(['...', 'number[]', 'null']),
      { type: 'array', minItems: 1, items: { type: 'number' } },
    ],
    [
      'a variant',
      toStandardJsonSchema(catchAll),
      { oneOf: [{ const: 'a' }, { type: 'string' }].map(kindOf) },
    ],
  ])('a version without notes still serves: %s', (_, definition, schema) => {
    const old = JSON.stringify({ $schema: 'http://json-schema.org/draft-07/schema#', ...schema });
    expect([...refusals(definition, old), ...refusals(old, definition)]).toEqual([]);
    expect(isSame(definition, old)).toBe(true);
  });

  test.each<[string, z.ZodType]>([
    ['offset', z.iso.datetime().nullable()],
    ['datetime', z.iso.datetime({ precision: 3 })],
    ['minutes', z.iso.datetime()],
    ['uuid', z.uuidv4()],
    ['email', z.email({ pattern: /@example/ })],
    ['own email', z.email()],
    ['cuid', z.ulid()],
    ['tuple', z.tuple([z.string()])],
    ['startsWith', z.string().startsWith('b')],
  ])('it excuses no narrowing of %s', (name, field) => {
    const current = z.object({ field: zodConstructs(z)[name]?.[0] ?? z.never() });
    for (const old of [...Object.values(RECORDED[name] ?? {}), current]) {
      expect(refusals(z.object({ field }), old)).not.toEqual([]);
      expect(isSame(z.object({ field }), old)).toBe(false);
    }
  });

  test('of two versions with one definition, a program keeps the one that it had', () => {
    const versions = Object.values(RECORDED['email'] ?? {}).map((text) => ({ text }));
    const found = ZODS.map(([, zod]) =>
      findVersionDerivedFromSameSchema(textOf(zod.object({ field: zod.email() })), versions),
    );
    expect(found).toEqual([0, 0, 0, 0, 1].map((index) => versions[index]));
  });
});

describe('a change of a definition', () => {
  const payment = z.object({ cents: z.int() });
  const refund = payment.extend({ reason: z.string() });
  const noted = payment.extend({ note: z.string().optional() });
  const tagged = (one: z.ZodObject) =>
    z.discriminatedUnion('kind', [
      one.extend({ kind: z.literal('a') }),
      payment.extend({ kind: z.literal('b') }),
    ]);

  test.each<[string, z.ZodType, z.ZodType]>([
    ['removing an optional field', noted, payment],
    ['removing a field of a nullable object', refund.nullable(), payment.nullable()],
    ['removing a field of a tagged branch', tagged(noted), tagged(payment)],
    ['allowing offsets', z.iso.datetime(), z.iso.datetime({ offset: true })],
    ['allowing any precision', z.iso.time({ precision: 0 }), z.iso.time()],
    ['allowing any UUID', z.uuidv4(), z.guid()],
  ])('%s is accepted', (_, old, next) => {
    expect(refusals(next, old)).toEqual([]);
    expect(isSame(next, old)).toBe(false);
  });

  test.each(ZODS)('a field can be added beside a described part in zod %s', (_, zod) => {
    const part = zod.object({ id: zod.int() }).describe('What all events have');
    const old = zod.object({ cents: zod.int() });
    const next = old.extend({ note: zod.string().optional() });
    expect(refusals(part.and(next), part.and(old))).toEqual([]);
    expect(
      refusals(old.and(part.extend({ at: zod.int().optional() }).describe('New')), old.and(part)),
    ).toEqual([]);
  });

  test("hand-written schemas keep JSON Schema's verdicts", () => {
    const byHand = (schema: z.ZodType) =>
      JSON.stringify(z.toJSONSchema(schema, { target: 'draft-07' }));
    expect(refusals(byHand(payment), byHand(noted))).toMatchObject([{ path: 'note' }]);
    expect(refusals(byHand(payment), noted)).toMatchObject([{ path: 'note' }]);
    expect(refusals(byHand(z.guid()), byHand(z.uuidv4()))).toHaveLength(1);
  });

  test('an old reader refuses a new branch, and reads the old one', () => {
    const next = z.array(z.union([refund, noted]));
    const value = [{ cents: 1, reason: 'broken' }];
    for (const old of [z.array(payment), z.array(payment.or(z.string()))]) {
      expect(() => sent(value, next, old)).toThrow('[0]: belongs to a branch');
      const read = jsonSchema(textOf(old)).reader({ text: textOf(next), imports: [] });
      expect(() => read(payload(value))).toThrow('belongs to a branch');
      expect(sent([{ cents: 1, note: '' }], next, old)).toEqual([{ cents: 1 }]);
      expect(refusals(old, next)).not.toEqual([]);
    }
  });

  test('a new branch must not take the records of an old one', () => {
    expect(refusals(payment.or(refund), refund)[0]?.message).toContain('an earlier branch');
    expect(refusals(refund.or(payment), refund)).toEqual([]);
  });

  test('a description changes nothing', () => {
    expect(isSame(z.object({ cents: z.int().describe('Net') }), payment)).toBe(true);
    expect(isSame(valibot(v.pipe(v.string(), v.description('Net'))), valibot(v.string()))).toBe(
      true,
    );
    expect(
      isSame(type({ a: type('string.email').describe('Net') }), type({ a: 'string.email' })),
    ).toBe(true);
  });
});

describe('what a definition accepts can be sent', () => {
  const zod = (field: z.ZodType) => z.object({ field });

  test.each<[string, StandardSchema, ...unknown[]]>([
    ['ipv6', zod(z.ipv6()), '::ffff:1.2.3.4'],
    ['coerce.date', zod(z.coerce.date()), new Date(5), '2026-01-02', 5],
    ['or(undefined)', zod(z.string().or(z.undefined())), 'a', undefined],
    ['a rounded multiple', zod(z.number().multipleOf(0.1)), 0.1 + 0.2],
    ['a pattern that counts', zod(z.string().regex(/^.{2,}$/)), '😀'],
    ['two wildcards', zod(z.string().regex(/^.\S$/)), '😀'],
    ["zod's flags", zod(z.string().regex(/^a.b$/ims).endsWith('c')), 'A\nB\nc'],
    ['flags in a name', zod(z.record(z.string().regex(/^a/i), z.int())), { A: 1 }],
    ['a variant with a catch-all', valibot(catchAll), { kind: 'a' }, { kind: 'b' }],
    [
      'an item after the rest',
      type({ field: ['string', '...', 'number[]', 'null'] }),
      ['a', 1, null],
    ],
    ['a last item', type({ field: ['...', 'number[]', 'null'] }), [1, null]],
    [
      'defaults of a last item',
      type({ field: ['...', type({ n: 'number = 1' }).array(), { n: 'number = 2' }] }),
      [{}, {}],
      [{}],
    ],
    ['any object', type({ field: 'object' }), { a: { b: 1 } }],
    ['brand', valibot(v.pipe(v.string(), v.brand('Id'), v.readonly())), 'a'],
    ['finite', valibot(v.pipe(v.number(), v.finite())), 1.5],
    ['flags', valibot(v.pipe(v.string(), v.regex(/^a$/iu))), 'A'],
    ['a hash', valibot(v.pipe(v.string(), v.hash(['crc32']))), 'ABCDEF01'],
    ['a length in UTF-16', valibot(v.pipe(v.string(), v.minLength(2))), '😀'],
    ["Valibot's undefined", valibot(v.union([v.string(), v.undefined()])), 'a', undefined],
    ['undefinedable', valibot(v.undefinedable(v.string())), undefined],
    ["ArkType's undefined", type({ field: 'string | undefined' }), 'a', undefined],
  ])('%s', (_, definition, ...values) => {
    for (const field of values) {
      const made = definition['~standard'].validate({ field }) as { value: unknown };
      expect(sent({ field }, definition)).toStrictEqual(made.value);
    }
  });

  test.each<[StandardSchema, string, StandardSchema]>([
    [
      type({ field: { a: 'string' } }),
      "'[string]': 'unknown'",
      type({ field: { a: 'string', '[string]': 'unknown' } }),
    ],
    [
      valibot(v.looseObject({ a: v.string() })),
      'v.objectWithRest',
      valibot(v.objectWithRest({ a: v.string() }, v.unknown())),
    ],
  ])('an undeclared property is refused with a way to keep it: %#', (closed, advice, open) => {
    const value = { field: { a: '', b: 1 } };
    expect(() => sent(value, closed)).toThrow('field.b: is not allowed');
    expect(() => sent(value, closed)).toThrow(advice);
    expect(refusals(open, closed)).toEqual([]);
    expect(sent(value, open)).toEqual(value);
  });

  test.each<[z.ZodType, unknown]>([
    [z.ipv6(), 'localhost'],
    [z.string().regex(/a/i).endsWith('c'), 'a'],
    [z.string().or(z.undefined()), 1],
    [z.number().multipleOf(0.1), 0.31],
    [z.string().min(3), '😀'],
    [z.string().regex(/^.{3,}$/), '😀'],
  ])('brokers still refuse what it does not accept: %#', (field, value) => {
    expect(parsed(textOf(zod(field))).check(payload({ field: value }))?.path).toBe('field');
  });
});
