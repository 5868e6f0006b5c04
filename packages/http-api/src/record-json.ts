/**
 * Parses a record from the JSON format of the HTTP API and the command line.
 *
 * Only `value` is required. A string is stored as UTF-8, or decoded as base64 if `keyEncoding` or
 * `valueEncoding` says so. Other JSON is stored as its source text. Headers may be given as an
 * object, and the timestamp as a date with a time zone.
 */
import { closestSpelling } from '@relevo/base/closest-spelling';
import { mistakenHeaderText, timestampInSecondsText } from '@relevo/domain/mistaken-time';
import { lazyRawJsonMembers } from './json-text.ts';
import { parseTime, timestampLooksLikeSeconds } from './time.ts';

type Header = readonly [name: string, value: Uint8Array | null];

export interface RecordParsedFromJson {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly Header[];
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

/**
 * Converts parsed JSON to a record. `source` returns the original JSON text. Throws a TypeError if
 * the record is invalid; `what` is its name in the message.
 */
export function recordFromJson(
  what: string,
  parsed: unknown,
  source: () => string,
): RecordParsedFromJson {
  const fields = object(what, parsed, RECORD_FIELDS);
  if (fields['value'] === undefined)
    throw new TypeError('"value" is missing; use null for a tombstone');
  const textOf = lazyRawJsonMembers(source);
  const record = {
    key: bytes('key', fields['key'], fields['keyEncoding'], textOf),
    value: bytes('value', fields['value'], fields['valueEncoding'], textOf),
    headers: headers(
      fields['headers'],
      lazyRawJsonMembers(() => textOf('headers')),
    ),
    timestamp: timestamp(fields),
    partition: wholeNumber(fields, 'partition'),
  };
  if ('offset' in fields) return record;
  for (const [name, value] of record.headers) {
    const mistake = mistakenHeaderText(name, value);
    if (mistake !== undefined) throw new TypeError(mistake);
  }
  return record;
}

function object(what: string, value: unknown, names: readonly string[]): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new TypeError(`${what} must be an object like {"key":"k1","value":"paid"}`);
  }
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value as Fields;
  const near = closestSpelling(unknown, names);
  const hint = near === undefined ? `use ${names.join(', ')}` : `did you mean "${near}"?`;
  throw new TypeError(`"${unknown}" is not a field of a record; ${hint}`);
}

function bytes(
  name: string,
  given: unknown,
  encoding: unknown,
  textOf: (name: string) => string,
): Uint8Array | null {
  if (given === null || given === undefined) return null;
  const value = typeof given === 'string' ? given : textOf(name);
  if (encoding === 'base64') {
    const decoded = Buffer.from(value, 'base64');
    if (decoded.toString('base64') === value) return decoded;
    throw new TypeError(`"${name}" is not valid base64`);
  }
  if (encoding !== undefined && encoding !== null)
    throw new TypeError(`"${name}Encoding" can only be "base64"`);
  if (/\p{Surrogate}/u.test(value)) {
    throw new TypeError(`"${name}" has half of a surrogate pair, which has no UTF-8 bytes`);
  }
  return Buffer.from(value, 'utf8');
}

function headers(value: unknown, textOf: (name: string | number) => string): readonly Header[] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object') {
    throw new TypeError('"headers" must be a list like [{"key":"source","value":"web"}]');
  }
  if (!Array.isArray(value)) {
    return Object.entries(value).map(([key, one]: [string, unknown]) => [
      key,
      bytes(key, one, undefined, textOf),
    ]);
  }
  return value.map((each: unknown, index): Header => {
    const fields = object('a header', each, HEADER_FIELDS);
    const { key } = fields;
    if (typeof key !== 'string') throw new TypeError('the "key" of a header must be a string');
    return [
      key,
      bytes(
        'value',
        fields['value'],
        fields['valueEncoding'],
        lazyRawJsonMembers(() => textOf(index)),
      ),
    ];
  });
}

function timestamp(fields: Fields): number | undefined {
  const value = fields['timestamp'];
  // Accept a date only with a time zone, because the record may have been written in another zone.
  const hasZone = typeof value === 'string' && /:[\d.,]+ ?(?:Z|UTC|GMT|[+-][\d:]+)$/i.test(value);
  const parsed = hasZone ? parseTime(value) : undefined;
  if (parsed !== undefined) return parsed;
  const forms = ' of ms since 1970, or a time with its zone such as "2026-11-21T08:00:00Z"';
  const ms = wholeNumber(fields, 'timestamp', forms);
  // A record with an offset was read from a topic, and is copied as it is.
  if (ms === undefined || !timestampLooksLikeSeconds(ms) || 'offset' in fields) return ms;
  throw new TypeError(timestampInSecondsText(ms, `write "${new Date(ms).toISOString()}"`));
}

function wholeNumber(fields: Fields, name: string, more = ''): number | undefined {
  const given = fields[name] ?? undefined;
  const value = typeof given === 'string' && /^\d+$/.test(given) ? Number(given) : given;
  if (value === undefined || (typeof value === 'number' && Number.isSafeInteger(value))) {
    return value;
  }
  throw new TypeError(`"${name}" must be a whole number${more}`);
}
