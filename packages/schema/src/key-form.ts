/**
 * Encodes record keys canonically, so that equal keys have equal bytes. JSON gets no spaces, and
 * lists the properties in the schema's order, then undeclared ones by name. Avro and Protobuf maps
 * are sorted by key, with integer keys first as in JavaScript objects.
 *
 * A flag in the key schema's registry metadata turns this on. So the flag never changes for
 * existing keys, and mirrors, backups and imports copy it along with the schema.
 */
import {
  ExactNumber,
  decimalDigitsAndExponentOf,
  exactJsonText,
  isJsonObject,
  parseExactJson,
} from './exact-json.ts';
import type { Json } from './exact-json.ts';
import { SchemaWorkBudget } from './json/budget.ts';
import { compileJsonSchema } from './json/compile.ts';
import type { JsonSchemaNode } from './json/node.ts';
import { decodeJsonPayload, isPlainJsonObject, utf8SchemaPayloadOf } from './json/payload.ts';
import { workBudgetErrorToSchemaFinding } from './json/validate.ts';
import { SCHEMA_NESTING_DEPTH_MAX } from './limits.ts';
import { PayloadError } from './schema.ts';
import type { PayloadWithoutSchemaId, Schema, SchemaSource } from './schema.ts';

export { schemaTextWithAllReferences } from './json/compile.ts';

const PROPERTY = 'relevo.key.form';
export const CANONICAL_KEYS_METADATA: string = JSON.stringify({
  properties: { [PROPERTY]: 'canonical' },
});

export const hasCanonicalKeys = (metadata = ''): boolean =>
  metadata.includes(PROPERTY) && JSON.parse(metadata).properties?.[PROPERTY] === 'canonical';

/** Encodes a record key from JSON text. It orders properties and map entries, so that equal keys get equal bytes. */
export function encodeRecordKeyFromJson(
  schema: Schema,
  json: string,
  message?: string,
): PayloadWithoutSchemaId {
  const payload = schema.fromJson(json, message);
  if (schema.canonicalKey) return schema.canonicalKey(payload);
  const value = parseExactJson(json, 2 * (SCHEMA_NESTING_DEPTH_MAX + 1), Infinity);
  return schema.fromJson(exactJsonText(value, { sorted: true }), message);
}

/** Deep-copies an Avro or Protobuf value, and sorts the entries of each map by key. */
export function withSortedMaps<Value>(value: Value): Value {
  if (Array.isArray(value)) return value.map(withSortedMaps) as Value;
  if (!isPlainJsonObject(value)) return value;
  const names = Object.keys(value).sort();
  const copy = Object.fromEntries(names.map((name) => [name, withSortedMaps(value[name])]));
  return Object.setPrototypeOf(copy, Object.getPrototypeOf(value));
}

/** Returns a function that rewrites a JSON record key without spaces, with its properties in the schema's order. */
export function jsonKeyCanonicalizer(
  source: SchemaSource,
): (payload: PayloadWithoutSchemaId) => PayloadWithoutSchemaId {
  // Skip compiling regexes: we only need the schema for the order of its properties.
  const { root } = compileJsonSchema(source, { compilePattern: () => () => true });
  return (payload) => canonicalJsonKey(root, payload);
}

export function canonicalJsonKey(
  root: JsonSchemaNode,
  payload: PayloadWithoutSchemaId,
): PayloadWithoutSchemaId {
  const { value } = decodeJsonPayload(payload);
  try {
    return utf8SchemaPayloadOf(textOf(value, [root], new SchemaWorkBudget()));
  } catch (error) {
    throw new PayloadError(workBudgetErrorToSchemaFinding(error));
  }
}

function textOf(
  value: Json,
  schemas: readonly (JsonSchemaNode | undefined)[],
  budget: SchemaWorkBudget,
): string {
  budget.spend(schemas.length);
  if (value instanceof ExactNumber) return numberText(value);
  if (!Array.isArray(value) && !isJsonObject(value)) return JSON.stringify(value);
  const all = new Set(schemas.filter((node) => node !== undefined));
  for (const node of all) for (const each of node.inPlace) all.add(each);
  const nodes = [...all];
  budget.spend(nodes.length);
  if (Array.isArray(value)) {
    const itemsAt = (at: number) => nodes.map((node) => node.prefixItems[at] ?? node.items);
    return `[${value.map((item, at) => textOf(item, itemsAt(at), budget)).join()}]`;
  }
  const declared = nodes.flatMap((node) => [...node.properties.keys()]);
  budget.spend(declared.length);
  const present = declared.filter((name) => Object.hasOwn(value, name));
  const members = Array.from(new Set([...present, ...Object.keys(value).sort()]), (name) => {
    const inner = nodes.map((node) => node.properties.get(name) ?? node.additionalProperties);
    return `${JSON.stringify(name)}:${textOf(value[name] ?? null, inner, budget)}`;
  });
  return `{${members.join()}}`;
}

/** Writes a number as JavaScript does, unless that would lose digits. */
function numberText(number: ExactNumber): string {
  const { sign, digits, exponent } = decimalDigitsAndExponentOf(number);
  const double = Number(number.text);
  if (decimalDigitsAndExponentOf(double).digits === digits) return String(double);
  const scale = exponent >= 0 && exponent <= 20 ? '0'.repeat(exponent) : `e${exponent}`;
  return `${sign < 0 ? '-' : ''}${digits}${scale}`;
}
