/**
 * Finds the intact batches of a damaged segment. Bytes that are missing or cannot be read count as
 * zeros, so they fail the checks like any other damage.
 */
import type { Offset } from '@relevo/base/ids';
import {
  BATCH_OVERHEAD,
  LOG_OVERHEAD,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  baseOffsetAt,
  offsetAfterBatchAt,
  batchSizeAt,
} from '@relevo/record/batch-header';
import type { Segment } from '../segment/segment.ts';
import { validateStoredBatch, isPlausibleBaseOffset } from '../segment/stored-batch.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';
import { isUnreadableDiskError } from '../files/log-error.ts';

const WINDOW_BYTES = 2 ** 18;
/** After a failed read, the same range of the file is read again in pages of this size. */
const PAGE_BYTES = 4096;

/** A batch boundary: the position in the file, and the offset at which the log continues there. */
export interface BatchBoundary {
  readonly position: number;
  readonly offset: Offset;
}

interface IntactBatch {
  readonly batch: Uint8Array;
  readonly end: BatchBoundary;
  /** Damaged bytes were skipped directly before this batch. */
  readonly followsDamage: boolean;
}

export class IntactBatchScanner {
  /** The end of the segment when this object was created. */
  readonly end: BatchBoundary;
  readonly #segment: Segment;
  readonly #check: StoredBatchValidationContext;
  #window: Uint8Array = new Uint8Array(0);
  #windowAt = 0;

  constructor(segment: Segment, check: StoredBatchValidationContext) {
    this.end = { position: segment.sizeBytes, offset: segment.nextOffset };
    this.#segment = segment;
    this.#check = check;
  }

  /** Reads the batch expected at this file position and offset. Undefined if it is damaged. */
  async at({ position, offset }: BatchBoundary): Promise<Uint8Array | undefined> {
    const header = await this.bytes(position, BATCH_OVERHEAD);
    if (header.length < BATCH_OVERHEAD) return undefined;
    const size = batchSizeAt(header, 0);
    if (size < BATCH_OVERHEAD || size > this.end.position - position) return undefined;
    if (offsetAfterBatchAt(header, 0) > this.end.offset) return undefined;
    const bytes = await this.bytes(position, size + LOG_OVERHEAD);
    if (!isPlausibleBaseOffset(offset, bytes, 0, size, this.#segment.gaps)) return undefined;
    return validateStoredBatch(bytes, 0, size, this.#check) === undefined
      ? bytes.subarray(0, size)
      : undefined;
  }

  /** Yields the segment's intact batches, beginning at the file position and offset in `start`. */
  async *from(start: BatchBoundary): AsyncGenerator<IntactBatch, undefined, void> {
    let followsDamage = false;
    for (let place = start; place.position < this.end.position;) {
      const batch = await this.at(place);
      if (batch === undefined) {
        place = await this.search({ ...place, position: place.position + 1 });
      } else {
        place = batchBoundaryAfter(place, batch);
        yield { batch, end: place, followsDamage };
      }
      followsDamage = batch === undefined;
    }
    return undefined;
  }

  /**
   * Finds the first intact batch whose file position and offset are both at or after `from`.
   * Returns the end of the segment if there is none.
   */
  async search(from: BatchBoundary): Promise<BatchBoundary> {
    const last = this.end.position - BATCH_OVERHEAD;
    for (let start = from.position; start <= last; start += WINDOW_BYTES) {
      if (this.#segment.isRemoved) break;
      const bytes = await this.bytes(start, WINDOW_BYTES + BATCH_OVERHEAD);
      for (let at = 0; at < WINDOW_BYTES && start + at <= last; at++) {
        if (bytes[at + MAGIC_AT] !== RECORD_BATCH_MAGIC) continue;
        const found = { position: start + at, offset: baseOffsetAt(bytes, at) };
        const isInRange = found.offset >= from.offset && found.offset < this.end.offset;
        if (isInRange && (await this.#isConfirmed(found))) return found;
      }
    }
    return this.end;
  }

  /**
   * Whether an intact batch starts at `found`. The CRC does not cover the base offset, so the
   * batch's offsets must also line up with the next batch, or with the end of the segment.
   */
  async #isConfirmed(found: BatchBoundary): Promise<boolean> {
    const batch = await this.at(found);
    if (batch === undefined) return false;
    const { position, offset } = batchBoundaryAfter(found, batch);
    const next = await this.bytes(position, BATCH_OVERHEAD);
    if (next.length < BATCH_OVERHEAD) return next.length === 0 && offset === this.end.offset;
    return this.#segment.gaps.allow(offset, baseOffsetAt(next, 0), offsetAfterBatchAt(next, 0));
  }

  /**
   * Reads bytes of the segment without checks, fewer than wanted at its end. The result stays valid
   * after later calls.
   */
  async bytes(position: number, wanted: number): Promise<Uint8Array> {
    const rest = this.end.position - position;
    const length = Math.min(wanted, rest);
    if (position < this.#windowAt || position + length > this.#windowAt + this.#window.length) {
      this.#window = new Uint8Array(Math.min(Math.max(length, WINDOW_BYTES), rest));
      this.#windowAt = position;
      await this.#fill(this.#window, position);
    }
    return this.#window.subarray(position - this.#windowAt, position - this.#windowAt + length);
  }

  async #fill(into: Uint8Array, position: number): Promise<void> {
    if (this.#segment.isRemoved) return;
    try {
      into.set(await this.#segment.file().read(position, into.length));
    } catch (error) {
      if (!isUnreadableDiskError(error)) throw error;
      if (error.code !== 'IO' || into.length <= PAGE_BYTES) return;
      for (let at = 0; at < into.length; at += PAGE_BYTES) {
        await this.#fill(into.subarray(at, at + PAGE_BYTES), position + at);
      }
    }
  }
}

/** The file position and offset just after `batch`, given those at which it starts (`before`). */
export const batchBoundaryAfter = (before: BatchBoundary, batch: Uint8Array): BatchBoundary => ({
  position: before.position + batch.length,
  offset: offsetAfterBatchAt(batch, 0),
});
