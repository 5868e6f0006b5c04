/** Turns payloads into JSON values and back, without changing a value on the way. */
import { Buffer } from 'node:buffer';
import {
  ExactNumber,
  decimalDigitsAndExponentOf,
  isJsonObject,
  parseExactJson,
  setOwnProperty,
} from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { SCHEMA_NESTING_DEPTH_MAX, SCHEMA_PAYLOAD_BYTES_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaFinding, PayloadWithoutSchemaId } from '../schema.ts';
import { jsonPathText } from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import {
  validateValueAgainstJsonSchema,
  schemaFindingOfViolation,
  nestViolationUnder,
  newJsonSchemaViolation,
} from './validate.ts';
import type { JsonSchemaViolation } from './validate.ts';

/** The maximum total number of scalars, arrays, objects and property names in one JSON document. */
export const JSON_DOCUMENT_VALUES_MAX = 250_000;
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** Matches numbers in JSON text that `JSON.parse` might round. It can also match inside strings. */
const LONG_NUMBER = /[:,[][ \t\r\n]*-?([\d.]{16}[\d.eE+-]*|[\d.]{1,15}[eE][\d+-]+)/g;

/** Quickly finds numbers long enough to be rounded. V8 matches the repeated `[\d.]` faster than `[\d.]{16}`. */
const MANY_DIGITS = new RegExp('[\\d.]'.repeat(16));
const TINY_NUMBER = /\d[eE]-\d\d\d+[\s,\]}]/;

const invalid = (message: string, cause?: unknown): PayloadError =>
  new PayloadError({ path: '', message }, { cause });

export const utf8SchemaPayloadOf = (text: string): PayloadWithoutSchemaId => ({
  bytes: Buffer.from(text),
  message: [],
});

/** Parses a JSON payload, or throws a `PayloadError`. `exact` says whether the value may hold an `ExactNumber`. */
export function decodeJsonPayload({ bytes }: PayloadWithoutSchemaId): {
  text: string;
  value: Json;
  exact: boolean;
} {
  if (bytes.length > SCHEMA_PAYLOAD_BYTES_MAX)
    throw invalid(`the payload has more than ${SCHEMA_PAYLOAD_BYTES_MAX} bytes`);
  let text: string;
  try {
    text = utf8.decode(bytes);
  } catch (error) {
    throw invalid('invalid JSON: the text is not UTF-8', error);
  }
  if (bytes[0] === 0xef && text.startsWith('\uFEFF'))
    throw invalid('invalid JSON: it begins with a byte order mark');
  const value = parseNatively(text);
  if (value !== undefined) return { text, value, exact: false };
  try {
    return {
      text,
      value: parseExactJson(text, SCHEMA_NESTING_DEPTH_MAX, JSON_DOCUMENT_VALUES_MAX),
      exact: true,
    };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw invalid(`invalid JSON: ${error.message}`);
  }
}

/** Tries `JSON.parse`, which is several times faster. Returns undefined if the exact parser is needed. */
function parseNatively(text: string): Json | undefined {
  if (text.length > JSON_DOCUMENT_VALUES_MAX) return undefined;
  LONG_NUMBER.lastIndex = 0;
  const suspect = MANY_DIGITS.test(text) || TINY_NUMBER.test(text);
  for (let match; suspect && (match = LONG_NUMBER.exec(text));) {
    const number = Number(match[1]);
    if (number > Number.MAX_SAFE_INTEGER || String(number) !== match[1]) return undefined;
  }
  try {
    const value = JSON.parse(text) as Json;
    return typeof value === 'number' || isTooDeepOrLarge(value, SCHEMA_NESTING_DEPTH_MAX)
      ? undefined
      : value;
  } catch {
    // The caller falls back to `parseExactJson`, whose error has a position and leaks no user data.
    return undefined;
  }
}

function isTooDeepOrLarge(value: Json, levels: number): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  if (typeof value !== 'object' || value === null) return false;
  if (levels === 0) return true;
  if (Array.isArray(value)) return value.some((item) => isTooDeepOrLarge(item, levels - 1));
  for (const name in value) {
    const item = (value as JsonObject)[name];
    if (item !== undefined && isTooDeepOrLarge(item, levels - 1)) return true;
  }
  return false;
}

