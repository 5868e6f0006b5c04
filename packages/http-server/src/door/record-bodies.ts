/** Parses records from HTTP request bodies, and formats records for JSON responses. */
import { Buffer, isUtf8 } from 'node:buffer';
import { utf8Encode } from '@relevo/base/bytes';
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ApiRecord, ValidatedHttpRouteInput } from '@relevo/http-api/api';
import { isJson } from '@relevo/http-api/json-check';
import { RawJson, lazyRawJsonMembers, losesPrecision } from '@relevo/http-api/json-text';
import {
  RECORD_HEADERS_PER_REQUEST_MAX,
  HTTP_RECORDS_PER_REQUEST_MAX,
  RECORD_HEADERS_MAX,
} from '@relevo/http-api/limits';
import { recordFromJson } from '@relevo/http-api/record-json';
import type { RecordParsedFromJson } from '@relevo/http-api/record-json';
import { unquoteJsonString } from '../stateless/record-codec.ts';
import type { SchemaDecodedRecord, RecordBeforeSchemaEncoding } from '../stateless/record-codec.ts';
import {
  charsetFromByteOrderMark,
  checkNoUndeclaredBodyCompression,
  parseJsonObject,
  jsonBodyBytesToString,
  parseJsonBody,
} from './bodies.ts';
import { invalidRequestError } from './problems.ts';

/** How many records and headers, in total, are converted before yielding to the event loop. */
const PARTS_PER_TURN = 2_000;
const PAGE_FIELDS: readonly string[] = ['cursor', 'atEnd', 'skipped', 'warnings'];
const ADVICE =
  'send {"records":[{"key":"k","value":{"n":1}}]}, or JSON lines as application/x-ndjson, or add ?raw=true to store the body as one value, ?split=lines for a value per line, or ?split=items for a value per item of an array';

/** `json` and `lines` hold records. The others hold bare values: one, one per line, or one per array item. */
export type BodyFormat = 'json' | 'lines' | 'raw' | 'split-lines' | 'split-items';

export interface HttpSubmittedRecord extends RecordBeforeSchemaEncoding {
  /**
   * The `topic` field of a posted record, used to warn if it differs from the topic in the URL. It
   * is ignored if the record has an `offset`: the client is then copying a record from another
   * topic.
   */
  readonly wantedTopic?: unknown;
}

export const mediaTypeOf = (contentType = ''): string =>
  contentType.split(';')[0]?.trim().toLowerCase() ?? '';

