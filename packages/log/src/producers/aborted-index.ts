/**
 * The aborted transactions of a log, in the order of their markers. Each segment with such markers
 * has one part. A part is held in memory in the format of Kafka's `.txnindex` files, per entry:
 *
 *     version int16 (0), producerId int64, firstOffset int64, lastOffset int64, lastStableOffset int64
 *
 * The transactions of all later entries begin at or above an entry's `lastStableOffset`. So a
 * search can stop at the first entry whose `lastStableOffset` is beyond the wanted offsets.
 */
import type { Offset } from '@relevo/base/ids';
import { NO_ABORTED_TRANSACTIONS } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import { int64At, setInt64 } from '@relevo/record/ints';

export const TXN_INDEX_ENTRY_BYTES = 34;
const PRODUCER_AT = 2;
const FIRST_AT = 10;
const LAST_AT = 18;
const STABLE_AT = 26;

export interface AbortedTransactionEntry extends AbortedTransaction {
  readonly lastStableOffset: number;
}

/** The aborted transactions whose markers are in one segment. */
export class SegmentAbortedIndex {
  readonly baseOffset: Offset;
  /** Whether the segment's `.txnindex` file matches the aborted transactions held in memory. */
  isSaved = false;
  #bytes: Uint8Array;
  #count: number;

  /**
   * Creates a segment's index of aborted transactions from the content of its `.txnindex` file. An
   * incomplete entry at the end of `bytes` is ignored.
   */
  constructor(baseOffset: Offset, bytes: Uint8Array = new Uint8Array(0)) {
    this.baseOffset = baseOffset;
    this.#count = Math.floor(bytes.length / TXN_INDEX_ENTRY_BYTES);
    this.#bytes = bytes.subarray(0, this.#count * TXN_INDEX_ENTRY_BYTES);
  }

  get count(): number {
    return this.#count;
  }

  /** The offset of the segment's last abort marker. Use it only if the segment has one. */
  get lastOffset(): number {
    return this.#field(this.#count - 1, LAST_AT);
  }

  encoded(): Uint8Array {
    return this.#bytes.subarray(0, this.#count * TXN_INDEX_ENTRY_BYTES);
  }

  entry(index: number): AbortedTransactionEntry {
    return {
      producerId: this.#field(index, PRODUCER_AT),
      firstOffset: this.#field(index, FIRST_AT),
      lastOffset: this.#field(index, LAST_AT),
      lastStableOffset: this.#field(index, STABLE_AT),
    };
  }

  /** The index of the first entry whose marker is at `offset` or later; `count` if there is none. */
  ceiling(offset: number): number {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#field(middle, LAST_AT) < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  add(entry: AbortedTransactionEntry): void {
    const at = this.#count * TXN_INDEX_ENTRY_BYTES;
    if (at === this.#bytes.length) {
      const larger = new Uint8Array(2 * at + TXN_INDEX_ENTRY_BYTES);
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    setInt64(this.#bytes, at + PRODUCER_AT, entry.producerId);
    setInt64(this.#bytes, at + FIRST_AT, entry.firstOffset);
    setInt64(this.#bytes, at + LAST_AT, entry.lastOffset);
    setInt64(this.#bytes, at + STABLE_AT, entry.lastStableOffset);
    this.#count++;
    this.isSaved = false;
  }

  #field(index: number, at: number): number {
    return int64At(this.#bytes, index * TXN_INDEX_ENTRY_BYTES + at);
  }
}

export class AbortedTransactionIndex {
  #parts: SegmentAbortedIndex[] = [];

  /** The aborted transactions, in one part per segment, oldest first. No part is empty. */
  get parts(): readonly SegmentAbortedIndex[] {
    return this.#parts;
  }

  restore(parts: readonly SegmentAbortedIndex[]): void {
    this.#parts = [...parts];
  }

  /** Adds an aborted transaction. `segment`: the base offset of the segment with the marker. */
  add(entry: AbortedTransactionEntry, segment: Offset): void {
    let part = this.#parts.at(-1);
    if (part === undefined || part.baseOffset < segment) {
      part = new SegmentAbortedIndex(segment);
      this.#parts.push(part);
    }
    part.add(entry);
  }

  /** The aborted transactions that overlap the offsets from `from` to `to - 1`. */
  between(from: number, to: number): readonly AbortedTransaction[] {
    const first = this.#parts.findLastIndex(({ lastOffset }) => lastOffset < from) + 1;
    if (first === this.#parts.length || from >= to) return NO_ABORTED_TRANSACTIONS;
    const found: AbortedTransaction[] = [];
    for (const part of this.#parts.slice(first)) {
      for (let index = part.ceiling(from); index < part.count; index++) {
        const { producerId, firstOffset, lastOffset, lastStableOffset } = part.entry(index);
        if (firstOffset < to) found.push({ producerId, firstOffset, lastOffset });
        if (lastStableOffset >= to) return found;
      }
    }
    return found;
  }

  /**
   * Forgets the aborted transactions of each segment whose abort markers are all below `offset`.
   * Call it once retention or compaction has removed all aborted records below that offset.
   */
  dropBelow(offset: Offset): void {
    this.#parts = this.#parts.filter(({ lastOffset }) => lastOffset >= offset);
  }
}
