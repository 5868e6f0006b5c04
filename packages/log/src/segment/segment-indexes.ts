/**
 * A segment's offset index and time index, and the code that builds them. They come out the same
 * whether they are built during appends or by a later scan of the file, as invariant L2 demands:
 * indexes can be rebuilt from the log at any time.
 */
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { Offset } from '@relevo/base/ids';
import { OffsetIndex } from './offset-index.ts';
import { TimeIndex } from './time-index.ts';
import type { TimeIndexEntry } from './time-index.ts';

export type IndexedBatchFields = Pick<
  BatchHeader,
  'sizeInBytes' | 'lastOffset' | 'nextOffset' | 'maxTimestamp'
>;

/** A byte position in a segment at which a batch starts, with the offsets that are expected there. */
export interface BatchPosition {
  readonly position: number;
  /** True if the wanted batch starts exactly at this file position; false if it may come later in the file. */
  readonly exact: boolean;
  /** The offset after the previous batch. The batch here starts at that offset, unless compaction left a gap. */
  readonly base?: Offset;
  /** The last offset of the batch at this file position. It is set if the position came from the offset index. */
  readonly last?: Offset;
}

export class SegmentIndexes {
  readonly #intervalBytes: number;
  readonly offsets: OffsetIndex;
  readonly times: TimeIndex;
  #latest: TimeIndexEntry | undefined;
  #bytesSinceEntry = 0;

  constructor(baseOffset: Offset, intervalBytes: number, from?: Decoded) {
    this.#intervalBytes = intervalBytes;
    this.offsets = from?.offsets ?? new OffsetIndex(baseOffset);
    this.times = from?.times ?? new TimeIndex(baseOffset);
    this.#latest = this.times.last;
  }

  /** The segment's maximum timestamp, with the last offset of the first batch that has this timestamp. */
  get latest(): TimeIndexEntry | undefined {
    return this.#latest;
  }

  /**
   * Where to start scanning the segment for `offset`: at the last indexed batch that ends at or
   * before it, or else at the start of the segment.
   */
  scanStartOf(offset: number): BatchPosition {
    const at = this.offsets.floor(offset);
    if (at === -1) return { position: 0, exact: false, base: this.offsets.baseOffset };
    const { position, offset: last } = this.offsets.entry(at);
    return { position, exact: false, last };
  }

  /** Adds the next batch, which is at `position`. */
  note(batch: IndexedBatchFields, position: number): void {
    if (batch.maxTimestamp > (this.#latest?.timestamp ?? NO_TIMESTAMP)) {
      this.#latest = { timestamp: batch.maxTimestamp, offset: batch.lastOffset };
    }
    if (this.#bytesSinceEntry > this.#intervalBytes) {
      this.offsets.append(batch.lastOffset, position);
      this.#appendTime();
      this.#bytesSinceEntry = 0;
    }
    this.#bytesSinceEntry += batch.sizeInBytes;
  }

  /** Call it before the indexes are written. Adds the latest timestamp to the time index. */
  complete(): void {
    this.#appendTime();
  }

  /**
   * Removes the index entries from `endOffset` on, and the last offset index entry before them.
   * Returns the byte position in the segment from which the caller must index the batches again.
   */
  rewind(endOffset: number): number {
    const last = this.offsets.floor(endOffset - 1);
    this.times.truncateTo(endOffset as Offset);
    this.#latest = this.times.last;
    if (last === -1) {
      this.offsets.truncateToPosition(0);
      this.#bytesSinceEntry = 0;
      return 0;
    }
    const position = this.offsets.positionAt(last);
    // The caller will index the batch at `position` again, so remove its entry. Pretend that
    // `index.interval.bytes` have passed since the previous entry, so that the batch gets a new
    // one.
    this.offsets.truncateToPosition(position);
    this.#bytesSinceEntry = this.#intervalBytes + 1;
    return position;
  }

  #appendTime(): void {
    if (this.#latest !== undefined) this.times.append(this.#latest.timestamp, this.#latest.offset);
  }
}

interface Decoded {
  readonly offsets: OffsetIndex;
  readonly times: TimeIndex;
}
