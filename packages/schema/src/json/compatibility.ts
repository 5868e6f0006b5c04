/**
 * Checks that every value that the writer's JSON Schema allows is also valid under the reader's.
 * The check is conservative: it may refuse a compatible change, but never accepts an incompatible
 * one.
 *
 * Each of the reader's constraints must follow from the writer's, as `minimum: 0` follows from
 * `minimum: 5`. If one does not, and the writer has a union, each branch is checked separately. In
 * recursive schemas, a pair of subschemas that is already being compared is assumed compatible.
 *
 * Consumers that use zod, Valibot or ArkType strip unknown properties. For them, the writer may
 * have extra properties, unless stripping those could make a value match a different branch of a
 * union.
 */
import { exactJsonText } from '../exact-json.ts';
import type { Json } from '../exact-json.ts';
import type { SchemaFinding } from '../schema.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from './budget.ts';
import { jsonSchemaNotesOf } from './derived/notes.ts';
import { JsonSchemaEquivalence } from './equivalence.ts';
import {
  ALL_JSON_TYPE_BITS,
  ANY_JSON_SCHEMA,
  MATCH_NOTHING_JSON_SCHEMA,
  JsonSchemaNode,
  JSON_TYPE_BITS,
  clippedText,
  compareJsonNumerics,
  expandAllOfAndRefs,
  isJsonNumberMultipleOf,
  jsonEqualityKey,
  jsonNumericText,
  propertySchemas,
  jsonTypeBitOf,
  jsonTypeBitsText,
} from './node.ts';
import type { JsonSchemaBound, JsonSchemaUnion } from './node.ts';
import {
  schemaFindingOfViolation,
  mayMatchUnionBranch,
  validateAgainstSchemaNode,
  newJsonSchemaViolation,
} from './validate.ts';
import type { JsonSchemaViolation } from './validate.ts';

const FINDINGS_MAX = 20;
const DISJOINT_DEPTH_MAX = 3;

/** Describes how parsing with zod, Valibot or ArkType differs from plain JSON Schema validation. */
interface Reading {
  /** Whether the reader's schema was generated from zod, Valibot or ArkType. */
  readonly isTyped?: boolean;
  /** Whether the reader strips unknown properties where `additionalProperties: false` would reject them. */
  readonly drops?: boolean;
  /** Whether the reader picks a union's first matching branch, even if a later one would keep more properties. */
  readonly takesFirstBranch?: boolean;
  /** A hook that can remove constraints from a subschema of the reader before it is compared with the writer's. */
  readonly adapt?: (
    reader: JsonSchemaNode,
    written: readonly JsonSchemaNode[],
    budget: SchemaWorkBudget,
  ) => JsonSchemaNode;
}

export function jsonSchemaIncompatibilities(
  reader: JsonSchemaNode,
  writer: JsonSchemaNode,
  reading: Reading = {},
): SchemaFinding[] {
  try {
    return new CompatibilityCheck(reading).run(reader, writer).map(schemaFindingOfViolation);
  } catch (error) {
    if (!(error instanceof SchemaWorkBudgetError)) throw error;
    const message = `the schemas are too complex to compare: ${error.message}; simplify their unions, or set the subject's compatibility to NONE`;
    return [{ path: '', message }];
  }
}

/** The writer's side of a comparison: the values that match every schema in `parts` and none in `excluded`. */
interface Writer {
  readonly parts: readonly JsonSchemaNode[];
  readonly types: number;
  readonly excluded: readonly JsonSchemaNode[];
  /** The writer schema's `anyOf` and `oneOf` unions that have not yet been checked branch by branch. */
  readonly unions: readonly JsonSchemaUnion[];
  /** While we check one branch of a union in the writer's schema, this holds the branches listed before it. */
  readonly earlier: readonly JsonSchemaNode[];
  /** Whether the writer's objects, including nested ones, are treated as allowing additional properties. */
  readonly isOpened?: boolean;
}

