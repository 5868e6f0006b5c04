/**
 * Finds the batches for a read with as few file reads as possible: one, if the position is known
 * exactly or the index entry is near. The plan itself does no I/O. It says which bytes it needs
 * next, and the caller reads them, blocking or not.
 *
 * The search starts at a batch whose offset is known, and checks that each base offset follows from
 * the batch before. A read from within a gap starts with the batch after it. Returned batches are
 * always checked, even recent ones: the disk's cache or memory may damage them too.
 */
import {
  BATCH_OVERHEAD,
  LOG_OVERHEAD,
  baseOffsetAt,
  offsetAfterBatchAt,
  batchSizeAt,
} from '@relevo/record/batch-header';
import type { Offset } from '@relevo/base/ids';
import type { LimitedBufferAllocator } from '@relevo/base/ports';
import type { Segment } from './segment.ts';
import { validateStoredBatch, isPlausibleBaseOffset } from './stored-batch.ts';
import type { StoredBatchValidationContext } from './stored-batch.ts';

/**
 * Extra bytes to read when the search for a batch starts at an index entry. The batch is normally
 * at most this many bytes after the indexed position.
 */
const SEARCH_BYTES = 8192;

export interface SegmentReadRequest extends StoredBatchValidationContext {
  readonly segment: Segment;
  readonly from: Offset;
  readonly upTo: Offset;
  readonly maxBytes: number;
  readonly atLeastOne: boolean;
  /** Whether to reopen the segment file, so that the read notices if it was deleted or replaced. Default: false. */
  readonly byName?: boolean;
  /** Returns the memory to read into. Default: new memory. */
  readonly allocate?: LimitedBufferAllocator | undefined;
}

/** The file or the index is damaged. */
export class SegmentReadFault extends Error {
  override readonly name = 'ReadFault';
  /** Whether the failed read relied on an index entry. If so, the index may be wrong and the segment intact. */
  readonly byIndex: boolean;

  constructor(message: string, byIndex: boolean) {
    super(message);
    this.byIndex = byIndex;
  }
}

const NOTHING: Uint8Array = new Uint8Array(0);

export class SegmentReadPlan {
  readonly #request: SegmentReadRequest;
  readonly #end: number;
  /**
   * How many extra bytes to read in a compacted log, to see the base offset of the following batch.
   * The CRC does not cover base offsets, so a batch is checked for overlap with the following one.
   */
  readonly #ahead: number;
  #byIndex: boolean;
  /**
   * The expected base offset of the batch at `position`, unless a gap precedes it. Undefined if the
   * position came from an index entry, which gives only the batch's last offset.
   */
  #base: Offset | undefined;
  /** The last offset that the next batch must have, according to the offset index. Unset if no entry was used. */
  #last: number | undefined;
  /** The caller must next read `length` bytes of the file from this position. */
  position: number;
  length: number;

  constructor(request: SegmentReadRequest) {
    const { segment, from, maxBytes } = request;
    const { position, exact, base, last } = segment.locate(from);
    this.#base = base;
    this.#last = last;
    this.#request = request;
    this.#end = segment.sizeBytes;
    this.#ahead = from < segment.gaps.below ? LOG_OVERHEAD : 0;
    this.#byIndex = !exact;
    this.position = position;
    this.length = this.#within(Math.max(maxBytes, BATCH_OVERHEAD) + (exact ? 0 : SEARCH_BYTES));
  }

  #within(wanted: number): number {
    return Math.min(wanted + this.#ahead, this.#end - this.position);
  }

