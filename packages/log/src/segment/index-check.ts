/**
 * Compares the stored indexes of a sealed segment with its batches, from the first batch on, and
 * rebuilds them at the same time. Indexes are only hints, but a wrong one slows down searches or
 * gives wrong results for look-ups by time.
 */
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { OffsetIndex } from './offset-index.ts';
import type { SegmentIndexes } from './segment-indexes.ts';

export class SegmentIndexCheck {
  /** The indexes as rebuilt from the segment's batches. They are complete once `problem()` has been called. */
  readonly rebuilt: SegmentIndexes;
  readonly #stored: SegmentIndexes | undefined;
  #problem: string | undefined;
  /** The numbers of the next entries to check in the stored offset index and time index. */
  #offsetAt = 0;
  #timeAt = 0;
  #latest: number = NO_TIMESTAMP;

  /**
   * `stored` holds the indexes to check, and is undefined if their files are missing or invalid.
   * `empty` is filled with the correct entries during the check.
   */
  constructor(stored: SegmentIndexes | undefined, empty: SegmentIndexes) {
    this.#stored = stored;
    this.rebuilt = empty;
  }

  note(header: BatchHeader, position: number): void {
    this.rebuilt.note(header, position);
    this.#latest = Math.max(this.#latest, header.maxTimestamp);
    if (this.#stored === undefined || this.#problem !== undefined) return;
    const { offsets, times } = this.#stored;
    if (this.#offsetAt < offsets.entries && offsets.positionAt(this.#offsetAt) <= position) {
      const entry = offsets.entry(this.#offsetAt++);
      if (entry.position !== position || entry.offset !== header.lastOffset) {
        this.#problem = `offset ${entry.offset} is not at byte ${entry.position}`;
      }
    }
    const time = times.entry(this.#timeAt);
    if (time === undefined || time.offset > header.lastOffset) return;
    this.#timeAt++;
    if (time.offset !== header.lastOffset || time.timestamp !== header.maxTimestamp) {
      this.#problem = `offset ${time.offset} does not have the timestamp ${time.timestamp}`;
    }
  }

  /**
   * Call it after all batches were noted. Returns what is wrong with the stored indexes, if
   * anything.
   */
  problem(): string | undefined {
    this.rebuilt.complete();
    // If no record has a timestamp, the time index is empty, and an empty index is loaded as if it
    // were missing. So do not report missing indexes in that case.
    if (this.#latest === NO_TIMESTAMP && this.#stored === undefined) return undefined;
    if (this.#stored === undefined) return 'they are missing or damaged';
    if (this.#problem !== undefined) return this.#problem;
    const { offsets, times } = this.#stored;
    if (this.#offsetAt < offsets.entries) return 'they have entries after the last batch';
    if (isShortened(offsets, this.rebuilt.offsets)) return 'they lack the last entries';
    if (this.#timeAt < times.entries || (times.last?.timestamp ?? NO_TIMESTAMP) < this.#latest) {
      return `they lack the latest timestamp, ${this.#latest}`;
    }
    return undefined;
  }
}

/**
 * Whether the stored offset index looks like the rebuilt one with its end cut off. Having fewer
 * entries is not enough, because it may have been written with a larger `index.interval.bytes`.
 */
function isShortened(stored: OffsetIndex, rebuilt: OffsetIndex): boolean {
  if (stored.entries >= rebuilt.entries) return false;
  const last = stored.entries - 1;
  return last < 0 || stored.positionAt(last) === rebuilt.positionAt(last);
}
