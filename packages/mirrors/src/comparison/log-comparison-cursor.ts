/** Walks through a range of a log. A batch is decoded only on request, and batches without records are skipped. */
import { defined } from '@relevo/base/assert';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import type { RecordCursor } from '@relevo/record/records';

const STEPS_PER_TURN = 1_000;

export interface LogComparisonCursorDeps extends Pick<
  InjectableIoPorts,
  'timers' | 'random' | 'crc32c'
> {
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
}

export interface ComparedLog {
  /** Reads whole record batches from `offset` on. At least the last batch ends after `offset`. */
  read(offset: number): Promise<Uint8Array>;
  highWatermark(): Promise<number>;
}

export class LogComparisonCursor {
  /**
   * The offset of `record`, or the base offset of a batch that is not decoded yet. It is Infinity
   * at the end of the range.
   */
  offset = -1;
  record: RecordCursor | undefined;
  batch: Uint8Array = new Uint8Array();
  #header: BatchHeader | undefined;
  #unread: Uint8Array = new Uint8Array();
  #steps = 0;
  readonly #deps: LogComparisonCursorDeps;
  readonly #range: { log: ComparedLog; start: number; end: number };

  constructor(deps: LogComparisonCursorDeps, log: ComparedLog, start: number, end: number) {
    this.#deps = deps;
    this.#range = { log, start, end };
  }

  get header(): BatchHeader {
    return defined(this.#header, 'a batch has been read');
  }

  async nextBatch(): Promise<void> {
    const { log, start, end } = this.#range;
    [this.record, this.offset] = [undefined, Infinity];
    for (let next = this.#header?.nextOffset ?? start; next < end; next = this.header.nextOffset) {
      if (++this.#steps % STEPS_PER_TURN === 0) await nextTurn(this.#deps.timers);
      if (this.#unread.length === 0) this.#unread = await log.read(next);
      this.#header = readBatchHeader(this.#unread);
      const { sizeInBytes, recordCount, baseOffset } = this.#header;
      this.batch = this.#unread.subarray(0, sizeInBytes);
      this.#unread = this.#unread.subarray(sizeInBytes);
      if (recordCount === 0 || baseOffset >= end) continue;
      this.offset = baseOffset;
      return;
    }
  }

  /**
   * Decodes the current batch and moves to its first record, which may lie before the cursor's
   * start offset.
   */
  async open(): Promise<void> {
    this.record = await openRecordCursor(this.batch, 0, this.#deps.codecs, DECOMPRESSED_BYTES_MAX);
    await this.nextRecord();
  }

  /** Moves to the next record or batch. Returns a promise only if the caller has to wait. */
  nextRecord(): Promise<void> | undefined {
    if (!this.record?.next() || this.record.offset >= this.#range.end) return this.nextBatch();
    this.offset = this.record.offset;
    return ++this.#steps % STEPS_PER_TURN === 0 ? nextTurn(this.#deps.timers) : undefined;
  }
}