  /**
   * How many of the bytes read from the file may be returned. The last `#ahead` bytes are excluded:
   * they were read only to see the next batch's base offset.
   */
  #returnableBytes({ length }: Uint8Array): number {
    return this.position + length < this.#end ? length - this.#ahead : length;
  }

  /**
   * Processes the bytes that the caller has read from the file, and returns the wanted batches. If
   * it returns undefined, the caller must read again, at the updated `position` and `length`.
   */
  take(bytes: Uint8Array): Uint8Array | undefined {
    if (bytes.length < this.length) {
      throw new SegmentReadFault(
        `only ${bytes.length} of ${this.length} bytes could be read`,
        false,
      );
    }
    const start = this.#skip(bytes);
    if (start === undefined) return undefined;
    const first = this.#sizeAt(bytes, start);
    const { maxBytes, atLeastOne, upTo } = this.#request;
    if (offsetAfterBatchAt(bytes, start) > upTo)
      return this.#handleBatchAboveLimit(bytes, start, first);
    if (first > maxBytes && !atLeastOne) return NOTHING;
    if (first > this.#returnableBytes(bytes) - start) {
      return this.#readAgain(start, Math.max(first, maxBytes));
    }
    return this.#collect(bytes, start);
  }

  /**
   * Handles a read whose first batch seems to end above the offset limit `upTo`, so that nothing
   * can be returned. The batch is still validated: if damage has inflated its last offset, the
   * consumer would otherwise wait for it forever.
   */
  #handleBatchAboveLimit(bytes: Uint8Array, start: number, size: number): Uint8Array | undefined {
    const { segment } = this.#request;
    const next = offsetAfterBatchAt(bytes, start);
    if (next > segment.nextOffset) this.#throwReadFault(`offsets up to ${next}`, start);
    if (size > bytes.length - start) return this.#readAgain(start, size);
    const problem = validateStoredBatch(bytes, start, size, this.#request);
    if (problem !== undefined) this.#throwReadFault(problem, start);
    return NOTHING;
  }

  /**
   * Returns the position in `bytes` of the batch that contains the first requested offset, or
   * undefined if more of the file must be read.
   */
  #skip(bytes: Uint8Array): number | undefined {
    const { from } = this.#request;
    let at = 0;
    for (;;) {
      if (bytes.length - at < BATCH_OVERHEAD)
        return this.#readAgain(at, Math.max(this.#request.maxBytes, SEARCH_BYTES));
      const size = this.#sizeAt(bytes, at);
      const base = baseOffsetAt(bytes, at);
      const next = offsetAfterBatchAt(bytes, at);
      const isPast = base > from && !this.#request.segment.gaps.allow(from, base, next);
      if (isPast || next <= base) this.#throwReadFault(`offsets ${base} to ${next}`, at);
      this.#assertExpectedOffsets(base, next, at);
      if (next > from) return at;
      at += size;
      this.#base = next;
      this.#last = undefined;
      this.#byIndex = false;
    }
  }

  /**
   * Throws if a batch does not have the offsets expected at its position. The CRC cannot show that,
   * because it does not cover the base offset and the length.
   */
  #assertExpectedOffsets(base: number, next: number, at: number): void {
    const last = next - 1;
    const { gaps } = this.#request.segment;
    const isThere = gaps.allow(this.#base ?? base, base, next) && last === (this.#last ?? last);
    if (isThere) return;
    const wanted =
      this.#base === undefined ? `offsets up to ${this.#last}` : `offset ${this.#base}`;
    this.#throwReadFault(`found offsets ${base} to ${last}, expected ${wanted}`, at);
  }

  #collect(bytes: Uint8Array, start: number): Uint8Array {
    const { segment, from, upTo, maxBytes } = this.#request;
    const wanted = Math.max(maxBytes, this.#sizeAt(bytes, start));
    const most = Math.min(this.#returnableBytes(bytes), start + wanted);
    let expected = this.#base ?? baseOffsetAt(bytes, start);
    let end = start;
    while (most - end >= BATCH_OVERHEAD) {
      const size = batchSizeAt(bytes, end);
      const next = offsetAfterBatchAt(bytes, end);
      if (size > most - end || next > upTo) break;
      const problem = this.#problemOf(bytes, end, size, expected);
      // Return the batches before the damage. The next read will report it.
      if (problem !== undefined && end > start) break;
      if (problem !== undefined) this.#throwReadFault(problem, end);
      expected = next;
      end += size;
    }
    if (end > start && expected > from) segment.addPositionHint(expected, this.position + end);
    return bytes.subarray(start, end);
  }

  #problemOf(bytes: Uint8Array, at: number, size: number, expected: number): string | undefined {
    if (size < BATCH_OVERHEAD) return `invalid batch size ${size}`;
    const isNext = isPlausibleBaseOffset(expected, bytes, at, size, this.#request.segment.gaps);
    if (!isNext) {
      return `found offset ${baseOffsetAt(bytes, at)}, expected ${expected}`;
    }
    return validateStoredBatch(bytes, at, size, this.#request);
  }

  #readAgain(at: number, length: number): undefined {
    this.position += at;
    this.length = this.#within(Math.max(length, BATCH_OVERHEAD));
    if (this.length < BATCH_OVERHEAD) this.#throwReadFault('unexpected end of the segment', 0);
    return undefined;
  }

  #sizeAt(bytes: Uint8Array, at: number): number {
    const size = bytes.length - at >= LOG_OVERHEAD ? batchSizeAt(bytes, at) : 0;
    const rest = this.#end - this.position - at;
    if (size < BATCH_OVERHEAD || size > rest)
      this.#throwReadFault(`invalid batch size ${size}`, at);
    return size;
  }

  #throwReadFault(what: string, at: number): never {
    const { segment, from } = this.#request;
    const place = `segment ${segment.baseOffset} at byte ${this.position + at}`;
    throw new SegmentReadFault(`${place}, looking for offset ${from}: ${what}`, this.#byIndex);
  }
}
