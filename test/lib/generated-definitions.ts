/** Random definitions in zod, Valibot and ArkType, each with a maker of values that it accepts. */
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as v from 'valibot';
import { z } from 'zod';

export const LIBRARIES = ['zod', 'valibot', 'arktype'] as const;
export type Library = (typeof LIBRARIES)[number];

/** Computed defaults read this clock. A test moves it between sending and reading. */
export const clock = { ms: 1_000_000 };

const BUILDERS = {
  zod: {
    number: () => z.number(),
    text: () => z.string(),
    trimmed: () => z.string().trim(),
    tag: (name) => z.literal(name),
    convert: (inner, convert) => inner.transform(convert),
    array: (inner) => z.array(inner),
    record: (inner) => z.record(z.string(), inner),
    nullable: (inner) => inner.nullable(),
    optional: (inner) => inner.optional(),
    withDefault: (inner, make) =>
      inner.in?.type === 'number' ? inner.in.default(make).pipe(inner.out) : inner.prefault(make),
    object: (fields) => z.object(fields),
    union: (options) => z.union(options),
  },
  valibot: {
    number: () => v.number(),
    text: () => v.string(),
    trimmed: () => v.pipe(v.string(), v.trim()),
    tag: (name) => v.literal(name),
    convert: (inner, convert) => v.pipe(inner, v.transform(convert)),
    array: (inner) => v.array(inner),
    record: (inner) => v.record(v.string(), inner),
    nullable: (inner) => v.nullable(inner),
    optional: (inner) => v.optional(inner),
    withDefault: (inner, make) => v.optional(inner, make),
    object: (fields) => v.object(fields),
    union: (options) => v.union(options),
  },
  arktype: {
    number: () => type('number'),
    text: () => type('string'),
    trimmed: () => type('string.trim'),
    tag: (name) => type.unit(name),
    convert: (inner, convert) => inner.pipe(convert),
    array: (inner) => inner.array(),
    record: (inner) => type.raw({ '[string]': inner }),
    nullable: (inner) => inner.or('null'),
    optional: (inner) => inner.optional(),
    withDefault: (inner, make) => inner.default(make),
    object: (fields) => type.raw(fields),
    union: ([first, second]) => first.or(second),
  },
};

/** Makes a value of a number, which alone decides it. */
type Make = (n: number) => unknown;

const mix = (n: number, salt: number): number =>
  Math.imul(n ^ (n >>> 13) ^ Math.imul(salt + 1, 0x9e3779b1), 0x85ebca6b) >>> 4;

export function generatedDefinition(library: Library, seed: number) {
  const b = BUILDERS[library];
  let state = seed;
  const below = (count: number): number => (state = mix(state, seed)) % count;
  const cents: Make = (n) => n % 10_000;

  function object(depth: number, tag?: string): [unknown, Make] {
    const fields = ['m', 'z', 'a'].slice(below(2)).map((name) => {
      const [inner, make] = part(depth - 1);
      const kind = below(4);
      const makeDefault = () => make(kind === 2 ? 7 : clock.ms);
      const schema =
        kind === 0 ? inner : kind === 1 ? b.optional(inner) : b.withDefault(inner, makeDefault);
      return { name, schema, make, isRequired: kind === 0 };
    });
    if (tag) fields.push({ name: 'kind', schema: b.tag(tag), make: () => tag, isRequired: true });
    return [
      b.object(Object.fromEntries(fields.map(({ name, schema }) => [name, schema]))),
      (n) =>
        Object.fromEntries(
          fields
            .filter(({ isRequired }, at) => isRequired || mix(n, at) % 5 < 3)
            .map(({ name, make }, at) => [name, make(mix(n, at + 9))]),
        ),
    ];
  }

  function part(depth: number): [unknown, Make] {
    const kind = below(depth > 0 ? 13 : 6);
    if (kind === 0) return [b.number(), cents];
    if (kind === 1) return [b.trimmed(), (n) => ` t${n % 99}`];
    if (kind === 2) return [b.convert(b.number(), (c) => c / 100), cents];
    if (kind === 3)
      return [b.convert(b.text(), (t) => new Date(t)), (n) => new Date(n).toISOString()];
    if (kind === 4) return [b.convert(b.trimmed(), (t) => `#${t}`), (n) => `t${n % 99} `];
    if (kind === 5) return [b.convert(b.text(), (t) => BigInt(Number(t) || 0)), String];
    if (kind < 9) {
      const [inner, make] = part(depth - 1);
      if (kind === 6) return [b.array(inner), (n) => [make(n), make(mix(n, 1))].slice(n % 3)];
      if (kind === 7) return [b.record(inner), (n) => ({ y: make(n), x: make(mix(n, 1)) })];
      return [b.nullable(inner), (n) => (n % 4 === 0 ? null : make(n))];
    }
    const [first, make] = object(depth, 'first');
    if (kind === 9) return [first, make];
    if (kind === 10)
      return [b.convert(first, ({ a, ...rest }) => ({ ...rest, renamed: [a] })), make];
    const [second, makeSecond] = object(depth, 'second');
    return [b.union([first, second]), (n) => (n % 2 ? make : makeSecond)(mix(n, 2))];
  }

  const [built, make] = seed % 5 === 0 ? part(0) : object(3);
  const schema = (
    library === 'valibot' ? toStandardJsonSchema(built as never) : built
  ) as z.ZodType;
  return {
    schema,
    values: Array.from({ length: 4 }, (_, at) => make(mix(seed, at))),
    /** What the library makes of a value now. */
    outputOf(this: void, value: unknown): unknown {
      const result = schema['~standard'].validate(value);
      if ('value' in result && !result.issues) return result.value;
      throw new Error(`seed ${seed} has made a value that ${library} refuses`);
    },
  };
}

/** An equal value whose properties are in the opposite order. */
export function reordered(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(reordered);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).map(([name, item]) => [name, reordered(item)]);
  return Object.fromEntries(entries.reverse());
}
