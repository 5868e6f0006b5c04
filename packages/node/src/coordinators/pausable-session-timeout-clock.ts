/**
 * The clock for group members' session timeouts. It stands still while the coordinator cannot
 * handle heartbeats, because its process is stalled or has lost contact with the controller. So
 * members are never removed for heartbeats that were missed through the coordinator's fault.
 */
import type { Clock } from '@relevo/base/ports';

/**
 * How often the `PausableSessionTimeoutClock` must be updated, with `tick` or `nowMs`, while a coordinator has
 * sessions to time out.
 */
export const SESSION_CLOCK_TICK_MS = 250;
/**
 * The clock for members' session timeouts advances at most this much per update. A longer gap means
 * that this process was paused, which must not count against the members.
 */
const STEP_MAX_MS: number = 2 * SESSION_CLOCK_TICK_MS;

export class PausableSessionTimeoutClock {
  readonly #clock: Clock;
  readonly #isReachable: () => boolean;
  #seenMs: number;
  #pausedMs = 0;

  /** `isReachable` says whether the broker can answer heartbeats now. */
  constructor(clock: Clock, isReachable: () => boolean) {
    this.#clock = clock;
    this.#isReachable = isReachable;
    this.#seenMs = clock.monotonicMs();
  }

  /** Updates and returns the time for session timeouts, which excludes periods when the broker was unavailable. */
  nowMs(): number {
    this.tick();
    return this.#seenMs - this.#pausedMs;
  }

  /** Advances the clock by the time since the last update, unless the broker cannot answer heartbeats. */
  tick(): void {
    const nowMs = this.#clock.monotonicMs();
    const passedMs = nowMs - this.#seenMs;
    this.#pausedMs += this.#isReachable() ? Math.max(0, passedMs - STEP_MAX_MS) : passedMs;
    this.#seenMs = nowMs;
  }
}