/**
 * Copies a value with each `ExactNumber` as a double. Rounds fractions, but throws if an integer
 * loses digits. With `bigints`, integers beyond ±(2⁵³ - 1) become bigints instead.
 */
export function exactNumbersToDoubles(
  value: Json,
  bigints: boolean = false,
  path: (string | number)[] = [],
): unknown {
  const inner = (item: Json, step: string | number): unknown => {
    path.push(step);
    const copy = exactNumbersToDoubles(item, bigints, path);
    path.pop();
    return copy;
  };
  if (Array.isArray(value)) return value.map(inner);
  if (isJsonObject(value)) {
    const copy = {};
    for (const [name, item] of Object.entries(value)) setOwnProperty(copy, name, inner(item, name));
    return copy;
  }
  if (!(value instanceof ExactNumber)) return value;
  const number = Number(value.text);
  if (bigints && /^-?\d+$/.test(value.text) && !Number.isSafeInteger(number))
    return BigInt(value.text);
  if (
    Number.isFinite(number) &&
    (/[.e]/i.test(value.text) ||
      decimalDigitsAndExponentOf(number).digits === decimalDigitsAndExponentOf(value).digits)
  )
    return number;
  throw new PayloadError({
    path: jsonPathText(path),
    message: 'has more digits than a JavaScript number holds; write it as a string',
  });
}

/** Validates a JavaScript value. Returns a problem if JSON cannot represent it, or if it violates the schema. */
export function jsonSchemaProblemOfValue(
  root: JsonSchemaNode,
  value: unknown,
): SchemaFinding | undefined {
  const found = validateJson(value);
  return found
    ? schemaFindingOfViolation(found)
    : validateValueAgainstJsonSchema(root, value as Json);
}

export const isJsonValue = (value: unknown): boolean => validateJson(value) === undefined;

export const isPlainJsonObject = (value: unknown): value is Record<string, unknown> =>
  isJsonObject(value) &&
  Object.prototype.toString.call(value) === '[object Object]' &&
  typeof value['toJSON'] !== 'function';

/** Finds a value that JSON cannot represent, such as NaN or a Date, or that exceeds the size or depth limit. */
function validateJson(
  value: unknown,
  depth = 0,
  count = { values: 0 },
): JsonSchemaViolation | undefined {
  if (++count.values > JSON_DOCUMENT_VALUES_MAX)
    return newJsonSchemaViolation(
      `there are more than ${JSON_DOCUMENT_VALUES_MAX} values and names`,
    );
  if (
    typeof value === 'string' ||
    typeof value === 'boolean' ||
    value === null ||
    Number.isFinite(value)
  )
    return undefined;
  if (depth >= SCHEMA_NESTING_DEPTH_MAX)
    return newJsonSchemaViolation(`the nesting is deeper than ${SCHEMA_NESTING_DEPTH_MAX} levels`);
  if (!Array.isArray(value) && !isPlainJsonObject(value)) {
    const kind =
      typeof value === 'number' ? value : Object.prototype.toString.call(value).slice(8, -1);
    return newJsonSchemaViolation(`JSON cannot hold this ${kind}; convert it to plain data`);
  }
  if (isPlainJsonObject(value) && Object.keys(Object.getPrototypeOf(value) ?? {}).length > 0)
    return newJsonSchemaViolation(
      'JSON cannot hold inherited properties; convert it to plain data',
    );
  for (const [step, item] of Array.isArray(value) ? value.entries() : Object.entries(value)) {
    if (item === undefined && typeof step === 'string') continue;
    if (typeof step === 'string') count.values++;
    const found = validateJson(item, depth + 1, count);
    if (found) return nestViolationUnder(step, found);
  }
  return undefined;
}

export function encodeJsonPayload(value: unknown): PayloadWithoutSchemaId {
  const payload = utf8SchemaPayloadOf(JSON.stringify(value));
  if (payload.bytes.length <= SCHEMA_PAYLOAD_BYTES_MAX) return payload;
  throw invalid(`the payload has more than ${SCHEMA_PAYLOAD_BYTES_MAX} bytes`);
}
