/** Defines `JsonSchemaNode`, a compiled JSON Schema or subschema. It has the same structure for all JSON Schema drafts. */
import { ExactNumber, decimalDigitsAndExponentOf } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import type { SchemaWorkBudget } from './budget.ts';

/** A bit mask for each JSON type. `number` has two bits: 4 for integers, and 8 for all other numbers. */
export const JSON_TYPE_BITS = {
  null: 1,
  boolean: 2,
  number: 12,
  integer: 4,
  string: 16,
  array: 32,
  object: 64,
} as const;
export const ALL_JSON_TYPE_BITS = 127;

export type JsonNumeric = number | ExactNumber;
export type JsonSchemaPatternMatcher = (text: string, budget: SchemaWorkBudget) => boolean;
export interface JsonSchemaPattern {
  readonly source: string;
  readonly matches: JsonSchemaPatternMatcher;
}

/** A limit of a number, or of the size of a string, array or object. */
export interface JsonSchemaBound {
  readonly keyword: string;
  readonly types: number;
  readonly limit: JsonNumeric;
  /** The direction of the limit: 1 for a lower limit, and -1 for an upper one. */
  readonly side: number;
  readonly exclusive: boolean;
}

const NONE: readonly never[] = [];
const NO_NAMES: ReadonlyMap<string, never> = new Map<string, never>();

export class JsonSchemaNode {
  raw: JsonObject = {};
  types: number = ALL_JSON_TYPE_BITS;
  /** The values of `enum` or `const`, by their `jsonEqualityKey`. */
  values: ReadonlyMap<string, Json> | undefined;
  bounds: readonly JsonSchemaBound[] = NONE;
  multipleOf: JsonNumeric | undefined;
  pattern: JsonSchemaPattern | undefined;
  format: string | undefined;
  prefixItems: readonly JsonSchemaNode[] = NONE;
  items: JsonSchemaNode | undefined;
  uniqueItems = false;
  contains: { node: JsonSchemaNode; min: number; max: number; evaluates: boolean } | undefined;
  unevaluatedItems: JsonSchemaNode | undefined;
  properties: ReadonlyMap<string, JsonSchemaNode> = NO_NAMES;
  /** The properties that have one possible value. They tell the branches of a union apart. */
  tags: readonly (readonly [string, JsonSchemaNode])[] = NONE;
  patternProperties: readonly (readonly [JsonSchemaPattern, JsonSchemaNode])[] = NONE;
  additionalProperties: JsonSchemaNode | undefined;
  unevaluatedProperties: JsonSchemaNode | undefined;
  propertyNames: JsonSchemaNode | undefined;
  required: readonly string[] = NONE;
  dependencies: readonly (readonly [string, JsonSchemaNode])[] = NONE;
  /** The subschemas that must all match, including the target of `$ref`. */
  allOf: readonly JsonSchemaNode[] = NONE;
  unions: readonly JsonSchemaUnion[] = NONE;
  not: JsonSchemaNode | undefined;
  condition:
    | readonly [test: JsonSchemaNode, then: JsonSchemaNode, otherwise: JsonSchemaNode]
    | undefined;
  /** The subschemas that apply to the whole value, such as those of `allOf` or `if`, and not to its members. */
  inPlace: readonly JsonSchemaNode[] = NONE;
}

export interface JsonSchemaUnion {
  readonly keyword: 'anyOf' | 'oneOf';
  readonly branches: readonly JsonSchemaNode[];
}

export const ANY_JSON_SCHEMA: JsonSchemaNode = new JsonSchemaNode();
export const MATCH_NOTHING_JSON_SCHEMA: JsonSchemaNode = Object.assign(new JsonSchemaNode(), {
  types: 0,
});

/** Returns the given schemas, plus all schemas that they include through `allOf` or `$ref`, recursively. */
export function expandAllOfAndRefs(
  nodes: readonly JsonSchemaNode[],
  budget: SchemaWorkBudget,
): JsonSchemaNode[] {
  const all = new Set(nodes);
  for (const { allOf } of all) {
    budget.spend(3 + allOf.length);
    for (const node of allOf) all.add(node);
  }
  return [...all];
}

/** Returns the schemas for property `name`, from `properties`, `patternProperties` or `additionalProperties`. */
export function propertySchemas(
  node: JsonSchemaNode,
  name: string,
  budget: SchemaWorkBudget,
): JsonSchemaNode[] {
  budget.spend(2);
  const declared = node.properties.get(name);
  const found = declared === undefined ? [] : [declared];
  for (const [pattern, schema] of node.patternProperties)
    if (pattern.matches(name, budget)) found.push(schema);
  return found.length === 0 && node.additionalProperties ? [node.additionalProperties] : found;
}

export const ownJsonProperty = (object: JsonObject, name: string): Json | undefined =>
  Object.hasOwn(object, name) ? object[name] : undefined;

