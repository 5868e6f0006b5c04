/** Random JSON Schemas, changes and values, judged by ajv. The alphabets are small, so that values hit the rules. */
import { isDeepStrictEqual } from 'node:util';
import { Ajv } from 'ajv';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect } from 'vitest';
import { parseSchema } from '@relevo/schema/formats';
import type { PayloadWithoutSchemaId, Schema } from '@relevo/schema/schema';
import { historySeeds } from '../../../test/lib/history-seeds.ts';

export const DRAFT_2020 = 'https://json-schema.org/draft/2020-12/schema';
const textOf = (json: unknown): string => (typeof json === 'string' ? json : JSON.stringify(json));
export const payload = (json: unknown): PayloadWithoutSchemaId => ({
  bytes: Buffer.from(textOf(json)),
  message: [],
});
export const parsed = (schema: unknown, imports: Record<string, unknown> = {}): Schema =>
  parseSchema(
    'JSON',
    {
      text: textOf(schema),
      imports: Object.entries(imports).map(([name, each]) => ({ name, text: textOf(each) })),
    },
    { strict: true },
  );

type Tree = Record<string, unknown>;
const NAMES = ['a', 'b', 'c', 'x1'];
const NUMBERS = [-2, -1, 0, 0.5, 1, 1.5, 2, 3, 4, 6];
const STRINGS = ['', 'a', 'b', 'ab', 'x1', 'abc', '😀', 'é\n"b'];
const SCALARS = [null, true, false, ...NUMBERS, ...STRINGS];
const TYPES = ['null', 'boolean', 'integer', 'number', 'string', 'array', 'object'];
const PATTERNS = ['^a', 'b$', '\\d', '^.$'];
const isTree = (value: unknown): value is Tree => typeof value === 'object' && value !== null;

export class Generator {
  #state: number;
  readonly #modern: boolean;

  constructor(seed: number) {
    this.#state = Math.imul(seed + 1, 0x9e3779b1);
    this.#modern = seed % 2 === 0;
  }

