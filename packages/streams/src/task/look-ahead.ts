/**
 * Reads a few records ahead in a partition, to detect timestamps that are wrongly high. Comparing
 * with the wall clock does not work in a backlog, where even the wrong timestamps are in the past.
 *
 * If two records are out of order, either may be wrong. Event time follows the lower timestamp, so
 * that no window closes early. When inputs are merged by time, a record counts as an outlier only
 * if most of the next records are older, because a single older one may just be delayed.
 */
import { NO_EVENT_TIME } from '../operators/operator.ts';

/** The most consecutive records with wrongly high timestamps that can still be recognized as outliers. */
export const TIMESTAMP_OUTLIER_RUN_MAX = 16;
/** How many records to read ahead: enough for normal timestamps to outnumber `TIMESTAMP_OUTLIER_RUN_MAX` wrongly high ones. */
export const TIMESTAMP_LOOK_AHEAD_RECORDS: number = 2 * TIMESTAMP_OUTLIER_RUN_MAX + 1;
/** A timestamp must be at least this far ahead of the following records to count as an extreme outlier. */
const FAR_MS = 60_000;
const FAR_FACTOR = 2;

/** A queue of the records that were read ahead. A record without a timestamp has NO_EVENT_TIME. */
export class EventTimeLookAheadQueue<Entry extends { readonly timeMs: number }> {
  readonly #entries: Entry[] = [];
  #lastMs = NO_EVENT_TIME;
  /** The index of the last queued record that is older than the one before it, or 0 if all are in time order. */
  #lastDescent = 0;

  get size(): number {
    return this.#entries.length;
  }

  get first(): Entry | undefined {
    return this.#entries[0];
  }

  get isInOrder(): boolean {
    return this.#lastDescent === 0;
  }

  get medianMs(): number {
    const times = this.#entries
      .map(({ timeMs }) => timeMs)
      .filter((time) => time !== NO_EVENT_TIME);
    return times.sort((a, b) => a - b)[times.length >> 1] ?? NO_EVENT_TIME;
  }

  push(entry: Entry): void {
    if (entry.timeMs !== NO_EVENT_TIME) {
      if (entry.timeMs < this.#lastMs) this.#lastDescent = this.size;
      this.#lastMs = entry.timeMs;
    }
    this.#entries.push(entry);
  }

  shift(): void {
    this.#entries.shift();
    if (this.#lastDescent > 0) this.#lastDescent--;
  }

  /** The lowest time among the next AHEAD_RUN_MAX + 1 records. Times below `floorMs` are skipped. */
  lowestUpcomingMs(floorMs: number): number {
    let leastMs = Infinity;
    let counted = 0;
    for (const { timeMs } of this.#entries) {
      if (timeMs < floorMs) continue;
      leastMs = Math.min(leastMs, timeMs);
      if (++counted > TIMESTAMP_OUTLIER_RUN_MAX) break;
    }
    return leastMs;
  }

  /** Whether the first record's timestamp is an outlier, like 900 in the sequence 10, 900, 901, 11, 12, 13. */
  beginsOutlierRun(previousMs: number, floorMs: number): boolean {
    const firstMs = this.first?.timeMs ?? NO_EVENT_TIME;
    let run = 0;
    let lower = 0;
    let hasReturned = false;
    let startMs = previousMs;
    let lastLowerMs = previousMs;
    for (const { timeMs } of this.#entries) {
      if (timeMs < floorMs || timeMs < previousMs) continue;
      if (timeMs < firstMs) {
        lower++;
        lastLowerMs = timeMs;
        if (startMs === NO_EVENT_TIME) startMs = timeMs;
      } else if (lower === 0) run++;
      else hasReturned ||= FAR_FACTOR * (timeMs - firstMs) < firstMs - lastLowerMs;
    }
    // Normally, a series of high timestamps counts as wrong only if a larger number of lower ones
    // follows. If the jump was very large (`isFar`), one or two lower timestamps are enough.
    const isFar = firstMs - lastLowerMs > FAR_MS + FAR_FACTOR * (lastLowerMs - startMs);
    // If timestamps go back up, as in 900, 11, 901, one low value does not show that 900 is wrong.
    return lower > run || (isFar && lower > (hasReturned ? 1 : 0));
  }
}