export function jsonTypeBitOf(value: Json, budget: SchemaWorkBudget): number {
  if (typeof value === 'string') return JSON_TYPE_BITS.string;
  if (typeof value === 'number') return Number.isInteger(value) ? 4 : 8;
  if (typeof value === 'boolean') return JSON_TYPE_BITS.boolean;
  if (value === null) return JSON_TYPE_BITS.null;
  if (value instanceof ExactNumber) return decimal(value, budget).exponent >= 0 ? 4 : 8;
  return Array.isArray(value) ? JSON_TYPE_BITS.array : JSON_TYPE_BITS.object;
}

const TYPE_TEXTS = Array.from({ length: ALL_JSON_TYPE_BITS + 1 }, (_, types) =>
  ['null', 'boolean', 'integer', 'number', 'string', 'array', 'object']
    .filter((name, bit) => types & (1 << bit) && !(name === 'integer' && types & 8))
    .join(' or '),
);
export const jsonTypeBitsText = (types: number): string => TYPE_TEXTS[types] ?? '';

/** Returns a string to use as a Map key for a value. Values that are equal in JSON Schema get the same string. */
export function jsonEqualityKey(value: Json, budget: SchemaWorkBudget): string {
  let key: string;
  if (typeof value === 'string') key = `${value.length}"${value}`;
  else if (value === null || typeof value === 'boolean') key = String(value);
  else if (typeof value === 'number' && Math.abs(value) <= Number.MAX_SAFE_INTEGER)
    key = String(value);
  else if (isJsonNumeric(value)) key = Object.values(decimal(value, budget)).join('*');
  else if (Array.isArray(value))
    key = `[${value.map((item) => jsonEqualityKey(item, budget)).join()}]`;
  else {
    const names = definedPropertyNames(value, budget).sort();
    key = `{${names.map((name) => `${jsonEqualityKey(name, budget)}:${jsonEqualityKey(value[name] ?? null, budget)}`).join()}}`;
  }
  // Long keys cost more: V8 does not hash strings above 16 KiB, so a Set of them is slow.
  budget.spend(6 + (key.length >> (key.length < 16_000 ? 4 : 1)));
  return key;
}

/** Lists an object's property names, except those whose value is `undefined`. */
export function definedPropertyNames(object: JsonObject, budget: SchemaWorkBudget): string[] {
  const names = Object.keys(object);
  budget.spend(names.length * (names.length > 100 ? 12 : 1));
  return names.filter((name) => object[name] !== undefined);
}

export const isJsonNumeric = (value: unknown): value is JsonNumeric =>
  typeof value === 'number' || value instanceof ExactNumber;
export const jsonNumericText = (number: JsonNumeric): string =>
  typeof number === 'number' ? String(number) : number.text;

/** The result is negative if `a` is less than `b`, and zero if they are equal. */
export function compareJsonNumerics(
  a: JsonNumeric,
  b: JsonNumeric,
  budget: SchemaWorkBudget,
): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  const [x, y] = [decimal(a, budget), decimal(b, budget)];
  if (x.sign !== y.sign) return x.sign - y.sign;
  const magnitude = x.digits.length + x.exponent - y.digits.length - y.exponent;
  return x.sign * (magnitude || Number(x.digits > y.digits) - Number(x.digits < y.digits));
}

export function isJsonNumberMultipleOf(
  value: JsonNumeric,
  divisor: JsonNumeric,
  budget: SchemaWorkBudget,
): boolean {
  if (Number.isSafeInteger(value) && Number.isSafeInteger(divisor))
    return Number(value) % Number(divisor) === 0;
  const [x, y] = [decimal(value, budget), decimal(divisor, budget)];
  if (x.sign === 0) return true;
  // Cap the power of ten. It only adds factors of 2 and 5, and a divisor with n digits has fewer
  // than 4n of those, so a higher power gives the same answer.
  const zeros = Math.min(x.exponent - y.exponent, 4 * y.digits.length);
  budget.spend(x.digits.length + 4 * y.digits.length);
  return zeros >= 0 && (BigInt(x.digits) * 10n ** BigInt(zeros)) % BigInt(y.digits) === 0n;
}

function decimal(
  number: JsonNumeric,
  budget: SchemaWorkBudget,
): ReturnType<typeof decimalDigitsAndExponentOf> {
  budget.spend(10 + (typeof number === 'number' ? 0 : number.text.length >> 2));
  return decimalDigitsAndExponentOf(number);
}

export const clippedText = (text: string): string =>
  text.length > 80 ? `${text.slice(0, 80)}…` : text;

/** Writes a path as `items[2].price`. The step `*` stands for any property, and `[]` for any item. */
export const jsonPathText = (path: readonly (string | number)[]): string =>
  path
    .map((step, index) => {
      if (step === '[]') return step;
      if (typeof step === 'number') return `[${step}]`;
      if (!/^[\p{L}\w$*@-]{1,80}$/u.test(step)) return `[${JSON.stringify(clippedText(step))}]`;
      return index === 0 ? step : `.${step}`;
    })
    .join('');

export const jsonSchemaTitle = ({ raw }: JsonSchemaNode): string | undefined =>
  typeof raw['title'] === 'string' ? raw['title'] : undefined;
