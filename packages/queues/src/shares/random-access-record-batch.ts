/** A record batch with the position of each record, so that a few records can be sent without parsing it again. */
import type { Crc32c } from '@relevo/base/ports';
import type { RecordBatchJobs } from '@relevo/coordination/shares/job-intake';
import { NO_KEY_HASH } from '@relevo/coordination/shares/job-window';
import { firstIndexWhere } from '@relevo/coordination/shares/offset-ranges';
import type { OffsetRange } from '@relevo/coordination/shares/share-types';
import {
  ATTRIBUTES_AT,
  BATCH_LENGTH_AT,
  BATCH_OVERHEAD,
  COMPRESSION_MASK,
  LOG_OVERHEAD,
  RECORD_COUNT_AT,
  readBatchHeader,
  writeCrc,
} from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DELIVER_AT_HEADER_NAME_BYTES, readDeliverAt } from '@relevo/record/deliver-at';
import { setInt16, setInt32 } from '@relevo/record/ints';
import { COPY_FOR_HEADER_NAME_BYTES, isCopyForOthers } from '@relevo/record/job-copies';
import type { PartitionReaderId } from '@relevo/record/job-copies';
import { murmur2 } from '@relevo/record/murmur2';
import { RecordCursor } from '@relevo/record/records';

/** The estimated memory overhead of one indexed batch. Each record adds `INDEX_BYTES`. */
const BATCH_BYTES = 768;
const INDEX_BYTES = 16;

/** A range of record indexes within a batch: [from, to). */
export interface RecordIndexRange {
  readonly from: number;
  readonly to: number;
}

export class RandomAccessRecordBatch {
  readonly header: BatchHeader;
  readonly offsets: number[] = [];
  /** The byte position at which each record starts, and finally the end of the last record. */
  readonly #positions: number[] = [];
  readonly #decompressed: Uint8Array | undefined;
  #bytes: Uint8Array;
  #hasHeaders = false;

  constructor(
    bytes: Uint8Array,
    header: BatchHeader = readBatchHeader(bytes),
    decompressed?: Uint8Array,
  ) {
    this.header = header;
    this.#bytes = bytes;
    this.#decompressed = decompressed;
    const cursor = this.#cursor();
    while (cursor.next()) {
      this.offsets.push(cursor.offset);
      this.#positions.push(cursor.start);
      this.#hasHeaders ||= cursor.hasHeaders;
    }
    this.#positions.push(cursor.end);
  }

  get memoryBytes(): number {
    const indexBytes = this.offsets.length * INDEX_BYTES;
    return BATCH_BYTES + indexBytes + this.#bytes.length + (this.#decompressed?.length ?? 0);
  }

  /** Copies the batch's bytes, so that the buffer into which they were read can be reused. */
  detach(): this {
    this.#bytes = new Uint8Array(this.#bytes);
    return this;
  }

  /** Presents the batch's records as jobs. They are decoded lazily, so access them in ascending order. */
  jobs(wallMs: number, reader: PartitionReaderId): RecordBatchJobs {
    let cursor: RecordCursor | undefined;
    let read = 0;
    const recordAt = (index: number): RecordCursor => {
      cursor ??= this.#cursor();
      for (; read <= index; read++) cursor.next();
      return cursor;
    };
    return {
      nextOffset: this.header.nextOffset,
      offsets: this.offsets,
      isForOthersAt: (index) =>
        this.#hasHeaders &&
        isCopyForOthers(recordAt(index).lastHeader(COPY_FOR_HEADER_NAME_BYTES), reader),
      dueMsAt: (index) => (this.#hasHeaders ? dueMsOf(recordAt(index), wallMs) : 0),
      keyAt: (index) => {
        const { key } = recordAt(index);
        return key === null ? NO_KEY_HASH : murmur2(key) >>> 2;
      },
    };
  }

  has(offset: number): boolean {
    return this.offsets[this.#indexOf(offset)] === offset;
  }

  spanOf({ firstOffset, lastOffset }: OffsetRange): RecordIndexRange {
    return { from: this.#indexOf(firstOffset), to: this.#indexOf(lastOffset + 1) };
  }

  /** Selects records from the start of `range`, up to the first offset gap or `maxBytes`, but at least one. */
  runOf(range: OffsetRange, maxBytes: number): RecordIndexRange {
    const all = this.spanOf(range);
    const { from } = all;
    const fits = (to: number): boolean =>
      this.offsets[to - 1] === range.firstOffset + (to - 1 - from) &&
      this.bytesOf({ from, to }) <= maxBytes;
    if (fits(all.to)) return all;
    let to = from + 1;
    while (to < all.to && fits(to + 1)) to++;
    return { from, to };
  }

  bytesOf({ from, to }: RecordIndexRange): number {
    return (this.#positions[to] ?? 0) - (this.#positions[from] ?? 0);
  }

  /**
   * Returns a batch with only the records of `spans`. Unlike `cut`, it returns the original bytes
   * if the spans cover all records.
   */
  select(spans: readonly RecordIndexRange[], crc32c: Crc32c): Uint8Array {
    return countRecordsInSpans(spans) === this.offsets.length
      ? this.#bytes
      : this.cut(spans, crc32c);
  }

  /**
   * Builds an uncompressed copy of the batch with only the records in `spans`. The copy keeps the
   * original's offset range, as after compaction.
   */
  cut(spans: readonly RecordIndexRange[], crc32c: Crc32c): Uint8Array {
    const records = this.#decompressed ?? this.#bytes;
    const size = spans.reduce((sum, span) => sum + this.bytesOf(span), BATCH_OVERHEAD);
    const bytes = new Uint8Array(size);
    bytes.set(this.#bytes.subarray(0, BATCH_OVERHEAD));
    let at = BATCH_OVERHEAD;
    for (const span of spans) {
      bytes.set(records.subarray(this.#positions[span.from], this.#positions[span.to]), at);
      at += this.bytesOf(span);
    }
    setInt32(bytes, BATCH_LENGTH_AT, size - LOG_OVERHEAD);
    setInt16(bytes, ATTRIBUTES_AT, this.header.attributes & ~COMPRESSION_MASK);
    setInt32(bytes, RECORD_COUNT_AT, countRecordsInSpans(spans));
    writeCrc(bytes, 0, size, crc32c);
    return bytes;
  }

  #indexOf(offset: number): number {
    return firstIndexWhere(this.offsets, (each) => each >= offset);
  }

  #cursor(): RecordCursor {
    return new RecordCursor(this.#bytes, 0, this.header, this.#decompressed);
  }
}

export const countRecordsInSpans = (spans: readonly RecordIndexRange[]): number =>
  spans.reduce((sum, { from, to }) => sum + to - from, 0);

/**
 * Returns the delivery time of a delayed job, from its header. Returns 0 if the header is missing,
 * is not a decimal number, or was in the past when the record was made.
 */
function dueMsOf(record: RecordCursor, wallMs: number): number {
  const dueMs = readDeliverAt(record.lastHeader(DELIVER_AT_HEADER_NAME_BYTES));
  return dueMs > Math.min(record.timestamp, wallMs) ? dueMs : 0;
}