  below(count: number): number {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * count);
  }

  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)] as T;
  }

  #some<T>(make: () => T, min = 1): T[] {
    return Array.from({ length: min + this.below(4 - min) }, make);
  }

  root(): Tree {
    return { ...(this.#modern && { $schema: DRAFT_2020 }), ...this.#schema(1 + this.below(3)) };
  }

  #schema(depth: number): Tree {
    const type = this.pick(
      depth > 0 ? ['object', 'object', 'array', 'logic', 'logic'] : TYPES.slice(0, 5),
    );
    return Object.assign(
      type === 'logic' ? this.#keyword(type, depth) : { type },
      ...(type === 'logic' ? [] : this.#some(() => this.#keyword(type, depth), 0)),
    ) as Tree;
  }

  #keyword(type: unknown, depth: number): Tree {
    const same = (): Tree => this.#schema(this.below(depth));
    const part = (): unknown =>
      this.below(5) === 0 ? this.pick([true, false, { $ref: '#' }]) : same();
    const by = (names: string[], make: () => unknown): Tree =>
      Object.fromEntries(this.#some(() => [this.pick(names), make()]));
    const subset = <T>(list: T[]): T[] => [...new Set(this.#some(() => this.pick(list)))];
    const size = (what: string) => () => ({ [this.pick(['min', 'max']) + what]: this.below(4) });
    const bound = () => ({
      [this.pick(['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum'])]:
        this.pick(NUMBERS),
    });
    const number = [bound, bound, () => ({ multipleOf: this.pick([0.5, 1, 2, 3]) })];
    const tagged = () => ({
      type: 'object',
      properties: { a: { const: this.below(4) }, b: part() },
      required: ['a'],
    });
    const logic = [
      ...['anyOf', 'oneOf', 'allOf'].map((name) => () => ({ [name]: this.#some(same) })),
      () => ({ oneOf: this.#some(tagged) }),
      () => ({ not: same() }),
      () => ({ if: same(), ...by(['then', 'else'], same) }),
      () => ({ enum: subset([...SCALARS, [1], { a: 1 }]) }),
      () => ({ type: subset(TYPES) }),
    ];
    const makers: Record<string, (() => Tree)[]> = {
      null: [() => ({})],
      boolean: [() => ({}), () => ({ const: true })],
      integer: number,
      number,
      string: [
        size('Length'),
        () => ({ pattern: this.pick(PATTERNS) }),
        () => ({ enum: subset(STRINGS) }),
      ],
      array: [
        size('Items'),
        () => ({ items: part() }),
        () => ({ uniqueItems: true }),
        () => ({ contains: same(), ...(this.#modern && size('Contains')()) }),
        () =>
          this.#modern
            ? { prefixItems: this.#some(part) }
            : { items: this.#some(part), additionalItems: part() },
      ],
      object: [
        size('Properties'),
        () => ({ properties: by(NAMES, part) }),
        () => ({ properties: by(NAMES, part), additionalProperties: false }),
        () => ({ required: subset(NAMES) }),
        () => ({ additionalProperties: part() }),
        () => ({ patternProperties: by(PATTERNS, part) }),
        () => ({ propertyNames: this.#keyword('string', 0) }),
        () => ({ dependencies: by(NAMES, () => this.pick([subset(NAMES), same()])) }),
      ],
    };
    return this.pick(makers[String(type)] ?? logic)();
  }

  /** Removes, adds or replaces keywords in one or two subschemas. */
  changed(schema: Tree): Tree {
    const copy = structuredClone(schema);
    const nodes = [copy];
    JSON.stringify(copy, (_, value: unknown) => {
      if (isTree(value) && 'type' in value) nodes.push(value);
      return value;
    });
    for (let left = 1 + this.below(2); left > 0 || textOf(copy) === textOf(schema); left--) {
      const node = this.pick(nodes);
      if (this.below(2) === 0)
        delete node[this.pick(Object.keys(node).filter((key) => key !== '$schema'))];
      else Object.assign(node, this.#keyword(this.below(4) === 0 ? 'logic' : node['type'], 1));
    }
    return copy;
  }

  /** The value often fits the schema. */
  value(schema: unknown, depth = 3): unknown {
    const node = isTree(schema) && this.below(12) > 0 ? schema : {};
    if ('const' in node) return node['const'];
    if (Array.isArray(node['enum'])) return this.pick(node['enum']);
    const branches = node['anyOf'] ?? node['oneOf'] ?? node['allOf'];
    if (Array.isArray(branches)) return this.value(this.pick(branches), depth);
    const type = this.pick([node['type'] ?? TYPES].flat());
    if (type === 'array' && depth > 0) {
      const tuple = node['prefixItems'] ?? node['items'];
      return this.#some(() => 0, 0).map((_, index) =>
        this.value(Array.isArray(tuple) ? tuple[index] : tuple, depth - 1),
      );
    }
    if (type === 'object' && depth > 0) {
      const properties = isTree(node['properties']) ? node['properties'] : {};
      const names = [
        ...((node['required'] ?? []) as string[]),
        ...this.#some(() => this.pick([...NAMES, 'ab', ...Object.keys(properties)]), 0),
      ];
      return Object.fromEntries(
        names.map((name) => [
          name,
          this.value(properties[name] ?? node['additionalProperties'], depth - 1),
        ]),
      );
    }
    const values: Record<string, unknown[]> = {
      null: [null],
      boolean: [true, false],
      string: STRINGS,
    };
    return this.pick(values[textOf(type)] ?? NUMBERS);
  }

  pattern(depth = 2): string {
    const count = (): string => this.pick(['', '', '', '*', '+', '?', '{2}', '{0,2}', '+?']);
    const term = (): string => {
      const kind = this.below(depth > 0 ? 7 : 4);
      if (kind === 0) return this.pick(['^', '$', '\\b', '^', '$']);
      if (kind < 4)
        return (
          this.pick(['a', 'b', '.', '\\d', '\\S', '[^a]', '[a-c\\s]', '😀', '\\p{L}']) + count()
        );
      if (kind < 6) return `(${this.pattern(depth - 1)}|${this.pattern(depth - 1)})${count()}`;
      return `(?${this.pick(['=', '!', '<=', '<!'])}${this.pattern(depth - 1)})`;
    };
    return this.#some(term).join('');
  }
}

const options = {
  strict: false,
  validateSchema: false,
  meta: false,
  allErrors: true,
  code: { optimize: false },
};
/** The `uniqueItems` of ajv overlooks repeats among `prefixItems` if `items` has another type. */
const unique = (_: unknown, items: unknown[]): boolean =>
  items.every((a, index) => items.findIndex((b) => a === b || isDeepStrictEqual(a, b)) === index);
/** Inside `if` and `not`, ajv skips the keywords beside a tuple that is longer than the array. In `allOf` it has none. */
function withTupleApart(node: unknown): unknown {
  if (!isTree(node) || !Array.isArray(node['prefixItems'] ?? node['items'])) return node;
  const { prefixItems, items, additionalItems, allOf = [], ...others } = node;
  return { ...others, allOf: [allOf, { prefixItems, items, additionalItems }].flat() };
}

/** For an empty array, the `contains` of ajv repeats its verdict on the array before. `minItems` does not. */
function withImpliedMinItems(node: unknown): unknown {
  if (!isTree(node) || !('contains' in node) || node['minContains'] === 0) return node;
  return { ...node, minItems: Math.max(1, Number(node['minItems'] ?? 0)) };
}

function oracle(schema: Tree): (value: unknown) => boolean {
  const ajv = new ('$schema' in schema ? Ajv2020 : Ajv)(options);
  // Its list of evaluated properties can crash it, and no generated keyword needs that list.
  ajv.opts.unevaluated = false;
  return ajv
    .removeKeyword('uniqueItems')
    .addKeyword({ keyword: 'uniqueItems', type: 'array', validate: unique })
    .compile(
      JSON.parse(JSON.stringify(schema), (_key, node) => withTupleApart(withImpliedMinItems(node))),
    );
}

/** Judges each pair in both directions, and counts the verdicts. */
export function judgePairs(
  count: number,
): Record<'compatible' | 'oldValues' | 'refused' | 'refuted', number> {
  const totals = { compatible: 0, oldValues: 0, refused: 0, refuted: 0 };
  for (const seed of historySeeds(count, 0)) {
    const random = new Generator(seed);
    const first = random.root();
    const trees = [first, random.changed(first)];
    const values = Array.from({ length: 300 }, () => random.value(random.pick(trees)));
    const versions = trees.map((tree) => ({ schema: parsed(tree), accepts: oracle(tree) }));
    for (const writer of versions) {
      const old = values.filter((value) => writer.accepts(value));
      for (const reader of versions.filter((each) => each !== writer)) {
        const lost = old.find((value) => !reader.accepts(value));
        if (reader.schema.incompatibilities(writer.schema).length > 0) {
          totals.refused++;
          totals.refuted += Number(lost !== undefined);
          continue;
        }
        expect(
          lost,
          `seed ${seed}: ${writer.schema.canonical} to ${reader.schema.canonical}`,
        ).toBeUndefined();
        totals.compatible++;
        totals.oldValues += old.length;
      }
    }
  }
  return totals;
}

/** Compares the check with `JSON.parse` and ajv, on whole, cut and damaged payloads. */
export function judgePayloads(schemas: number): Record<'accepted' | 'refused', number> {
  const totals = { accepted: 0, refused: 0 };
  const utf8 = new TextDecoder('utf-8', { fatal: true });
  for (const seed of historySeeds(schemas, 0)) {
    const random = new Generator(seed);
    const tree = random.root();
    const [schema, accepts] = [parsed(tree), oracle(tree)];
    for (let round = 0; round < 40; round++) {
      const whole = Buffer.from(JSON.stringify(random.value(tree), null, round % 2));
      const at = random.below(whole.length);
      for (const bytes of [
        whole,
        whole.subarray(0, at),
        Buffer.from(whole).fill(random.below(256), at, at + 1),
      ]) {
        let expected = false;
        try {
          expected = accepts(JSON.parse(utf8.decode(bytes)));
        } catch (error) {
          if (!/JSON|utf-8/.test(String(error))) throw error;
        }
        const finding = schema.check({ bytes, message: [] });
        if (expected !== !finding)
          expect.fail(`seed ${seed}: ${schema.canonical} on ${String(bytes)}: ${finding?.message}`);
        totals[expected ? 'accepted' : 'refused']++;
      }
    }
  }
  return totals;
}

/** Compares patterns with RegExp, and returns the number of matches. */
export function judgePatterns(count: number): number {
  let matches = 0;
  for (const seed of historySeeds(count, 0)) {
    const random = new Generator(seed);
    const pattern = random.pattern();
    // Without the prefix, V8 also tries to match between the halves of a surrogate pair.
    const [schema, native] = [parsed({ pattern }), new RegExp(`^[^]*?(?:${pattern})`, 'u')];
    for (let round = 0; round < 30; round++) {
      const text = random.pick(STRINGS) + random.pick(STRINGS);
      const matched = !schema.check(payload(JSON.stringify(text)));
      if (matched !== native.test(text))
        expect.fail(`/${pattern}/ on ${JSON.stringify(text)}: ${matched}`);
      matches += Number(matched);
    }
  }
  return matches;
}
