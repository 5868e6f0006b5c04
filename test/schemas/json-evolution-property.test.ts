/**
 * Random definitions and changes in zod, Valibot and ArkType. Each level of compatibility is made of
 * verdicts on a reader and a writer, so every pair of a history's versions is judged in both directions.
 * The model knows which branch of a union a value was made for, which no schema says.
 */
import { isDeepStrictEqual } from 'node:util';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import type { Type } from 'arktype';
import * as v from 'valibot';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { adaptStandardSchemaForTopic } from '@relevo/schema/json/standard';
import type { StandardSchema } from '@relevo/schema/json/standard';
import { PayloadError } from '@relevo/schema/schema';
import { historySeeds } from '../lib/history-seeds.ts';
import { parsed } from '../../packages/schema/test/json-generators.ts';

interface Scalar {
  readonly zod: z.ZodType;
  readonly valibot: v.GenericSchema;
  readonly arktype: unknown;
  readonly values: readonly unknown[];
}
interface Field {
  readonly name: string;
  readonly presence: 'required' | 'optional' | 'default';
  readonly isList: boolean;
  readonly of: Scalar | Union;
}
interface Branch {
  readonly id: number;
  readonly fields: readonly Field[];
}
type Union = Branch[];
type Value = Record<string, unknown>;

const AT = '2026-01-02T03:04:05';
const scalar = (
  zod: z.ZodType,
  valibot: v.GenericSchema,
  arktype: unknown,
  ...values: unknown[]
): Scalar => ({ zod, valibot, arktype, values });
const literal = (tag: string) => scalar(z.literal(tag), v.literal(tag), `'${tag}'`, tag);
const timestamp = v.pipe(v.string(), v.isoTimestamp());
/** Most neighbours are narrower and wider forms of each other. */
const SCALARS = [
  scalar(z.int().min(1), v.pipe(v.number(), v.integer(), v.minValue(1)), 'number.integer >= 1', 1),
  scalar(z.number(), v.number(), 'number', 0, 1.5),
  scalar(z.number().nullable(), v.nullable(v.number()), 'number | null', -1, null),
  scalar(z.iso.datetime(), timestamp, 'string.date.iso', `${AT}Z`),
  scalar(z.iso.datetime({ offset: true }), timestamp, 'string.date.iso', `${AT}+01:00`),
  scalar(z.string(), v.string(), 'string', '', 'c'),
  scalar(z.enum(['a', 'b']), v.picklist(['a', 'b']), "'a' | 'b'", 'a', 'b'),
];

const defaultOf = ({ presence, isList, of }: Field): unknown =>
  presence === 'default' && !isList && !Array.isArray(of) ? of.values[0] : undefined;

function zodOf(union: Union): z.ZodType {
  const entry = (field: Field) => {
    const item = Array.isArray(field.of) ? zodOf(field.of) : field.of.zod;
    const one = field.isList ? z.array(item) : item;
    if (defaultOf(field) !== undefined) return [field.name, one.default(defaultOf(field))];
    return [field.name, field.presence === 'required' ? one : one.optional()];
  };
  const all = union.map(({ fields }) => z.object(Object.fromEntries(fields.map(entry))));
  return all.length === 1 && all[0] ? all[0] : z.union(all);
}

function valibotOf(union: Union): v.GenericSchema {
  const entry = (field: Field) => {
    const item = Array.isArray(field.of) ? valibotOf(field.of) : field.of.valibot;
    const one: v.GenericSchema = field.isList ? v.array(item) : item;
    return [field.name, field.presence === 'required' ? one : v.optional(one, defaultOf(field))];
  };
  const all = union.map(({ fields }) => v.object(Object.fromEntries(fields.map(entry))));
  return all.length === 1 && all[0] ? all[0] : v.union(all);
}

function arktypeOf(union: Union): Type {
  const entry = (field: Field) => {
    const item = Array.isArray(field.of) ? arktypeOf(field.of) : field.of.arktype;
    const one = field.isList ? [item, '[]'] : item;
    if (defaultOf(field) !== undefined) return [field.name, [one, '=', defaultOf(field)]];
    return [field.presence === 'required' ? field.name : `${field.name}?`, one];
  };
  // ArkType would reduce a union of open objects to the widest one.
  const all = union.map(({ fields }): unknown => ({
    '+': 'reject',
    ...Object.fromEntries(fields.map(entry)),
  }));
  const made = type.raw(all.reduce((a, b) => [a, '|', b])) as Type;
  if (made.distribute((branch) => branch).length < union.length) throw new Error('merged branches');
  return made;
}

