/**
 * Encodes keys and values as text, for state stores and repartition topics. A value is JSON if that
 * is lossless, and otherwise `!` followed by the output of the library devalue. Operators always
 * get a decoded copy, so they see the same value before and after a restart.
 *
 * If a topic's schema has transformed an object, say from cents to euros, the original JSON is
 * stored too, so that it can later be written to an output topic. The text then begins with `! `,
 * and the original is appended to the array that devalue produces, where older releases ignore it.
 */
import { Buffer } from 'node:buffer';
import { types } from 'node:util';
import { errorMessageOf } from '@relevo/base/errors';
import { isTimestampInSeconds, timestampInSecondsText } from '@relevo/domain/mistaken-time';
import {
  invalidArgument,
  isPlainObject,
  recordSchemaTransformOrigin,
  schemaTransformOriginOf,
} from '@relevo/client/internal';
import { stringify, unflatten } from 'devalue';

export const STATE_STORE_VALUE_BYTES_MAX: number = 8 * 1024 * 1024;
const KEY_LENGTH_MAX = 1024 * 1024;
/** The deepest value that is stored as JSON. A deeper one may have a cycle, which the library devalue can store. */
const JSON_DEPTH_MAX = 50;
/** The last time that a Date can hold. */
export const JS_DATE_MAX_MS = 8.64e15;
const STORABLE_TAG =
  / (Date|RegExp|URL|URLSearchParams|ArrayBuffer|Number|String|Boolean|BigInt|Temporal\.\w+)]/;

/** Wraps the bytes that a user's serializer has produced for a value. */
export class SerializedValue {
  readonly base64: string;

  constructor(base64: string) {
    this.base64 = base64;
  }
}

const REDUCERS = {
  Buffer: (value: unknown): string[] | false =>
    Buffer.isBuffer(value) && [value.toString('base64')],
  // Copy the bytes, because devalue would store the whole buffer that the array is a view of.
  Uint8Array: (value: unknown): ArrayBufferLike | false =>
    types.isUint8Array(value) && value.slice().buffer,
  Serialized: (value: unknown): string[] | false =>
    value instanceof SerializedValue && [value.base64],
  Avro: (value: unknown): object | false => isAvroRecord(value) && Object.assign({}, value),
};
const REVIVERS = {
  Buffer: ([text]: [string]): Buffer => Buffer.from(text, 'base64'),
  Serialized: ([text]: [string]): SerializedValue => new SerializedValue(text),
  Avro: (fields: object): object => fields,
};

export function encodeStoredValue(value: unknown): string {
  if (value === null || Number.isFinite(value)) return `${value as number | null}`;
  const text = isJsonSafe(value, 0) ? JSON.stringify(value) : `!${richText(value)}`;
  if (
    text.length * 3 > STATE_STORE_VALUE_BYTES_MAX &&
    Buffer.byteLength(text) > STATE_STORE_VALUE_BYTES_MAX
  ) {
    throw new RangeError('a value is larger than 8 MiB; keep less for each key');
  }
  return text;
}

export const decodeStoredValue = (text: string): unknown =>
  text === 'null' ? null : text[0] === '!' ? richValue(text.slice(1)) : JSON.parse(text);

/** Whether the Avro library avsc created this object. Its class instances can safely be stored as plain objects. */
export const isAvroRecord = (value: unknown): boolean =>
  typeof value === 'object' &&
  typeof Reflect.get(Object(value?.constructor), 'type')?.fromBuffer === 'function';

/** Whether the value contains an instance of a custom class, which state stores cannot serialize by themselves. */
export function hasClassInstances(value: unknown): value is object {
  if (isJsonSafe(value)) return false;
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) continue;
    if (types.isMap(part) || types.isSet(part)) for (const item of part) parts.add(item);
    else if (Array.isArray(part) || isPlainObject(part))
      for (const item of Object.values(part)) parts.add(item);
    else if (!STORABLE_TAG.test(Object.prototype.toString.call(part))) return true;
  }
  return false;
}

