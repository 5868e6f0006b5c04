/**
 * The last run of appended offsets that are all records outside of transactions. Within it, a difference of offsets is a
 * count of records. It is kept in memory only, so it starts anew when the log is opened.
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
   * The offset from which every offset is known to be a non-transactional record, in a log that
   * ends at `endOffset`. A truncation may have moved that end.
   */
  startFor(endOffset: number): number {
    return endOffset > this.#to ? endOffset : Math.min(this.#from, endOffset);
  }
}
