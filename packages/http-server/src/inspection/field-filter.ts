/**
 * The search filter that compares one field of a record's JSON value with a given text. The text
 * `42` matches both the number 42 and the string "42".
 */
import { utf8Decode } from '@relevo/base/bytes';
import type { SearchFilter } from '@relevo/node/peers/calls/search';
import {
  ExactNumber,
  decimalDigitsAndExponentOf,
  isJsonObject,
  parseExactJson,
} from '@relevo/schema/exact-json';
import type { Json } from '@relevo/schema/exact-json';
import { SCHEMA_NESTING_DEPTH_MAX, SCHEMA_PAYLOAD_BYTES_MAX } from '@relevo/schema/limits';
import type { SchemaDecodedRecord } from '../stateless/record-codec.ts';

const VALUES_MAX = 250_000;
const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;

/**
 * Whether a field of the record's JSON value equals the filter's text. If the value cannot be
 * examined, returns a string that says why.
 */
export function jsonFieldEquals(
  { value, decoded }: SchemaDecodedRecord,
  field: NonNullable<SearchFilter['field']>,
): boolean | string {
  const json = decoded?.value?.json ?? (value && utf8Decode(value)) ?? '';
  if (!/^\s*[[{]/.test(json)) return false;
  if (json.length > SCHEMA_PAYLOAD_BYTES_MAX)
    return `the filter "field" reads at most ${SCHEMA_PAYLOAD_BYTES_MAX} characters of JSON: use "text"`;
  try {
    return contains(
      parseExactJson(json, SCHEMA_NESTING_DEPTH_MAX, VALUES_MAX),
      `${field.path}.`,
      field.value,
    );
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return `the filter "field" cannot read the JSON: ${error.message}`;
  }
}

/**
 * Whether the JSON has the value `wanted` at `path`, which ends with a dot. For example, `a.b.`
 * matches in both `{"a":{"b":1}}` and `{"a.b":1}`. In an array, any item may match.
 */
function contains(node: Json, path: string, wanted: string): boolean {
  if (Array.isArray(node)) return node.some((item) => contains(item, path, wanted));
  if (isJsonObject(node))
    return Object.entries(node).some(
      ([name, inner]) =>
        path.startsWith(`${name}.`) && contains(inner, path.slice(name.length + 1), wanted),
    );
  if (path !== '') return false;
  if (typeof node !== 'number' && !(node instanceof ExactNumber)) return String(node) === wanted;
  if (Number(typeof node === 'number' ? node : node.text) !== Number(wanted)) return false;
  return (
    NUMBER.test(wanted) &&
    decimalDigitsAndExponentOf(node).digits ===
      decimalDigitsAndExponentOf(new ExactNumber(wanted)).digits
  );
}
