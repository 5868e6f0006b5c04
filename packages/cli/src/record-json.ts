/**
 * Records as JSON lines: what `consume --json` prints and `produce --format json` reads, without loss.
 *
 *     {"topic":"orders","partition":0,"offset":7,"timestamp":1795248000000,
 *      "key":"k1","value":"/w==","valueEncoding":"base64","headers":[{"key":"source","value":"web"}]}
 *
 * Bytes that are not UTF-8 are base64, and a field `…Encoding` says so. null is null: as a value it is a
 * tombstone. Of these fields, only `value` is required as input.
 */
import { isUtf8 } from 'node:buffer';
import { messageOf } from '@relevo/base/errors';
import { nearest } from '@relevo/base/nearest';
import { CommandError } from './exit-codes.ts';

export type ShownHeader = readonly [name: string, value: Uint8Array | null];

export interface ShownRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly ShownHeader[];
}

export function recordJson(record: ShownRecord): Readonly<Record<string, unknown>> {
  return {
    topic: record.topic,
    partition: record.partition,
    offset: record.offset,
    timestamp: record.timestamp,
    ...bytesJson('key', record.key),
    ...bytesJson('value', record.value),
    headers: record.headers.map(([key, value]) => ({ key, ...bytesJson('value', value) })),
  };
}

export function bytesJson(
  name: string,
  bytes: Uint8Array | null,
): Readonly<Record<string, unknown>> {
  if (bytes === null) return { [name]: null };
  // TextDecoder would drop a byte order mark; Buffer keeps it.
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (isUtf8(bytes)) return { [name]: buffer.toString('utf8') };
  return { [name]: buffer.toString('base64'), [`${name}Encoding`]: 'base64' };
}

export interface JsonRecord {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly ShownHeader[];
  /** Ms since 1970. */
  readonly timestamp: number | undefined;
  readonly partition: number | undefined;
}

type Fields = Readonly<Record<string, unknown>>;

const RECORD_FIELDS: readonly string[] = [
  'topic',
  'partition',
  'offset',
  'timestamp',
  'key',
  'keyEncoding',
  'value',
  'valueEncoding',
  'headers',
];
const HEADER_FIELDS: readonly string[] = ['key', 'value', 'valueEncoding'];

/** Parses one line. Undefined: the line is blank. */
export function parseRecordJson(line: Uint8Array, lineNumber: number): JsonRecord | undefined {
  const fail = (why: string): CommandError => new CommandError(`line ${lineNumber}: ${why}`);
  if (!isUtf8(line)) throw fail('not JSON, because it is not UTF-8 text');
  const text = Buffer.from(line.buffer, line.byteOffset, line.byteLength).toString('utf8').trim();
  if (text === '') return undefined;
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (thrown) {
    throw fail(`not JSON (${messageOf(thrown)}); --format json needs one object per line`);
  }
  try {
    const fields = object('the line', parsed, RECORD_FIELDS);
    if (fields['value'] === undefined) {
      throw new TypeError('"value" is missing; use null for a tombstone');
    }
    return {
      key: bytes(fields, 'key'),
      value: bytes(fields, 'value'),
      headers: headers(fields['headers']),
      timestamp: wholeNumber(fields, 'timestamp'),
      partition: wholeNumber(fields, 'partition'),
    };
  } catch (thrown) {
    if (thrown instanceof TypeError) throw fail(thrown.message);
    throw thrown;
  }
}

function object(what: string, value: unknown, names: readonly string[]): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new TypeError(`${what} must be an object like {"key":"k1","value":"paid"}`);
  }
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value as Fields;
  const near = nearest(unknown, names);
  const hint = near === undefined ? `use ${names.join(', ')}` : `did you mean "${near}"?`;
  throw new TypeError(`"${unknown}" is not a field of a record; ${hint}`);
}

function bytes(fields: Fields, name: string): Uint8Array | null {
  const value = fields[name] ?? null;
  const encoding = fields[`${name}Encoding`];
  if (value === null) return null;
  if (typeof value !== 'string') {
    throw new TypeError(
      `"${name}" must be a string or null; write other JSON as a string: ${JSON.stringify(JSON.stringify(value)).slice(0, 80)}`,
    );
  }
  if (encoding === 'base64') {
    const decoded = Buffer.from(value, 'base64');
    if (decoded.toString('base64') === value) return decoded;
    throw new TypeError(`"${name}" is not valid base64`);
  }
  if (encoding !== undefined) throw new TypeError(`"${name}Encoding" can only be "base64"`);
  if (/\p{Surrogate}/u.test(value)) {
    throw new TypeError(`"${name}" has half of a surrogate pair, which has no UTF-8 bytes`);
  }
  return Buffer.from(value, 'utf8');
}

function headers(value: unknown): readonly ShownHeader[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) {
    throw new TypeError('"headers" must be a list like [{"key":"source","value":"web"}]');
  }
  return value.map((each: unknown): ShownHeader => {
    const fields = object('a header', each, HEADER_FIELDS);
    const { key } = fields;
    if (typeof key !== 'string') throw new TypeError('the "key" of a header must be a string');
    return [key, bytes(fields, 'value')];
  });
}

function wholeNumber(fields: Fields, name: string): number | undefined {
  const value = fields[name];
  if (value === undefined || (typeof value === 'number' && Number.isSafeInteger(value))) {
    return value;
  }
  throw new TypeError(`"${name}" must be a whole number`);
}
