/**
 * Tracks the range at the end of a log in which every offset is a non-transactional record, so that
 * records can be counted by subtracting offsets. It is kept in memory only, so the range starts
 * anew when the log is opened.
 */
import type { BatchHeader } from '@relevo/record/batch-header';

export class GaplessOffsetRangeTracker {
  #from = 0;
  #to = 0;

  note({ baseOffset, nextOffset, recordCount, isTransactional, isControl }: BatchHeader): void {
    const isWhole = !isTransactional && !isControl && recordCount === nextOffset - baseOffset;
    this.#from = isWhole ? this.startFor(baseOffset) : nextOffset;
    this.#to = nextOffset;
  }

  /** Returns an offset from which the log is known to have no gaps and no transactions, up to `endOffset`. */
  startFor(endOffset: number): number {
    return endOffset > this.#to ? endOffset : Math.min(this.#from, endOffset);
  }
}