const EVERYTHING: Writer = {
  parts: [],
  types: ALL_JSON_TYPE_BITS,
  excluded: [],
  unions: [],
  earlier: [],
};
const stricter = (what: string): JsonSchemaViolation =>
  newJsonSchemaViolation(
    `the reader demands ${what}, which the writer does not guarantee; keep the writer's rule, or use a new property`,
  );

/** Removes `additionalProperties: false` from a copy of the schema. Schemas with size limits stay unchanged. */
const opened = (node: JsonSchemaNode): JsonSchemaNode =>
  node.additionalProperties === MATCH_NOTHING_JSON_SCHEMA && node.bounds.length === 0
    ? Object.assign(new JsonSchemaNode(), node, { additionalProperties: undefined })
    : node;

const openedWriter = (writer: Writer): Writer => ({
  ...writer,
  parts: writer.parts.map(opened),
  isOpened: true,
});

const isStrict = ({ raw }: JsonSchemaNode): boolean => jsonSchemaNotesOf(raw, 'strict').length > 0;

class CompatibilityCheck {
  readonly #reading: Reading;
  readonly #budget: SchemaWorkBudget;
  readonly #equivalence: JsonSchemaEquivalence;
  /** A second checker, which assumes that the reader keeps unknown properties instead of stripping them. */
  readonly #lossless: CompatibilityCheck;
  readonly #results = new Map<string, readonly JsonSchemaViolation[]>();
  /**
   * The reader/writer schema pairs that count as compatible so far. A pair is added before it is
   * checked, so that recursion ends. If it fails, the pairs added after it are forgotten, because
   * their results may rely on it.
   */
  readonly #assumed: string[] = [];

  constructor(
    reading: Reading,
    budget = new SchemaWorkBudget(),
    equivalence = new JsonSchemaEquivalence(budget),
  ) {
    this.#reading = reading;
    this.#budget = budget;
    this.#equivalence = equivalence;
    this.#lossless = reading.drops
      ? new CompatibilityCheck({ ...reading, drops: false }, budget, equivalence)
      : this;
  }

  run(reader: JsonSchemaNode, writer: JsonSchemaNode): readonly JsonSchemaViolation[] {
    return this.#equivalence.holds(writer, reader)
      ? []
      : this.#findViolations(this.#intersect(EVERYTHING, [writer]), reader);
  }

  #intersect(writer: Writer, nodes: readonly JsonSchemaNode[], types = ALL_JSON_TYPE_BITS): Writer {
    this.#budget.spend(20 + writer.excluded.length);
    const parts = expandAllOfAndRefs([...writer.parts, ...nodes], this.#budget);
    const result = {
      parts,
      types: writer.types & types,
      excluded: [...writer.excluded],
      unions: [...writer.unions],
      earlier: writer.earlier,
    };
    for (const part of parts.slice(writer.parts.length)) {
      result.types &= part.types;
      result.unions.push(...part.unions);
      if (part.not) result.excluded.push(part.not);
    }
    return result;
  }

