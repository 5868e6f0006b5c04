/**
 * The token of a receipt: one line of text that identifies a written record (docs/programming/receipts.md).
 *
 *     r1:TOPIC:TOPIC-ID:PARTITION:OFFSET:LEADER-EPOCH:BATCH-CRC:RECORD-CRC:CHECK
 *
 * CHECK is the CRC-32C of the text before its colon, so that a mistyped token is not reported as a
 * lost record. Users store tokens: this format must stay readable.
 */
import { utf8Encode, varintSize } from '@relevo/base/bytes';
import type { Crc32c } from '@relevo/base/ports';
import { patchLogAppendTime, readBatchHeader } from './batch-header.ts';
import { crc32c as shortCrc } from './crc32c.ts';
import { RecordCursor } from './records.ts';

const TOKEN =
  /^r1:([\w.-]{1,249}):([\w-]{22}):(\d{1,9}):(\d{1,16}):(-1|\d{1,10}):([\da-f]{8}):([\da-f]{8}):[\da-f]{8}$/;

export const INVALID_WRITE_RECEIPT_MESSAGE =
  'this is not a receipt token, or it was changed: copy the whole token, which starts with "r1:"';

/** The content of a receipt token: where a record was written, and the checksums to verify it with. */
export interface WriteReceiptTokenContent {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
  /** The leader epoch of the record's batch, or -1 if the leader no longer knew it when it answered a retry. */
  readonly leaderEpoch: number;
  /** The CRC in the header of the stored batch. */
  readonly batchCrc: number;
  /** The CRC of the record's encoded key, value and headers. */
  readonly recordCrc: number;
}

/** A batch as the producer sent it. */
export interface SentBatchForReceipts extends Pick<
  WriteReceiptTokenContent,
  'topic' | 'topicId' | 'partition'
> {
  readonly bytes: Uint8Array;
  /** The records before compression, if the batch is compressed. */
  readonly uncompressed?: Uint8Array | undefined;
}

interface Acknowledgement {
  readonly baseOffset: number;
  readonly leaderEpoch: number;
  /** The timestamp that the leader gave the records, or -1 if the topic does not use LogAppendTime. */
  readonly logAppendTimeMs: number;
}

/** Builds a receipt token for each record of an acknowledged batch, with checksums of the bytes as sent. */
export function writeReceiptTokensOf(
  sent: SentBatchForReceipts,
  answer: Acknowledgement,
  crc32c: Crc32c,
): string[] {
  const { topic, topicId, partition } = sent;
  const { baseOffset, leaderEpoch, logAppendTimeMs } = answer;
  let { bytes } = sent;
  if (logAppendTimeMs >= 0) {
    bytes = new Uint8Array(bytes);
    patchLogAppendTime(bytes, 0, logAppendTimeMs, crc32c);
  }
  const header = readBatchHeader(bytes);
  const batchCrc = header.crc;
  const cursor = new RecordCursor(bytes, 0, header, sent.uncompressed);
  const tokens: string[] = [];
  for (let offset = baseOffset; cursor.next(); offset++) {
    const recordCrc = recordCrcOf(cursor, crc32c);
    tokens.push(
      formatWriteReceiptToken({
        topic,
        topicId,
        partition,
        offset,
        leaderEpoch,
        batchCrc,
        recordCrc,
      }),
    );
  }
  return tokens;
}

/** The CRC of the encoded key, value and headers. Compaction does not change these bytes. */
export const recordCrcOf = (record: RecordCursor, crc32c: Crc32c): number =>
  crc32c(record.bytes.subarray(record.keyAt - varintSize(record.keyLength), record.end));

export function formatWriteReceiptToken(claim: WriteReceiptTokenContent): string {
  const { topic, topicId, partition, offset, leaderEpoch, batchCrc, recordCrc } = claim;
  const text = `r1:${topic}:${topicId}:${partition}:${offset}:${leaderEpoch}:${hex(batchCrc)}:${hex(recordCrc)}`;
  return `${text}:${hex(shortCrc(utf8Encode(text)))}`;
}

/** Undefined if the text is not a valid token. */
export function parseWriteReceiptToken(token: string): WriteReceiptTokenContent | undefined {
  const [, topic, topicId, partition, offset, epoch, batchCrc, recordCrc] = TOKEN.exec(token) ?? [];
  if (topic === undefined || topicId === undefined) return undefined;
  const claim = {
    topic,
    topicId,
    partition: Number(partition),
    offset: Number(offset),
    leaderEpoch: Number(epoch),
    batchCrc: Number(`0x${batchCrc}`),
    recordCrc: Number(`0x${recordCrc}`),
  };
  return formatWriteReceiptToken(claim) === token ? claim : undefined;
}

/** Formats a CRC as eight hex digits, in two halves because V8 converts small integers much faster. */
const hex = (crc: number): string =>
  (crc >>> 16).toString(16).padStart(4, '0') + (crc & 0xffff).toString(16).padStart(4, '0');
