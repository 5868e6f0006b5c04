/**
 * How fast a leader fills the new replicas on one other broker.
 *
 * The pace applies to the backlog. What producers write to a partition meanwhile is *earned*, and
 * copied on top of it: the replica takes that much anyway once it is in sync. So the backlog
 * shrinks at any pace and under any limit, however high the write rate is.
 *
 * Once per window the pace follows the *strain* of source and target (`ClientLatency`): it rises
 * below 1 and falls above, down to a floor. Every ten seconds it drops to the floor for a moment,
 * on all brokers at the same wall time, so that they see how long clients wait without moves.
 */

export const WINDOW_MS = 100;
export const FLOOR_BYTES_PER_SECOND: number = 2 ** 20;
/** How often a waiting copy should ask again. */
export const GRANT_INTERVAL_MS = 10;
/** Smaller pieces are not worth a sync of the target. */
export const PIECE_BYTES_MIN: number = 64 * 1024;

const START_BYTES_PER_SECOND = 16 * 2 ** 20;
/** The strain shows a change of the pace late, so a larger exponent would overshoot. */
const GAIN = 0.3;
/** The most that the pace changes in one window. */
const RISE_MAX = 1.25;
const FALL_MAX = 0.5;
const PROBE_INTERVAL_MS = 10_000;
const PROBE_MS = 500;
/** A pace that was not used for this long says nothing about today's load. */
const FORGET_MS = 5000;
/** Unused time that a budget saves up. */
const BURST_MS = 50;

/** A token bucket that may go into debt, because batches are only sent whole. */
export class Budget {
  bytesPerSecond: number;
  #bytes = 0;
  #atMs: number | undefined;

  constructor(bytesPerSecond: number) {
    this.bytesPerSecond = bytesPerSecond;
  }

  isOpen(nowMs: number): boolean {
    const perMs = this.bytesPerSecond / 1000;
    const refilled = this.#bytes + perMs * (nowMs - (this.#atMs ?? nowMs));
    this.#bytes = Math.min(refilled, perMs * BURST_MS);
    this.#atMs = nowMs;
    return this.#bytes > 0;
  }

  spend(bytes: number): void {
    this.#bytes -= bytes;
  }
}

/** The right to copy one piece. */
export interface Grant {
  readonly bytes: number;
  /** The lowest rate of the budgets. */
  readonly bytesPerSecond: number;
  /** These pay for what is copied. */
  readonly budgets: readonly Budget[];
}

export class CopyPace {
  readonly #budget = new Budget(START_BYTES_PER_SECOND);
  #bytesPerSecond = START_BYTES_PER_SECOND;
  #adjustedMs = -Infinity;
  /** The pace has held a copy back in this window. If not, a higher one would be untested. */
  #hasHeldBack = false;

  /** Call it before each `grant`. */
  adjust(strain: number, nowMs: number, wallMs: number): void {
    const isProbing = strain > 0 && wallMs % PROBE_INTERVAL_MS < PROBE_MS;
    const elapsedMs = nowMs - this.#adjustedMs;
    if (elapsedMs >= WINDOW_MS) {
      const riseMax = this.#hasHeldBack && !isProbing ? RISE_MAX : 1;
      const factor = Math.max(FALL_MAX, Math.min(strain ** -GAIN, riseMax));
      const next = elapsedMs > FORGET_MS ? START_BYTES_PER_SECOND : this.#bytesPerSecond * factor;
      this.#bytesPerSecond = Math.max(next, FLOOR_BYTES_PER_SECOND);
      this.#adjustedMs = nowMs;
      this.#hasHeldBack = false;
    }
    this.#budget.bytesPerSecond = isProbing ? FLOOR_BYTES_PER_SECOND : this.#bytesPerSecond;
  }

  /** Undefined: not now. `limits`: those of the user. An urgent copy does not give way to clients. */
  grant(limits: readonly Budget[], isUrgent: boolean, nowMs: number): Grant | undefined {
    if (!limits.every((limit) => limit.isOpen(nowMs))) return undefined;
    if (!isUrgent && !this.#budget.isOpen(nowMs)) {
      this.#hasHeldBack = true;
      return undefined;
    }
    const budgets = isUrgent ? limits : [this.#budget, ...limits];
    const bytesPerSecond = Math.min(2 ** 31, ...budgets.map((each) => each.bytesPerSecond));
    // A piece delays clients by its size, so a slow copy has small ones.
    const smallest = Math.min(PIECE_BYTES_MIN, (bytesPerSecond * WINDOW_MS) / 1000);
    const bytes = Math.ceil(Math.max(smallest, (bytesPerSecond * GRANT_INTERVAL_MS) / 1000));
    return { bytes, bytesPerSecond, budgets };
  }
}