  #descend(
    step: string | number,
    written: readonly JsonSchemaNode[],
    read: JsonSchemaNode,
  ): JsonSchemaViolation[] {
    const reader = this.#equivalence.target(read);
    const nodes = written
      .filter((node) => node !== ANY_JSON_SCHEMA)
      .map((node) => this.#equivalence.target(node));
    this.#budget.spend(20 + 3 * nodes.length);
    const key = this.#equivalence.key([reader, ...nodes]);
    let found = this.#results.get(key);
    if (found === undefined) {
      const mark = this.#assumed.push(key) - 1;
      this.#results.set(key, []);
      found = this.#findViolations(this.#intersect(EVERYTHING, nodes), reader);
      if (found.length > 0)
        for (const each of this.#assumed.splice(mark)) this.#results.delete(each);
      this.#results.set(key, found);
    }
    return found.map(({ path, message }) => {
      this.#budget.spend(5 + path.length);
      return { path: [...path, step], message };
    });
  }

  #isCompatible(writer: Writer, reader: JsonSchemaNode): boolean {
    return this.#findViolations(writer, reader).length === 0;
  }

  #findViolations(writer: Writer, reader: JsonSchemaNode): JsonSchemaViolation[] {
    this.#budget.spend(40 + 20 * writer.parts.length);
    if (reader === ANY_JSON_SCHEMA || writer.types === 0) return [];
    const intricate =
      reader.inPlace.length > reader.allOf.length ||
      reader.unevaluatedItems ||
      reader.unevaluatedProperties;
    if (intricate && writer.parts.some((part) => this.#equivalence.holds(part, reader))) return [];
    this.#budget.enter(3);
    // If both schemas are unions, go straight to checking the writer's branches one by one.
    const split = writer.unions.length === 1 && reader.unions.length > 0;
    let found = split ? [] : this.#collect(this.#keywords(writer, reader));
    if ((split || found.length > 0) && writer.unions[0])
      found = this.#collect(this.#checkWriterBranches(writer, writer.unions[0], reader));
    this.#budget.leave(3);
    return found;
  }

  #collect(violations: Iterable<JsonSchemaViolation>): JsonSchemaViolation[] {
    const found = new Map<string, JsonSchemaViolation>();
    for (const each of violations) {
      const key = jsonEqualityKey([each.message, ...each.path], this.#budget);
      if (found.set(key, each).size === FINDINGS_MAX) break;
    }
    return [...found.values()];
  }

  *#checkWriterBranches(
    writer: Writer,
    { keyword, branches }: JsonSchemaUnion,
    reader: JsonSchemaNode,
  ): Iterable<JsonSchemaViolation> {
    for (const [index, branch] of branches.entries()) {
      const excluded =
        keyword === 'oneOf'
          ? writer.excluded.concat(branches.toSpliced(index, 1))
          : writer.excluded;
      const earlier = this.#reading.takesFirstBranch
        ? writer.earlier.concat(branches.slice(0, index))
        : [];
      this.#budget.spend(earlier.length >> 3);
      const one = this.#intersect(
        { ...writer, excluded, earlier, unions: writer.unions.slice(1) },
        [branch],
      );
      const lossless = this.#lossless;
      const found = lossless.#findViolations(one, reader);
      const mayDrop =
        this.#reading.drops &&
        found.length > 0 &&
        this.#staysDistinct(branch, branches.toSpliced(index, 1), reader);
      yield* mayDrop ? this.#findViolations(one, reader) : found;
    }
  }

  /** Flattens the unions in these schemas, and returns the schemas that can match an object or an array. */
  #containers(nodes: readonly JsonSchemaNode[]): JsonSchemaNode[] {
    return nodes.flatMap((each) => {
      const node = this.#equivalence.target(each);
      if (node.unions[0]) return this.#containers(node.unions[0].branches);
      return node.types >= JSON_TYPE_BITS.array && !node.values ? [node] : [];
    });
  }

  /** Whether a union's `branch` stays distinct from its other branches once unknown properties are stripped. */
  #staysDistinct(
    branch: JsonSchemaNode,
    others: readonly JsonSchemaNode[],
    reader: JsonSchemaNode,
  ): boolean {
    /** Whether property `name` tells the union branches `node` and `other` apart, and the reader requires it. */
    const marks = (name: string, node: JsonSchemaNode, other: JsonSchemaNode): boolean => {
      const writer = this.#intersect(EVERYTHING, [node]);
      const written = this.#intersect(EVERYTHING, this.#property(writer, name));
      return (
        written.types !== 0 &&
        propertySchemas(other, name, this.#budget).some(
          (each) => this.#containers([each]).length === 0 && this.#disjoint(written, each),
        ) &&
        this.#containers([reader]).every(
          (each) =>
            this.#names([each], ({ required }) => required).has(name) ||
            this.#disjoint(writer, each),
        )
      );
    };
    const differ = (a: JsonSchemaNode, b: JsonSchemaNode): boolean =>
      a.required.some((name) => marks(name, a, b));
    return this.#containers([branch]).every((node) =>
      this.#containers(others).every(
        (other) => (other.types & node.types) === 0 || differ(node, other) || differ(other, node),
      ),
    );
  }

  /** Lists all values that the writer's schema allows, if it is an enum, a constant, a boolean or null. */
  #values({ parts, types }: Writer): Json[] | undefined {
    const listed =
      parts.find(({ values }) => values)?.values?.values() ??
      (types < JSON_TYPE_BITS.integer ? [null, true, false] : undefined);
    return (
      listed &&
      [...listed].filter((value) => {
        this.#budget.spend(2);
        return (
          jsonTypeBitOf(value, this.#budget) & types &&
          parts.every((part) => !validateAgainstSchemaNode(part, value, this.#budget))
        );
      })
    );
  }

  /**
   * Whether the reader's schema is certain to accept this value. We cannot test a `format` such as
   * "email" that has no `pattern`, so then the writer's schema must declare the same format.
   */
  #accepts(reader: JsonSchemaNode, value: Json, written: readonly JsonSchemaNode[]): boolean {
    if (validateAgainstSchemaNode(reader, value, this.#budget)) return false;
    if (!this.#reading.isTyped || typeof value !== 'string') return true;
    const { format, pattern, allOf, unions } = reader;
    if (format && !pattern && !written.some((part) => part.format === format)) return false;
    const accepts = (node: JsonSchemaNode): boolean => this.#accepts(node, value, written);
    return allOf.every(accepts) && unions.every(({ branches }) => branches.some(accepts));
  }

  *#keywords(writer: Writer, given: JsonSchemaNode): Iterable<JsonSchemaViolation> {
    const { parts, types } = writer;
    const adapted = this.#reading.adapt?.(given, parts, this.#budget) ?? given;
    const reader = this.#reading.drops ? opened(adapted) : adapted;
    const values = this.#values(writer);
    for (const value of values ?? []) {
      if (this.#accepts(given, value, parts)) continue;
      const text = exactJsonText(value);
      this.#budget.spend(text.length);
      yield newJsonSchemaViolation(
        `the writer allows ${clippedText(text)}, but the reader does not; keep this value`,
      );
    }
    if (values) return;
    if (types & ~reader.types) {
      yield newJsonSchemaViolation(
        `the writer allows ${jsonTypeBitsText(types & ~reader.types)}, but the reader ${reader.types === 0 ? 'nothing' : `only ${jsonTypeBitsText(reader.types)}`}; keep the writer's type, or use a new property`,
      );
      return;
    }
    if (reader.values) yield stricter('one of a list of values');
    for (const bound of reader.bounds) {
      if (types & bound.types && !this.#implies(writer, bound))
        yield stricter(`${bound.keyword} ${jsonNumericText(bound.limit)}`);
    }
    const { multipleOf, pattern, format } = reader;
    if (types & JSON_TYPE_BITS.number && multipleOf) {
      const divisors = [
        ...parts.map((part) => part.multipleOf),
        (types & JSON_TYPE_BITS.number) === JSON_TYPE_BITS.integer && 1,
      ];
      if (!divisors.some((each) => each && isJsonNumberMultipleOf(each, multipleOf, this.#budget)))
        yield stricter(`multipleOf ${jsonNumericText(multipleOf)}`);
    }
    if (types & JSON_TYPE_BITS.string) {
      // Brokers ignore `format`, but many consumers check it, so adding one is a breaking change.
      if (format && !parts.some((part) => part.format === format))
        yield stricter(`the format ${clippedText(format)}`);
      else if (pattern && !parts.some((part) => part.pattern?.source === pattern.source))
        yield stricter(`the pattern ${clippedText(pattern.source)}`);
    }
    if (types & JSON_TYPE_BITS.array) yield* this.#array(writer, reader);
    if (types & JSON_TYPE_BITS.object) yield* this.#object(writer, reader);
    for (const each of reader.allOf) yield* this.#findViolations(writer, each);
    for (const union of reader.unions) yield* this.#union(writer, union);
    if (reader.not && !this.#disjoint(writer, reader.not) && !this.#excludes(writer, reader.not))
      yield stricter('a "not"');
    if (reader.condition) {
      const [test, then, otherwise] = reader.condition;
      const same = parts.find(
        ({ condition }) => condition && this.#equivalence.holds(condition[0], test),
      )?.condition;
      if (!this.#disjoint(writer, test))
        yield* this.#findViolations(
          this.#intersect(writer, [test, same?.[1] ?? ANY_JSON_SCHEMA]),
          then,
        );
      if (!this.#isCompatible(writer, test))
        yield* this.#findViolations(
          this.#intersect(writer, [same?.[2] ?? ANY_JSON_SCHEMA]),
          otherwise,
        );
    }
  }

  /** Whether the writer's schema guarantees a limit of the reader's, such as `minimum` or `maxLength`. */
  #implies(writer: Writer, bound: JsonSchemaBound): boolean {
    this.#budget.spend(10 * writer.parts.length);
    const { side, types } = bound;
    const known = writer.parts.flatMap(({ bounds }) =>
      bounds.filter((each) => each.types === types && each.side === side),
    );
    const add = (limit: number): number => known.push({ ...bound, limit, exclusive: false });
    if (types !== JSON_TYPE_BITS.number && side > 0) add(0);
    for (const part of writer.parts) {
      if (types === JSON_TYPE_BITS.array && side < 0 && part.items === MATCH_NOTHING_JSON_SCHEMA)
        add(part.prefixItems.length);
      if (types === JSON_TYPE_BITS.object && side > 0) add(part.required.length);
    }
    return known.some(({ limit, exclusive }) => {
      if ((writer.types & types) === JSON_TYPE_BITS.integer && typeof limit === 'number') {
        limit = side * (exclusive ? Math.floor(side * limit) + 1 : Math.ceil(side * limit));
        exclusive = false;
      }
      const distance = side * compareJsonNumerics(limit, bound.limit, this.#budget);
      return distance > 0 || (distance === 0 && (exclusive || !bound.exclusive));
    });
  }

  *#array(writer: Writer, reader: JsonSchemaNode): Iterable<JsonSchemaViolation> {
    const { parts } = writer;
    const atMost = (limit: number): boolean =>
      this.#implies(writer, {
        keyword: 'maxItems',
        types: JSON_TYPE_BITS.array,
        limit,
        side: -1,
        exclusive: false,
      });
    const length = parts.reduce(
      (most, part) => Math.max(most, part.prefixItems.length),
      reader.prefixItems.length,
    );
    for (let index = 0; index <= length && !atMost(index); index++) {
      const written = parts.map(
        (part) =>
          part.prefixItems[index] ??
          part.items ??
          (part.inPlace.length > 0 || part.contains ? ANY_JSON_SCHEMA : part.unevaluatedItems) ??
          ANY_JSON_SCHEMA,
      );
      yield* this.#descend(
        index < length ? index : '[]',
        written,
        reader.prefixItems[index] ?? reader.items ?? reader.unevaluatedItems ?? ANY_JSON_SCHEMA,
      );
    }
    if (reader.uniqueItems && !parts.some((part) => part.uniqueItems) && !atMost(1))
      yield stricter('unique items');
    if (reader.contains === undefined) return;
    const { node, min, max } = reader.contains;
    const follows = ({ contains }: JsonSchemaNode): boolean =>
      contains !== undefined &&
      contains.min >= min &&
      contains.max <= max &&
      (max === Infinity
        ? this.#descend('[]', [contains.node], node).length === 0
        : this.#equivalence.holds(contains.node, node));
    if (!parts.some(follows)) yield stricter('a "contains"');
  }

  #property({ parts }: Writer, name: string): JsonSchemaNode[] {
    this.#budget.spend(5 + 5 * parts.length);
    return parts.flatMap((part) =>
      part.propertyNames && validateAgainstSchemaNode(part.propertyNames, name, this.#budget)
        ? [MATCH_NOTHING_JSON_SCHEMA]
        : propertySchemas(part, name, this.#budget),
    );
  }

  #names(
    nodes: readonly JsonSchemaNode[],
    of: (node: JsonSchemaNode) => Iterable<string>,
  ): Set<string> {
    const names = new Set<string>();
    for (const node of nodes) {
      for (const name of of(node)) {
        this.#budget.spend(2);
        names.add(name);
      }
    }
    return names;
  }

  *#object(writer: Writer, reader: JsonSchemaNode): Iterable<JsonSchemaViolation> {
    const { parts } = writer;
    const required = this.#names(parts, (part) => part.required);
    for (const name of reader.required) {
      if (!required.has(name))
        yield {
          path: [name],
          message:
            'the reader requires this property, but the writer may leave it out; make it optional',
        };
    }
    for (const name of this.#names([reader, ...parts], (node) => node.properties.keys())) {
      const written = this.#property(writer, name);
      for (const schema of propertySchemas(reader, name, this.#budget)) {
        const found = this.#descend(name, written, schema);
        if (found.length === 0) continue;
        if (schema === MATCH_NOTHING_JSON_SCHEMA && this.#reading.isTyped) {
          yield {
            path: [name],
            message:
              'the reader lacks this property, and might take one branch of a union for another without it; keep the property, or give each branch a required literal',
          };
        } else if (schema === MATCH_NOTHING_JSON_SCHEMA) {
          yield {
            path: [name],
            message:
              "the writer may write this property, but the reader's object is closed and lacks it; keep it as an optional property. Only the BACKWARD levels let a closed object gain a property",
          };
        } else if (!parts.some((part) => part.properties.has(name))) {
          yield {
            path: [name],
            message:
              'the writer\'s object is open, so its records may hold this property with another type. Objects with "additionalProperties": false can gain optional properties; close this one while the compatibility is NONE',
          };
        } else yield* found;
      }
    }
    for (const [{ source }, schema] of reader.patternProperties)
      yield* this.#otherProperties(writer, reader, schema, source);
    if (reader.additionalProperties)
      yield* this.#otherProperties(writer, reader, reader.additionalProperties);
    else if (reader.unevaluatedProperties) {
      yield newJsonSchemaViolation(
        'changes beside this "unevaluatedProperties" cannot be judged; use "additionalProperties" in each branch',
      );
    }
    if (reader.propertyNames) {
      const names = this.#intersect(
        EVERYTHING,
        parts.flatMap((part) => part.propertyNames ?? []),
        JSON_TYPE_BITS.string,
      );
      if (!this.#isCompatible(names, reader.propertyNames))
        yield stricter('certain "propertyNames"');
    }
    for (const [name, schema] of reader.dependencies) {
      if (this.#property(writer, name).includes(MATCH_NOTHING_JSON_SCHEMA)) continue;
      const all = parts.flatMap((part) => part.dependencies);
      this.#budget.spend(3 * all.length);
      const given = all.filter(([each]) => each === name).map(([, node]) => node);
      yield* this.#findViolations(this.#intersect(writer, given, JSON_TYPE_BITS.object), schema);
    }
  }

  /** Checks the compatibility of `additionalProperties`, or of the `patternProperties` entry with regex `source`. */
  #otherProperties(
    writer: Writer,
    reader: JsonSchemaNode,
    schema: JsonSchemaNode,
    source?: string,
  ): JsonSchemaViolation[] {
    const covered = this.#names(source === undefined ? [reader] : [], (node) =>
      node.patternProperties.map(([each]) => each.source),
    );
    let found: JsonSchemaViolation[] = [];
    for (const { patternProperties, additionalProperties } of [ANY_JSON_SCHEMA, ...writer.parts]) {
      this.#budget.spend(patternProperties.length);
      const same = patternProperties.find(([each]) => each.source === source);
      const others = patternProperties
        .filter(([each]) => !covered.has(each.source))
        .map(([, node]) => node);
      found = (same ? [same[1]] : [...others, additionalProperties ?? ANY_JSON_SCHEMA]).flatMap(
        (node) => this.#descend('*', [node], schema),
      );
      if (found.length === 0) return found;
    }
    return schema === MATCH_NOTHING_JSON_SCHEMA
      ? [
          newJsonSchemaViolation(
            "the writer's object allows further properties, but the reader's is closed; leave it open, or close it while the compatibility is NONE",
          ),
        ]
      : found;
  }

  *#union(whole: Writer, { keyword, branches }: JsonSchemaUnion): Iterable<JsonSchemaViolation> {
    for (let types = 1; types <= whole.types; types *= 2) {
      if ((whole.types & types) === 0) continue;
      const writer = { ...whole, types };
      const tags = types === JSON_TYPE_BITS.object ? this.#discriminators(writer) : undefined;
      let possible = branches.filter(
        (branch) =>
          (!tags || mayMatchUnionBranch(branch, tags, this.#budget)) &&
          !this.#disjoint(writer, branch),
      );
      if (possible.length > 1 && !this.#reading.drops)
        possible = possible.filter((branch) => !this.#excludes(writer, branch));
      if (this.#reading.drops && (possible.length > 1 || !this.#isTagged(possible, branches))) {
        yield* this.#lossless.#union(writer, { keyword, branches });
        continue;
      }
      if (tags && keyword === 'anyOf' && this.#reading.takesFirstBranch)
        yield* this.#reportShadowedBranches(
          writer,
          branches.filter((each) => mayMatchUnionBranch(each, tags, this.#budget)),
        );
      if (possible.length === 1 && possible[0]) yield* this.#findViolations(writer, possible[0]);
      else if (!possible.some((branch) => this.#isCompatible(writer, branch))) {
        yield newJsonSchemaViolation(
          `no branch of the reader's "${keyword}" accepts every ${jsonTypeBitsText(types)} of the writer; keep the writer's branches, and add new ones`,
        );
      } else if (keyword === 'oneOf') {
        yield newJsonSchemaViolation(
          'a value of the writer may match several branches of the reader\'s "oneOf"; use "anyOf", or give each branch a required "const" property',
        );
      }
    }
  }

  /** Whether values of the `chosen` union branches never match the other branches, even with extra properties. */
  #isTagged(chosen: readonly JsonSchemaNode[], branches: readonly JsonSchemaNode[]): boolean {
    const others = this.#containers(branches.filter((each) => !chosen.includes(each)));
    return this.#containers(chosen).every((node) => {
      const kept = openedWriter(this.#intersect(EVERYTHING, [node]));
      return others.every((other) => this.#disjoint(kept, other));
    });
  }

  /** Reports objects that would lose properties because the reader parses them with too early a union branch. */
  *#reportShadowedBranches(
    writer: Writer,
    branches: readonly JsonSchemaNode[],
  ): Iterable<JsonSchemaViolation> {
    const possible = this.#containers(branches).filter(
      (each) => !this.#disjoint(writer, each, 0, true),
    );
    if (possible.length < 2) return;
    const [own] = possible
      .filter((each) => this.#isCompatible(writer, each))
      .sort((a, b) => a.properties.size - b.properties.size);
    // Whether this branch of the reader's union could accept one of the writer's objects and strip
    // properties from it. Objects that an earlier branch of the writer's own union would have
    // parsed are left out.
    const takesMore = (branch: JsonSchemaNode): boolean =>
      this.#lossless.#mayDrop(writer, branch) &&
      !this.#containers(writer.earlier).some((each) =>
        this.#isCompatible(
          this.#intersect(writer, [opened(branch)]),
          isStrict(each) ? each : opened(each),
        ),
      );
    if (own && possible.slice(0, possible.indexOf(own)).some(takesMore)) {
      yield newJsonSchemaViolation(
        "an earlier branch of the reader's union would take the objects of a later one; keep the order, and add new branches at the end, or give each branch a required literal",
      );
    }
  }

  /** Whether parsing one of the writer's objects with this union branch might strip some of its properties. */
  #mayDrop(writer: Writer, branch: JsonSchemaNode): boolean {
    const closed = writer.parts.find(
      (part) =>
        part.additionalProperties === MATCH_NOTHING_JSON_SCHEMA &&
        part.patternProperties.length === 0,
    );
    if (closed === undefined || branch.inPlace.length > 0) return true;
    return [...closed.properties.keys()].some((name) =>
      propertySchemas(branch, name, this.#budget).some((each) =>
        each === MATCH_NOTHING_JSON_SCHEMA
          ? !isStrict(branch)
          : this.#containers([each]).length > 0 &&
            this.#descend(name, this.#property(writer, name), each).length > 0,
      ),
    );
  }

  /** Returns the writer schema's discriminators: required properties with one value, like `{ type: 'refund' }`. */
  #discriminators({ parts }: Writer): Json {
    const required = this.#names(parts, (part) => part.required);
    const tags = parts.flatMap((part) => part.tags);
    this.#budget.spend(10 * tags.length);
    return Object.fromEntries(
      tags
        .filter(([name]) => required.has(name))
        .map(([name, { values }]) => [name, values?.values().next().value ?? null]),
    );
  }

  #excludes({ excluded }: Writer, reader: JsonSchemaNode): boolean {
    return excluded.some((node) => this.#equivalence.holds(node, reader));
  }

  /** Says whether it is certain that no value of the writer matches the reader. */
  #disjoint(
    writer: Writer,
    given: JsonSchemaNode,
    depth = 0,
    drops = this.#reading.drops,
  ): boolean {
    const reader = drops ? opened(given) : given;
    this.#budget.spend(5 + 2 * writer.parts.length);
    const types = writer.types & reader.types;
    if (types === 0) return true;
    const values = this.#values(writer);
    if (values)
      return values.every((value) => validateAgainstSchemaNode(reader, value, this.#budget));
    const common = { ...writer, types };
    if (reader.allOf.some((each) => this.#disjoint(common, each, depth, drops))) return true;
    const outside = (bound: JsonSchemaBound): boolean =>
      (types & ~bound.types) === 0 &&
      this.#implies(common, { ...bound, side: -bound.side, exclusive: !bound.exclusive });
    if (reader.bounds.some(outside)) return true;
    if (depth === DISJOINT_DEPTH_MAX) return false;
    if (
      reader.unions.some(({ branches }) =>
        branches.every((each) => this.#disjoint(common, each, depth + 1, drops)),
      )
    )
      return true;
    if (types !== JSON_TYPE_BITS.object) return false;
    const required = this.#names([reader, ...writer.parts], (node) => node.required);
    return [...required].some((name) => {
      const property = this.#intersect(EVERYTHING, this.#property(writer, name));
      const written = writer.isOpened ? openedWriter(property) : property;
      return (
        written.types === 0 ||
        propertySchemas(reader, name, this.#budget).some((each) =>
          this.#disjoint(written, each, depth + 1, drops),
        )
      );
    });
  }
}
