/**
 * How a key or value names its schema, as Confluent's serializers write it:
 *
 *     in the data:   0  id:int32  [indexes]  payload
 *     in a header:   1  guid:16   [indexes]             the data is only the payload; 0 and an id also work
 *     indexes:       count  index…                      zigzag varints, only for Protobuf; a count of 0 means [0]
 *
 * KafkaJS's registry client writes the first message of the file, without indexes. Its first tag looks like a count of 4
 * or more, so only the schema can tell the two apart.
 */
import { Buffer } from 'node:buffer';
import { SCHEMA_NESTING_DEPTH_MAX } from './limits.ts';
import { PayloadError } from './schema.ts';
import type { PayloadWithoutSchemaId, Schema, SchemaType } from './schema.ts';

export const SCHEMA_ID_HEADERS = { key: '__key_schema_id', value: '__value_schema_id' } as const;
export type RecordKeyOrValuePart = keyof typeof SCHEMA_ID_HEADERS;

/** Identifies a schema in the registry, by its numeric id or by its GUID. */
export type SchemaId = number | string;

const ID_BYTES = 5;
const GUID_BYTES = 17;
const NO_INDEXES: readonly number[] = [];
const FIRST_MESSAGE: readonly number[] = [0];
const NO_MESSAGE: readonly number[] = [-1];
const TAG_MIN = 8;

/** Reads the schema id from the record's schema id header if it has one, or else from the first bytes of `data`. */
export function schemaIdOf(data: Uint8Array, header?: Uint8Array): SchemaId | undefined {
  const from = header ?? data;
  if (from[0] === 1 && from.length >= GUID_BYTES)
    return schemaGuidFromBytes(from.subarray(1, GUID_BYTES));
  if (from[0] !== 0 || from.length < ID_BYTES) return undefined;
  let id = 0;
  for (let at = 1; at < ID_BYTES; at++) id = (id << 8) | (from[at] ?? 0);
  return id;
}

/** Strips the schema id that `schemaIdOf` has found. Throws a `PayloadError` for invalid message indexes. */
export function stripSchemaIdPrefix(
  type: SchemaType,
  data: Uint8Array,
  header?: Uint8Array,
): PayloadWithoutSchemaId {
  const from = header ?? data;
  const cursor = { from, at: from[0] === 0 ? ID_BYTES : GUID_BYTES };
  const message = type === 'PROTOBUF' ? readIndexes(cursor) : NO_INDEXES;
  const bytes = header === undefined ? data.subarray(cursor.at) : data;
  if (
    type === 'PROTOBUF' &&
    header === undefined &&
    data[0] === 0 &&
    (data[ID_BYTES] ?? TAG_MIN) >= TAG_MIN
  )
    return { bytes, message, unindexed: data.subarray(ID_BYTES) };
  if (message !== NO_MESSAGE) return { bytes, message };
  throw new PayloadError({
    path: '',
    message: 'the message indexes after the schema id are invalid',
  });
}

/**
 * Handles Protobuf payloads from KafkaJS, which writes no message indexes after the schema id. If
 * the bytes that were read as indexes match no message of the schema, they are part of the data.
 */
export const repairMissingProtobufIndexes = (
  payload: PayloadWithoutSchemaId,
  writer: Pick<Schema, 'recordName'>,
): PayloadWithoutSchemaId =>
  payload.unindexed === undefined || writer.recordName(payload.message) !== undefined
    ? payload
    : { bytes: payload.unindexed, message: FIRST_MESSAGE };

/** Encodes a schema id and message indexes, for a header's value or as the prefix of a payload. */
export function encodeSchemaIdPrefix(id: SchemaId, message: readonly number[]): Uint8Array {
  const head =
    typeof id === 'number'
      ? [0, id >>> 24, id >>> 16, id >>> 8, id]
      : [1, ...Buffer.from(id.replaceAll('-', ''), 'hex')];
  if (message.length === 1 && message[0] === 0) head.push(0);
  else if (message.length > 0) {
    for (const number of [message.length, ...message]) {
      let rest = number * 2;
      for (; rest > 0x7f; rest >>>= 7) head.push(rest | 0x80);
      head.push(rest);
    }
  }
  return new Uint8Array(head);
}

export const withSchemaIdPrefix = (
  id: number,
  { bytes, message }: PayloadWithoutSchemaId,
): Uint8Array => Buffer.concat([encodeSchemaIdPrefix(id, message), bytes]);

export const schemaGuidFromBytes = (bytes: Uint8Array): string =>
  Buffer.from(bytes)
    .toString('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');

interface Cursor {
  readonly from: Uint8Array;
  at: number;
}

function readIndexes(cursor: Cursor): readonly number[] {
  const count = readIndex(cursor, SCHEMA_NESTING_DEPTH_MAX);
  if (count === 0) return FIRST_MESSAGE;
  const indexes = [];
  while (indexes.length < count) indexes.push(readIndex(cursor, Infinity));
  return count < 0 || indexes.includes(-1) ? NO_MESSAGE : indexes;
}

/** Returns -1 if the index is invalid. */
function readIndex(cursor: Cursor, max: number): number {
  let zigzag = 0;
  for (let shift = 0; shift < 28; shift += 7) {
    const byte = cursor.from[cursor.at++];
    if (byte === undefined) break;
    zigzag |= (byte & 0x7f) << shift;
    if (byte >= 0x80) continue;
    if (zigzag % 2 === 0 && zigzag / 2 <= max) return zigzag / 2;
    break;
  }
  return -1;
}
