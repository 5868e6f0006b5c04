/**
 * The range of offsets that a log holds. Everybody reads it through `LogSharedStateView`. A component that
 * changes it gets only its own methods:
 *
 *     SegmentWriter    advanceEnd
 *     LogRetention     advanceStart
 *     LogTruncator    truncateTo, restartAt, nextGeneration
 *     compaction       nextGeneration
 */
import type { Offset } from '@relevo/base/ids';

export class LogBounds {
  #startOffset: Offset;
  #endOffset: Offset;
  #generation = 0;

  constructor(startOffset: Offset, endOffset: Offset) {
    this.#startOffset = startOffset;
    this.#endOffset = endOffset;
  }

  get startOffset(): Offset {
    return this.#startOffset;
  }
  get endOffset(): Offset {
    return this.#endOffset;
  }
  /** Counts truncations and compactions, so that running reads notice them. */
  get generation(): number {
    return this.#generation;
  }

  /** Moves the end forward, behind a batch that was appended. */
  advanceEnd(offset: Offset): void {
    this.#endOffset = offset;
  }

  /** Moves the start forward. The records below it are not readable any more. */
  advanceStart(offset: Offset): void {
    this.#startOffset = offset;
  }

  /** Moves the end back. */
  truncateTo(offset: Offset): void {
    this.#endOffset = offset;
  }

  /** Makes the range empty, at any offset. */
  restartAt(offset: Offset): void {
    this.#startOffset = this.#endOffset = offset;
  }

  /** Tells running reads that stored batches are removed or replaced. */
  nextGeneration(): void {
    this.#generation++;
  }
}
