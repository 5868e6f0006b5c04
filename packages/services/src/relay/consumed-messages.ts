/**
 * Splits decoded records into response messages of a suitable size for the client: a compressed
 * batch may hold far more than one message can.
 */
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { PartitionReadError } from './records.ts';

/** Target size of a message in bytes; a single larger record is sent alone. */
const MESSAGE_BYTES_AIM = 1024 * 1024;
/** The most records to send to a consumer in one response, which bounds the time to encode that response. */
const MESSAGE_RECORDS_MAX = 4_000;
/** Upper limit of the wire format's overhead for a record, and for each of its headers. */
const FIELD_BYTES_MAX = 64;
/** A record with this many headers is too large for any message. */
export const OVERSIZED_HEADER_COUNT: number = Math.ceil(RPC_MESSAGE_BYTES_MAX / FIELD_BYTES_MAX);

/**
 * Groups the records into messages, in order. Stops at the first record that is too large for any
 * message, and returns the error for it as `tooLarge`.
 */
export function groupRecordsIntoMessages(
  records: readonly ConsumedRecord[],
  partitionName: string,
): {
  readonly messages: readonly ConsumedRecord[][];
  readonly tooLarge: PartitionReadError | undefined;
} {
  const messages: ConsumedRecord[][] = [];
  let room = 0;
  for (const record of records) {
    const bytes = maxEncodedRecordBytes(record);
    if (bytes > RPC_MESSAGE_BYTES_MAX) {
      return { messages, tooLarge: tooLargeError(record, partitionName, bytes) };
    }
    const last = messages.at(-1);
    const hasRoom = last !== undefined && bytes <= room && last.length < MESSAGE_RECORDS_MAX;
    if (hasRoom) last.push(record);
    else {
      messages.push([record]);
      room = MESSAGE_BYTES_AIM;
    }
    room -= bytes;
  }
  return { messages, tooLarge: undefined };
}

/** An upper limit of the encoded size, in bytes. */
export function maxEncodedRecordBytes({ key, value, headers }: ConsumedRecord): number {
  let bytes = FIELD_BYTES_MAX + (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) {
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    bytes += FIELD_BYTES_MAX + 3 * header.key.length + (header.value?.length ?? 0);
  }
  return bytes;
}

const tooLargeError = (
  record: ConsumedRecord,
  partitionName: string,
  bytes: number,
): PartitionReadError =>
  new PartitionReadError(
    'tooLarge',
    'MESSAGE_TOO_LARGE',
    `${partitionName} offset ${record.offset}: the record has about ${bytes} bytes uncompressed, but a ` +
      `message can have at most ${RPC_MESSAGE_BYTES_MAX}: read it with Fetch (as the SDK does), or start at offset ` +
      `${record.offset + 1} to skip it`,
  );
