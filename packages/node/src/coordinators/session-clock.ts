/**
 * The time that coordinators measure sessions with. It stands still while members could not reach
 * the coordinator: this process was frozen or busy, or this broker had no lease. So a coordinator
 * never removes a member for a silence that it caused itself.
 */
import type { Clock } from '@relevo/base/ports';

/**
 * How often the `SessionClock` must be updated, with `look` or `nowMs`, while a coordinator has
 * sessions to time out.
 */
export const LOOK_EVERY_MS = 250;
/**
 * The most that the session clock advances between two readings; any more counts as a pause of the
 * process. It allows for a busy event loop being a little late.
 */
const STEP_MAX_MS: number = 2 * LOOK_EVERY_MS;

export class SessionClock {
  readonly #clock: Clock;
  #seenMs: number;
  #standstillMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#seenMs = clock.monotonicMs();
  }

  /** Updates the clock as `look` does, and reads it. */
  nowMs(isReachable = true): number {
    this.look(isReachable);
    return this.#seenMs - this.#standstillMs;
  }

  /**
   * Updates the session clock. It advances only if `isReachable`, which says that the broker could
   * have answered calls since the last update.
   */
  look(isReachable: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    const passedMs = nowMs - this.#seenMs;
    this.#standstillMs += isReachable ? Math.max(0, passedMs - STEP_MAX_MS) : passedMs;
    this.#seenMs = nowMs;
  }
}