class Generator {
  /** The branch that each object was made for. */
  readonly origins = new Map<unknown, number>();
  #state: number;
  #ids = 0;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e3779b1);
  }

  pick<T>(choices: readonly T[]): T {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return choices[Math.floor((this.#state / 2 ** 32) * choices.length)] as T;
  }

  union(depth = 0): Union {
    return this.pick([[''], [''], ['a', 'b']]).map((tag) => ({
      id: this.#ids++,
      fields: [this.field(depth), tag ? this.#required('kind', literal(tag)) : this.field(depth)],
    }));
  }

  field(depth: number): Field {
    return {
      name: `f${this.#ids++}`,
      presence: this.pick(['required', 'optional', 'default'] as const),
      isList: this.pick([false, false, false, true]),
      of: depth < this.pick([0, 0, 1]) ? this.union(depth + 1) : this.pick(SCALARS),
    };
  }

  changed(union: Union): Union {
    const branch = this.pick(union);
    const field = this.pick(branch.fields) ?? this.field(1);
    const others = branch.fields.filter((each) => each !== field);
    const having = (...fields: Field[]) =>
      union.with(union.indexOf(branch), { ...branch, fields: [...others, ...fields] });
    const beside = (...fields: Field[]) =>
      union.toSpliced(this.pick([0, union.length]), 0, {
        id: this.#ids++,
        fields: [...others, ...fields],
      });
    const { of } = field;
    if (Array.isArray(of)) return having({ ...field, of: this.changed(of) });
    return this.pick([
      () => having(),
      () => having(field, this.field(0)),
      () => having({ ...field, presence: this.field(1).presence }),
      () => having({ ...field, of: SCALARS[SCALARS.indexOf(of) + this.pick([1, -1])] ?? of }),
      () => beside(field, this.#required(`f${this.#ids++}`, this.pick(SCALARS))),
      () => (field.presence === 'required' ? beside() : union.toReversed()),
    ])();
  }

  value(union: Union): Value {
    const { id, fields } = this.pick(union);
    const value: Value = {};
    for (const { name, presence, isList, of } of fields) {
      if (presence === 'optional' && this.pick([true, false])) continue;
      const item = Array.isArray(of) ? this.value(of) : this.pick(of.values);
      value[name] = isList ? [item] : item;
    }
    this.origins.set(value, id);
    return value;
  }

  #required(name: string, of: Scalar): Field {
    return { name, presence: 'required', isList: false, of };
  }
}

/**
 * The reader's version of the branch that a value was made for. If that has lost the value's tag, the one
 * branch that still has it takes its place: the same schemas result from editing the fields of a tagged branch.
 */
function ownBranch(sent: Value, reader: Union, id: number | undefined): Branch | undefined {
  const takesTag = ({ fields }: Branch): boolean =>
    fields.every(
      ({ name, of }) => name !== 'kind' || Array.isArray(of) || of.zod.safeParse(sent.kind).success,
    );
  const original = reader.find((branch) => branch.id === id);
  if (original === undefined || !('kind' in sent) || takesTag(original)) return original;
  const heirs = reader.filter(takesTag);
  const isTagged = heirs[0]?.fields.some(
    ({ name, presence }) => name === 'kind' && presence === 'required',
  );
  return heirs.length === 1 && isTagged ? heirs[0] : original;
}

/** In this history, a branch loses its tag after another has been added with the same one. */
const MOVED_TAG_SEED = 1029581597;
/** In this history, two branches differ only in a field that a nested object requires. */
const NESTED_FIELD_SEED = 1029586444;

/** A reader gets each field that it has in the value's branch. Without that branch, it must lose no field. */
function isRight(sent: Value, read: Value, reader: Union, origins: Generator['origins']): boolean {
  const own = ownBranch(sent, reader, origins.get(sent));
  const fields = (own ? [own] : reader).flatMap((branch) => branch.fields);
  const isKept = (name: string): boolean => {
    const field = fields.find((each) => each.name === name);
    if (!(name in read)) return own !== undefined && field === undefined;
    if (!own || !field) return true;
    if (!Array.isArray(field.of)) return isDeepStrictEqual(read[name], sent[name]);
    const [before, after] = [sent[name], read[name]].flat() as [Value, Value];
    return isRight(before, after, field.of, origins);
  };
  const isExplained = (name: string): boolean =>
    name in sent ||
    reader.some((branch) =>
      branch.fields.some((each) => each.name === name && defaultOf(each) === read[name]),
    );
  return Object.keys(sent).every(isKept) && Object.keys(read).every(isExplained);
}

test.each<[string, (union: Union) => StandardSchema, number]>([
  ['zod', zodOf, 160],
  ['Valibot', (union) => toStandardJsonSchema(valibotOf(union)), 160],
  ['ArkType', arktypeOf, 25],
])('if a change is accepted, readers read right: %s', (_, define, count) => {
  const seen = { accepted: 0, refused: 0, dropped: 0 };
  for (const seed of [...historySeeds(count), MOVED_TAG_SEED, NESTED_FIELD_SEED]) {
    const generator = new Generator(seed);
    let latest = generator.union();
    const versions = [0, 1, 2, 3].flatMap((number) => {
      latest = generator.changed(latest);
      try {
        const definition = define(latest);
        const typed = adaptStandardSchemaForTopic(definition);
        return { number, union: latest, definition, typed, schema: parsed(typed.definition.text) };
      } catch (error) {
        // ArkType has no union of overlapping branches with different defaults. It also merges
        // `{ a?: string } | {}` into one branch, so that the model's union is not the definition's.
        if (/indeterminate|merged branches/.test(String(error))) return [];
        throw error;
      }
    });
    for (const writer of versions) {
      // A definition whose own branches hide each other changes a value before it is sent.
      const values = Array.from({ length: 8 }, () => generator.value(writer.union)).filter(
        (value) =>
          isDeepStrictEqual(
            Reflect.get(writer.definition['~standard'].validate(value), 'value'),
            value,
          ),
      );
      for (const reader of versions.filter((each) => each !== writer)) {
        const isPromised = reader.schema.incompatibilities(writer.schema).length === 0;
        // Before an accepted change, a reader may refuse the new records, but must not misread them.
        const isBehind =
          reader.number + 1 === writer.number &&
          writer.schema.incompatibilities(reader.schema).length === 0;
        seen[isPromised ? 'accepted' : 'refused']++;
        const { text } = writer.typed.definition;
        const read = reader.typed.reader({ text, imports: [] });
        for (const value of isPromised || isBehind ? values : []) {
          const what = `seed ${seed}: version ${reader.number} reads ${JSON.stringify(value)} of version ${writer.number}`;
          const written = writer.typed.encode(value);
          expect(writer.schema.check(written), what).toBeUndefined();
          // A reader that has the record's branch, but behind a wider one, misreads its own records too.
          if (!isPromised && reader.schema.check(written) === undefined) continue;
          let got: Value;
          try {
            got = read(written) as Value;
          } catch (cause) {
            if (cause instanceof PayloadError && !isPromised) continue;
            throw new Error(what, { cause });
          }
          expect(
            isRight(value, got, reader.union, generator.origins),
            `${what} as ${JSON.stringify(got)}`,
          ).toBe(true);
          if (isPromised && Object.keys(value).some((name) => !(name in got))) seen.dropped++;
        }
      }
    }
  }
  expect(Math.min(...Object.values(seen))).toBeGreaterThan(0);
});

test.each([timestamp, v.nullable(timestamp)])(
  'a format without a pattern is not promised to read a list of strings',
  (at) => {
    const schemaOf = (field: v.GenericSchema) =>
      parsed(
        adaptStandardSchemaForTopic(toStandardJsonSchema(v.object({ at: field }))).definition.text,
      );
    expect(schemaOf(at).incompatibilities(schemaOf(v.picklist(['a', 'b'])))).not.toEqual([]);
  },
);