export const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof value === 'object' &&
  value !== null &&
  'then' in value &&
  typeof value.then === 'function';

/** Returns the new value of a key. Throws for undefined, which is mostly a misspelt property, and must not delete the key. */
export function checkedRow<Row>(row: Row): Row {
  if (row !== undefined) return row;
  throw new TypeError(
    'a value is undefined; check for a misspelt property, or return null to delete the key',
  );
}

export function recordKeyToText(key: unknown): string | null {
  if (key === null || key === undefined) return null;
  if (typeof key === 'number' && Number.isInteger(key) && !Number.isSafeInteger(key))
    throw new RangeError(
      `the key ${key} is too large to be exact, so it may stand for several ids; read the topic with { value: bigintJson() }, or keep this key with String(key)`,
    );
  if (typeof key === 'number' || typeof key === 'bigint' || typeof key === 'boolean')
    return String(key);
  // Half a surrogate pair has no UTF-8 bytes, so it would come back from a topic as another key.
  if (typeof key === 'string' && key.length <= KEY_LENGTH_MAX) return key.toWellFormed();
  throw invalidArgument('a key', 'a number, or a string of up to a million characters', key);
}

export function checkedTimestamp(name: string, time: unknown): number {
  const ms = typeof time === 'number' ? time : types.isDate(time) ? time.getTime() : NaN;
  if (ms >= 0 && ms <= JS_DATE_MAX_MS) return Math.floor(ms);
  throw invalidArgument(name, 'a Date or a number of ms, since 1970', time);
}

/** Checks what a user's `timestamp` function has returned for a record that had the timestamp `ownMs`. */
export function checkedEventTime(time: unknown, ownMs: number, nowMs: number): number {
  const ms = checkedTimestamp('a timestamp', time);
  if (typeof time === 'number' && ms !== ownMs && isTimestampInSeconds(ms, nowMs))
    throw new RangeError(timestampInSecondsText(ms, 'return a Date'));
  return ms;
}

function richValue(text: string): unknown {
  const entries: unknown[] = JSON.parse(text);
  if (text[0] !== ' ') return unflatten(entries, REVIVERS);
  const [value, ...readings] = unflatten(entries.with(0, entries.at(-1)), REVIVERS);
  for (const [output, input] of readings) recordSchemaTransformOrigin(output, input);
  return value;
}

function richText(value: unknown): string {
  const readings: [output: unknown, input: unknown][] = [];
  const collect = (part: unknown): void => {
    const reading = schemaTransformOriginOf(part);
    if (reading?.keepsType) readings.push([part, reading.input]);
  };
  try {
    const text = stringify(value, { ...REDUCERS, collect });
    if (readings.length === 0) return text;
    const [root, ...entries]: unknown[] = JSON.parse(stringify([value, ...readings], REDUCERS));
    return ` ${JSON.stringify([entries[0], ...entries, root])}`;
  } catch (cause) {
    throw new TypeError(
      `a value cannot be stored (${errorMessageOf(cause)}); use plain objects, arrays, Map, Set, Date, bigint and bytes, or give storedAs a serializer`,
      { cause },
    );
  }
}

/** Whether JSON can hold the value without loss. A property that is undefined counts as missing. */
export function isJsonSafe(value: unknown, depth = 0): boolean {
  if (typeof value === 'number') return Number.isFinite(value);
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean';
  if (value === null) return true;
  if (depth > JSON_DEPTH_MAX || schemaTransformOriginOf(value)?.keepsType) return false;
  if (Array.isArray(value)) {
    for (const item of value) if (!isJsonSafe(item, depth + 1)) return false;
    return true;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const name in value) {
    const item = (value as Record<string, unknown>)[name];
    if (item !== undefined && !isJsonSafe(item, depth + 1)) return false;
  }
  return true;
}
