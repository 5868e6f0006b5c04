/**
 * Tracks the range at the end of a log in which every offset is a non-transactional record, so that
 * records can be counted by subtracting offsets. It is kept in memory only, so the range starts
 * anew when the log is opened.
 */
import type { BatchHeader } from '@relevo/record/batch-header';

export class ContiguousRecords {
  #from = 0;
  #to = 0;

  note({ baseOffset, nextOffset, recordCount, isTransactional, isControl }: BatchHeader): void {
    const isWhole = !isTransactional && !isControl && recordCount === nextOffset - baseOffset;
    this.#from = isWhole ? this.startFor(baseOffset) : nextOffset;
    this.#to = nextOffset;
  }

  /**
   * Returns the start of the range at the end of the log in which every offset is known to hold a
   * non-transactional record. The caller passes the log's current `endOffset`, because a truncation
   * may have changed it.
   */
  startFor(endOffset: number): number {
    return endOffset > this.#to ? endOffset : Math.min(this.#from, endOffset);
  }
}