export function bodyFormatOf(
  { raw, split }: ValidatedHttpRouteInput<'writeRecords'>,
  type: string,
  body: Uint8Array,
): BodyFormat {
  if (raw && split !== undefined) throw invalidRequestError('use only one of ?raw and ?split');
  if (split !== undefined) return `split-${split}`;
  if (raw) return 'raw';
  if (/^application\/(x-)?(ndjson|jsonl|jsonlines)$/.test(type)) return 'lines';
  // Form encoding counts as JSON, because it is curl's default content type.
  if (type === 'application/json' || type === 'application/x-www-form-urlencoded') return 'json';
  // Refuse a JSON list of records whose Content-Type is missing or text/plain, the default of
  // `fetch`. The whole list would otherwise be stored as the value of a single record.
  if (
    (type === 'text/plain' || type === '') &&
    /^\s*\{\s*"records"\s*:/.test(view(body).toString('utf8', 0, 100))
  ) {
    throw invalidRequestError(
      'the body looks like a list of records: send the header "Content-Type: application/json", or add ?raw=true to store it as one value',
    );
  }
  return 'raw';
}

/** The JSON of one record in a request body. `place` locates it for error messages, for example "line 3". */
interface Item {
  readonly place: () => string;
  readonly text: () => string;
  readonly parsed: () => unknown;
  /** What to try if the item is not a record. */
  readonly advice?: string;
}

/** Parses the records in a request body. For a large body, it yields to the event loop at times. */
export async function parseHttpBodyRecords(
  body: Uint8Array,
  format: BodyFormat,
  { key, partition, encode }: ValidatedHttpRouteInput<'writeRecords'>,
  timers: Timers,
): Promise<HttpSubmittedRecord[]> {
  const keyBytes = key === undefined ? undefined : utf8Encode(key);
  if (format === 'raw' || format === 'split-lines') {
    const values = format === 'raw' ? [body] : splitLines(body);
    return values.map((value) => ({ key: keyBytes, value, partition, forms: { key: 'string' } }));
  }
  if (key !== undefined && format !== 'split-items')
    throw invalidRequestError(
      '?key is for a raw body: give each record its "key", or add ?raw=true',
    );
  const text = jsonBodyBytesToString(body);
  const items =
    format === 'split-items' ? splitItems(text, key) : (format === 'json' ? listed : lines)(text);
  const records: HttpSubmittedRecord[] = [];
  let [headers, turnEnd] = [0, PARTS_PER_TURN];
  for (const item of items) {
    const [record, origin, forms] = converted(
      item,
      RECORD_HEADERS_PER_REQUEST_MAX - headers,
      encode,
    );
    headers += record.headers.length;
    records.push({
      key: record.key ?? undefined,
      value: record.value ?? undefined,
      headers: record.headers.map(([name, value]) => ({ key: name, value: value ?? undefined })),
      timestampMs: record.timestamp,
      partition: record.partition ?? partition,
      ...origin,
      forms,
    });
    if (records.length + headers < turnEnd) continue;
    turnEnd += PARTS_PER_TURN;
    await nextTurn(timers);
  }
  return records;
}

function listed(text: string): Item[] {
  // Ignore the other fields of a page, so that the response to a read can be posted back unchanged.
  const { records, ...others } = parseJsonObject(text, ADVICE);
  if (!Array.isArray(records) || Object.keys(others).some((name) => !PAGE_FIELDS.includes(name)))
    throw invalidRequestError(`the body must have only a list "records": ${ADVICE}`);
  checkCount(records.length);
  const textOf = lazyRawJsonMembers(() => lazyRawJsonMembers(() => text)('records'));
  return records.map((record: unknown, at) => ({
    place: () => `records.${at}`,
    text: () => textOf(at),
    parsed: () => record,
  }));
}

function lines(text: string): Item[] {
  if (/^\s*(\[|\{\s*[\r\n])/.test(text))
    throw invalidRequestError(
      'JSON lines have one whole object per line: jq -c converts the file; ?split=items takes the items of an array as values',
    );
  const items: Item[] = [];
  const advice = ' (to store each whole line as a value, add ?split=lines)';
  for (const { 0: line, index } of text.matchAll(/\S[^\r\n]*/g)) {
    const place = (): string => `line ${text.slice(0, index).split(/\r\n?|\n/).length}`;
    const parsed = (): unknown => JSON.parse(line);
    checkCount(items.push({ place, text: () => line, parsed, advice }));
  }
  checkCount(items.length);
  return items;
}

/** Returns the lines that are not blank, without their line breaks. Their bytes stay as they are, unless they are UTF-16. */
function splitLines(body: Uint8Array): Uint8Array[] {
  checkNoUndeclaredBodyCompression(body);
  const hasUtf16Mark = /^(fffe|feff)/.test(view(body).toString('hex', 0, 2));
  const bytes = hasUtf16Mark
    ? utf8Encode(new TextDecoder(charsetFromByteOrderMark(body)).decode(body))
    : body;
  // Latin-1 has one character for each byte, so the positions in this text are those in `bytes`.
  const text = view(bytes)
    .toString('latin1')
    .replace(/^\xef\xbb\xbf/, '\n\n\n');
  const values: Uint8Array[] = [];
  for (const { 0: line, index } of text.matchAll(/^[ \t]*[^ \t\r\n].*/gm))
    checkCount(values.push(bytes.subarray(index, index + line.length)));
  checkCount(values.length);
  return values;
}

/** Makes a record of each item of a JSON array, with the item as its value. */
function splitItems(text: string, key: string | undefined): Item[] {
  const advice = '?split=items needs a JSON array; for a value per line, use ?split=lines';
  const values = parseJsonBody(text, advice);
  if (!Array.isArray(values)) throw invalidRequestError(`the body is not an array: ${advice}`);
  checkCount(values.length);
  const textOf = lazyRawJsonMembers(() => text);
  return values.map((value: unknown, at) => ({
    place: () => `item ${at}`,
    text: () => `{"value":${textOf(at)}}`,
    parsed: () => ({ key, value }),
  }));
}

function converted(
  { place, text, parsed, advice = '' }: Item,
  headersLeft: number,
  encode: boolean,
): [
  record: RecordParsedFromJson,
  origin: Pick<HttpSubmittedRecord, 'wantedTopic' | 'isForwarded'>,
  forms: HttpSubmittedRecord['forms'],
] {
  try {
    const record = parsed();
    const fields: Record<string, unknown> = Object(record);
    const { headers, topic, offset } = fields;
    const forms = encode
      ? { key: takeForm(fields, 'key'), value: takeForm(fields, 'value') }
      : undefined;
    if ('keySchema' in fields || 'valueSchema' in fields)
      throw new TypeError(
        'it was decoded: add ?encode=true, or remove "keySchema" and "valueSchema" to store JSON',
      );
    if (
      headers instanceof Object &&
      Object.keys(headers).length > Math.min(RECORD_HEADERS_MAX, headersLeft)
    ) {
      throw new TypeError(
        `send at most ${RECORD_HEADERS_MAX} headers in a record, and ${RECORD_HEADERS_PER_REQUEST_MAX} in a request`,
      );
    }
    return [
      recordFromJson('a record', record, text),
      offset === undefined
        ? { wantedTopic: topic ?? undefined }
        : { isForwarded: typeof fields['partition'] === 'number' },
      forms,
    ];
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof SyntaxError)) throw error;
    throw invalidRequestError(`nothing was written: ${place()}: ${error.message}${advice}`);
  }
}

/**
 * Returns whether a posted record's key or value (`part`) is a string or raw bytes; undefined means
 * other JSON. Also deletes output-only fields such as `valueSchema`, so that clients can post
 * records exactly as they have read them.
 */
function takeForm(fields: Record<string, unknown>, part: string): 'string' | 'bytes' | undefined {
  const isBytes = fields[`${part}Encoding`] === 'base64' || `${part}Error` in fields;
  for (const added of ['Schema', 'Error']) Reflect.deleteProperty(fields, part + added);
  return isBytes ? 'bytes' : typeof fields[part] === 'string' ? 'string' : undefined;
}

function checkCount(count: number): void {
  if (count === 0 || count > HTTP_RECORDS_PER_REQUEST_MAX)
    throw invalidRequestError(
      `nothing was written: send 1 to ${HTTP_RECORDS_PER_REQUEST_MAX} records at a time`,
    );
}

export function toApiRecord(
  record: Omit<SchemaDecodedRecord, 'leaderEpoch'>,
  { topic, values }: Pick<ValidatedHttpRouteInput<'readRecords'>, 'topic' | 'values'>,
): ApiRecord {
  const { partition, offset, timestampMs: timestamp } = record;
  const { value: key, valueEncoding: keyEncoding } = asText(record.key);
  const { value: text, valueEncoding } = asText(record.value, values === 'base64');
  const value =
    values === 'json' &&
    valueEncoding === undefined &&
    text !== null &&
    record.value !== undefined &&
    isShownAsJson(text, record.value)
      ? new RawJson(text)
      : text;
  const headers = record.headers.map((header) => ({ key: header.key, ...asText(header.value) }));
  const stored = {
    topic,
    partition,
    offset,
    timestamp,
    key,
    keyEncoding,
    value,
    valueEncoding,
    headers,
  };
  return record.decoded ? { ...stored, ...decodedFields(record, values) } : stored;
}

function decodedFields(
  { decoded }: Pick<SchemaDecodedRecord, 'decoded'>,
  values: string,
): Partial<ApiRecord> {
  const [key, value] = [decoded?.key, values === 'base64' ? undefined : decoded?.value];
  const valueOf = (json: string): unknown =>
    values === 'json' && json !== 'null' && !losesPrecision(json)
      ? new RawJson(json)
      : unquoteJsonString(json);
  return {
    ...(key?.json && { key: unquoteJsonString(key.json), keyEncoding: undefined }),
    ...(value?.json && { value: valueOf(value.json), valueEncoding: undefined }),
    keySchema: key?.schema,
    keyError: key?.error,
    valueSchema: value?.schema,
    valueError: value?.error,
  };
}

function asText(
  bytes: Uint8Array | undefined,
  isBinary = false,
): Omit<ApiRecord['headers'][number], 'key'> {
  if (bytes === undefined) return { value: null };
  const text = isBinary ? undefined : view(bytes).toString();
  // Decoding replaces what is not UTF-8, so only then must the bytes be checked.
  return text !== undefined && (!text.includes('\ufffd') || isUtf8(bytes))
    ? { value: text }
    : { value: view(bytes).toString('base64'), valueEncoding: 'base64' };
}

/**
 * Whether the text is a JSON object, array or boolean, or a number that no parser rounds. A JSON string or null
 * does not count: embedded in a response, it would look like plain text or a tombstone.
 */
const isShownAsJson = (text: string, bytes: Uint8Array): boolean =>
  (/^\s*[[{]/.test(text) ||
    (/^\s*(-?\d[\d.eE+-]*|true|false)$/.test(text) && !losesPrecision(text))) &&
  isJson(bytes);

const view = (bytes: Uint8Array): Buffer =>
  bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
