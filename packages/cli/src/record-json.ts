/**
 * Records as JSON lines: what `consume --json` prints and `produce --format json` reads, without loss.
 *
 *     {"topic":"orders","partition":0,"offset":7,"timestamp":1795248000000,
 *      "key":"k1","value":"/w==","valueEncoding":"base64","headers":[{"key":"source","value":"web"}]}
 *
 * Bytes that are not UTF-8 are base64, and a field `…Encoding` says so. null is null: as a value it is a
 * tombstone. A decoded key or value is the JSON itself, with a field `…SchemaId`. If it is not decoded
 * and begins like a schema id, `…SchemaGuid` names that schema, or is null if there is none.
 */
import { isUtf8 } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import { RawJson, stringifyWithRawJson } from '@relevo/http-api/json-text';
import { recordFromJson, type RecordParsedFromJson } from '@relevo/http-api/record-json';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import { CommandError } from './exit-codes.ts';

export type PrintableRecordHeader = readonly [name: string, value: Uint8Array | null];

export type SchemaGuids = Readonly<
  Partial<Record<RecordKeyOrValuePart, string | null | undefined>>
>;

export interface ParsedLine extends RecordParsedFromJson {
  readonly schemaGuids: SchemaGuids;
  /** Whether the line was read from a topic, and not written by hand. */
  readonly isExported: boolean;
}

export interface PrintableRecord {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly PrintableRecordHeader[];
  /** The schema ids of the key and the value, if they were decoded to JSON. Null means JSON without a schema. */
  readonly schemaIds?: Readonly<Partial<Record<RecordKeyOrValuePart, number | null>>>;
  readonly schemaGuids?: SchemaGuids;
}

/** Copies a record, and changes some fields. It names the others, because a job has them as getters, which a spread leaves out. */
export function recordWith<Shown extends PrintableRecord>(
  record: Shown,
  changes: Partial<PrintableRecord>,
): Shown {
  const { topic, partition, offset, timestamp, key, value, headers } = record;
  return { ...record, topic, partition, offset, timestamp, key, value, headers, ...changes };
}

export const recordJsonLine = (record: PrintableRecord): string =>
  record.schemaIds ? stringifyWithRawJson(recordJson(record)) : JSON.stringify(recordJson(record));

/** Converts a record for JSON output. Serialize the result with `stringifyWithRawJson`, as it may embed raw JSON text. */
export function recordJson(record: PrintableRecord): Readonly<Record<string, unknown>> {
  return {
    topic: record.topic,
    partition: record.partition,
    offset: record.offset,
    timestamp: record.timestamp,
    ...partJson('key', record),
    ...partJson('value', record),
    headers: record.headers.map(([key, value]) => ({ key, ...bytesJson('value', value) })),
  };
}

function partJson(
  part: RecordKeyOrValuePart,
  record: PrintableRecord,
): Readonly<Record<string, unknown>> {
  const fields = bytesJson(part, record[part]);
  const id = record.schemaIds?.[part];
  const guid = record.schemaGuids?.[part];
  if (id === undefined)
    return guid === undefined ? fields : { ...fields, [`${part}SchemaGuid`]: guid };
  return { [part]: new RawJson(String(fields[part])), [`${part}SchemaId`]: id ?? undefined };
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

/**
 * Parses a line of JSON into a record, or returns undefined for a blank line. A key or value listed
 * in `toEncode` is returned as JSON text, so that it can then be encoded with a schema.
 */
export function parseRecordJson(
  line: Uint8Array,
  lineNumber: number,
  toEncode: readonly RecordKeyOrValuePart[] = [],
): ParsedLine | undefined {
  const fail = (why: string): CommandError =>
    new CommandError(`line ${lineNumber}: ${escapeControlCharacters(why)}`);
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
    throw fail(`not JSON (${errorMessageOf(thrown)}); --format json needs one object per line`);
  }
  try {
    const fields: Record<string, unknown> = Object(parsed);
    const schemaGuids = {
      key: takeGuid(fields, 'keySchemaGuid'),
      value: takeGuid(fields, 'valueSchemaGuid'),
    };
    keepJson(fields, toEncode);
    return {
      ...recordFromJson('the line', parsed, () => text),
      schemaGuids,
      isExported: 'offset' in fields,
    };
  } catch (thrown) {
    if (thrown instanceof TypeError) throw fail(thrown.message);
    throw thrown;
  }
}

function takeGuid(fields: Record<string, unknown>, name: string): SchemaGuids['key'] {
  const guid = fields[name];
  if (guid === undefined) return undefined;
  Reflect.deleteProperty(fields, name);
  if (guid === null || typeof guid === 'string') return guid;
  throw new TypeError(`"${name}" must be a string or null`);
}

const PARTS = [
  { part: 'key', idField: 'keySchemaId', option: '--encode-keys' },
  { part: 'value', idField: 'valueSchemaId', option: '--encode' },
] as const;

function keepJson(
  fields: Record<string, unknown>,
  toEncode: readonly RecordKeyOrValuePart[],
): void {
  for (const { part, idField, option } of PARTS) {
    if (toEncode.includes(part)) {
      if (fields[`${part}Encoding`])
        throw new TypeError(`${option} needs JSON, but the ${part} is base64`);
      // A null that comes with a schema id is not a tombstone, but a value for the schema to
      // encode.
      if (typeof fields[part] === 'string' || (fields[part] === null && idField in fields))
        fields[part] = JSON.stringify(fields[part]);
      Reflect.deleteProperty(fields, idField);
    } else if (idField in fields)
      throw new TypeError(
        `the ${part} was decoded; use ${option}, or remove "${idField}" to write it as JSON`,
      );
  }
}
