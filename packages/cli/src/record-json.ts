/**
 * Records as JSON lines: what `consume --json` prints and `produce --format json` reads, without loss.
 *
 *     {"topic":"orders","partition":0,"offset":7,"timestamp":1795248000000,
 *      "key":"k1","value":"/w==","valueEncoding":"base64","headers":[{"key":"source","value":"web"}]}
 *
 * Bytes that are not UTF-8 are base64, and a field `…Encoding` says so. null is null: as a value it is a
 * tombstone. Of these fields, only `value` is required as input. Input may also have other JSON as a key or value,
 * whose text is stored as it is written; headers as an object; and a time with its zone as the timestamp.
 */
import { isUtf8 } from 'node:buffer';
import { messageOf } from '@relevo/base/errors';
import { nearest } from '@relevo/base/nearest';
import { printable } from '@relevo/base/printable';
import { CommandError } from './exit-codes.ts';
import { parseTime } from './time.ts';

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
  const fail = (why: string): CommandError =>
    new CommandError(`line ${lineNumber}: ${printable(why)}`);
  if (!isUtf8(line)) throw fail('not JSON, because it is not UTF-8 text');
  const text = Buffer.from(line.buffer, line.byteOffset, line.byteLength).toString('utf8').trim();
  if (text === '') return undefined;
  if (text.startsWith('[') || text === '{') {
    const [what, filter] =
      text === '{' ? ['an object on several lines', '.'] : ['a JSON array', "'.[]'"];
    throw fail(
      `the line must be an object like {"value":"paid"}, but begins ${what}; jq -c ${filter} converts the file`,
    );
  }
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
      key: bytes(fields, 'key', () => text),
      value: bytes(fields, 'value', () => text),
      headers: headers(fields['headers'], () => memberText(text, 'headers')),
      timestamp: timestamp(fields),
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

/** `source` gives the JSON text of `fields`. */
function bytes(fields: Fields, name: string, source: () => string): Uint8Array | null {
  const given = fields[name] ?? null;
  const encoding = fields[`${name}Encoding`] ?? undefined;
  if (given === null) return null;
  const value = typeof given === 'string' ? given : memberText(source(), name);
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

function headers(value: unknown, source: () => string): readonly ShownHeader[] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object') {
    throw new TypeError('"headers" must be a list like [{"key":"source","value":"web"}]');
  }
  if (!Array.isArray(value)) {
    return Object.entries(value).map(([key, one]: [string, unknown]) => [
      key,
      bytes({ [key]: one }, key, source),
    ]);
  }
  return value.map((each: unknown, index): ShownHeader => {
    const fields = object('a header', each, HEADER_FIELDS);
    const { key } = fields;
    if (typeof key !== 'string') throw new TypeError('the "key" of a header must be a string');
    return [key, bytes(fields, 'value', () => memberText(source(), index))];
  });
}

/** The text of a member of a valid JSON object or array. JSON.parse would round 9007199254740993, and make 1.1 of 1.10. */
function memberText(json: string, wanted: string | number): string {
  let [depth, start, index] = [0, 0, 0];
  let name: unknown;
  let found = '';
  for (let at = 0; at < json.length; at++) {
    const character = json.charAt(at);
    if (character === '"') {
      while (json[++at] !== '"') if (json[at] === '\\') at++;
    } else if ('{['.includes(character)) {
      if (++depth === 1) start = at + 1;
    } else if (depth === 1 && ':,]}'.includes(character)) {
      const text = json.slice(start, at).trim();
      if (character === ':') name = JSON.parse(text);
      else if ((name ?? index++) === wanted) found = text;
      start = at + 1;
    } else if (']}'.includes(character)) depth--;
  }
  return found;
}

function timestamp(fields: Fields): number | undefined {
  const value = fields['timestamp'];
  // The file may come from another time zone.
  const hasZone = typeof value === 'string' && /:[\d.,]+ ?(?:Z|UTC|GMT|[+-][\d:]+)$/i.test(value);
  return (
    (hasZone ? parseTime(value) : undefined) ??
    wholeNumber(
      fields,
      'timestamp',
      ' of ms since 1970, or a time with its zone such as "2026-11-21T08:00:00Z"',
    )
  );
}

function wholeNumber(fields: Fields, name: string, more = ''): number | undefined {
  const given = fields[name] ?? undefined;
  const value = typeof given === 'string' && /^\d+$/.test(given) ? Number(given) : given;
  if (value === undefined || (typeof value === 'number' && Number.isSafeInteger(value))) {
    return value;
  }
  throw new TypeError(`"${name}" must be a whole number${more}`);
}
