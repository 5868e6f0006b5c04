/**
 * Reads and writes JSON without a silent loss. `JSON.parse` rounds large integers, and `JSON.stringify`
 * writes NaN as null and a Map as `{}`. Both are fast, though, so they do the work, and one walk over
 * the value finds out whether it needs the slower functions that are exact or name the field.
 */
import { isUtf8 } from 'node:buffer';
import type { Buffer } from 'node:buffer';
import { inspect, types } from 'node:util';
import { errorMessageOf } from '@relevo/base/errors';
import { parseExactJson } from '@relevo/schema/exact-json';
import { exactNumbersToDoubles } from '@relevo/schema/json/payload';
import { PayloadError } from '@relevo/schema/schema';
import { RelevoError } from '@relevo/client-connection/errors';

/** TypeScript's library does not have `rawJSON` yet. */
declare const JSON: typeof globalThis.JSON & { rawJSON(text: string): unknown };

/** Gives a part of a value a form that JSON can hold, or returns it. `part` is the result of `original.toJSON()`, if any. */
type JsonConverter = (part: unknown, original: unknown) => unknown;

/** A deeper value may have a cycle, which `JSON.stringify` reports. */
const WALK_DEPTH_MAX = 50;
const SHOWN_LENGTH_MAX = 80;

/** A part that is written as a JSON number with exactly these digits. */
export const jsonNumber = (digits: string): unknown => JSON.rawJSON(digits);

export const bigintAsJsonNumber = (part: unknown): unknown =>
  typeof part === 'bigint' ? jsonNumber(String(part)) : part;

/** Throws SERIALIZATION_FAILED if a number would change. With `bigints`, an integer beyond ±(2⁵³ - 1) is a bigint. */
export function readJson(bytes: Buffer, bigints: boolean = false): unknown {
  try {
    let text = bytes.toString();
    if (text.includes('\ufffd') && !isUtf8(bytes)) throw new TypeError('the text is not UTF-8');
    if (text[0] === '\ufeff') text = text.slice(1);
    const value: unknown = JSON.parse(text);
    if (!hasLargeNumber(value)) return value;
    return exactNumbersToDoubles(parseExactJson(text, Infinity), bigints);
  } catch (cause) {
    const message =
      cause instanceof PayloadError
        ? `the number at ${cause.finding.path || 'the top'} is too large to be read exactly; bigintJson() reads integers as bigint`
        : `invalid JSON: ${errorMessageOf(cause)}`;
    throw new RelevoError('SERIALIZATION_FAILED', message, { cause });
  }
}

/** Throws SERIALIZATION_FAILED if a part would be lost. A property that is undefined counts as missing. */
export function writeJson(value: unknown, convert?: JsonConverter): string {
  if (isPlainData(value, 0)) return JSON.stringify(value);
  const paths = new Map<unknown, string>();
  return JSON.stringify(value, function (this: Record<string, unknown>, name: string, given) {
    const [original, outer] = [this[name], paths.get(this)];
    const part = convert === undefined ? given : convert(given, original);
    const isOmitted = part === undefined && outer !== undefined && !Array.isArray(this);
    // A function in a class instance is a method, so omitting it loses no data.
    const isMethod = typeof part === 'function' && !isPlainObject(this) && !Array.isArray(this);
    if (isOmitted || isMethod) return undefined;
    const step = Array.isArray(this) ? `[${name}]` : outer ? `.${name}` : name;
    const path = (outer ?? '') + step;
    if (isLost(part, original)) throw notJson(path, part === null ? original : part);
    if (typeof part === 'object') paths.set(part, path);
    return part;
  });
}

/** Whether the value is a plain object, including one from another realm, as in Jest. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

function hasLargeNumber(value: unknown): boolean {
  if (typeof value === 'number') return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return typeof value === 'object' && value !== null && hasLargeMember(value);
}

/** The walks test scalars in a function that does not call itself, so that V8 can inline it. */
function hasLargeMember(value: object): boolean {
  if (Array.isArray(value)) return value.some(hasLargeNumber);
  const fields = value as Record<string, unknown>;
  for (const name in fields) if (hasLargeNumber(fields[name])) return true;
  return false;
}

function isPlainData(value: unknown, depth: number): boolean {
  if (typeof value === 'string' || typeof value === 'boolean') return true;
  if (typeof value === 'number') return Number.isFinite(value);
  return typeof value === 'object' && (value === null || hasPlainMembers(value, depth + 1));
}

function hasPlainMembers(value: object, depth: number): boolean {
  if (depth > WALK_DEPTH_MAX) return false;
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length; at++) if (!isPlainData(value[at], depth)) return false;
    return true;
  }
  if (value.constructor !== Object) return types.isDate(value) && !Number.isNaN(value.getTime());
  const fields = value as Record<string, unknown>;
  for (const name in fields) {
    const item = fields[name];
    if (item !== undefined && !isPlainData(item, depth)) return false;
  }
  return true;
}

/** Whether `JSON.stringify` would drop or change `part` itself. It does not look at the members. */
function isLost(part: unknown, original: unknown): boolean {
  if (typeof Object(original).then === 'function') return true;
  if (part === null) return types.isDate(original);
  if (typeof part !== 'object') return !isPlainData(part, 0);
  if (Array.isArray(part) || isPlainObject(part)) return false;
  if (types.isBoxedPrimitive(part)) return !isPlainData(part.valueOf(), 0);
  // A class without public fields, such as Map, Set or RegExp, keeps its data where JSON does not look.
  return ArrayBuffer.isView(part) || types.isNativeError(part) || Object.keys(part).length === 0;
}

function notJson(path: string, part: unknown): RelevoError {
  const [shown = ''] = inspect(part, { depth: 0, breakLength: Infinity }).split('\n');
  const where = path === '' ? '' : ` in the field ${JSON.stringify(path)}`;
  const other = typeof part === 'bigint' ? 'serializers.bigintJson()' : 'another serializer';
  return new RelevoError(
    'SERIALIZATION_FAILED',
    `JSON cannot hold ${shown.slice(0, SHOWN_LENGTH_MAX)}${where}; convert it, or use ${other}`,
  );
}
