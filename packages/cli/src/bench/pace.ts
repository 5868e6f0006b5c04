/**
 * An open-loop schedule: record n is due at n / rate, even if the system does not keep up. A load that
 * waits for the system would hide its stalls ("coordinated omission").
 */

/** Timers normally fire up to this late. */
const TIMER_SLACK_MS = 2;

export class RatePacer {
  readonly #ratePerS: number;
  readonly #startMs: number;
  #given = 0;

  /** @param ratePerS Records per second, above 0; Infinity: as fast as possible. */
  constructor(ratePerS: number, startMs: number) {
    this.#ratePerS = ratePerS;
    this.#startMs = startMs;
  }

  /**
   * Returns the time from which the next record's latency is measured, or undefined if the record
   * is not due yet. If the sender is behind schedule, this is the scheduled time, so that the
   * latency includes the delay.
   */
  take(nowMs: number): number | undefined {
    const dueMs = this.#startMs + (this.#given * 1000) / this.#ratePerS;
    if (nowMs < dueMs) return undefined;
    this.#given++;
    return this.#ratePerS === Infinity || nowMs - dueMs <= TIMER_SLACK_MS ? nowMs : dueMs;
  }

  /** Time until the next record is due; 0 if it is due now. */
  waitMs(nowMs: number): number {
    return Math.max(0, this.#startMs + (this.#given * 1000) / this.#ratePerS - nowMs);
  }
}
