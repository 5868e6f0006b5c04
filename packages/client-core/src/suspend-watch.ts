/**
 * Notices that the machine was suspended. The monotonic clock stands still meanwhile, so a lease that
 * has long ended would seem valid. The wall clock goes on, and so jumps ahead of the monotonic one.
 *
 * A wall clock that is set forward looks the same. So a jump must never end a lease: it is only a reason
 * to ask the broker before more work starts.
 */

/** A smaller jump is within the margins of the leases. */
const JUMP_MS = 100;
/** A clock that keeps jumping, with less than `CALM_MS` in between, is a test's fake. It would stop all work. */
const JUMPS_IN_A_ROW_MAX = 10;
const CALM_MS = 1_000;

export class SuspendWatch {
  /** How far the wall clock was ahead of the monotonic one at the last check. */
  #aheadMs = Infinity;
  #jumpMs = -Infinity;
  #jumpsInARow = 0;
  #resumedMs = -Infinity;

  /** Returns when the last suspend was noticed, in monotonic ms, or -Infinity. Call it before work starts. */
  resumedMs(nowMs: number, wallMs: number): number {
    const aheadMs = wallMs - nowMs;
    if (aheadMs - this.#aheadMs >= JUMP_MS) {
      this.#jumpsInARow = nowMs - this.#jumpMs < CALM_MS ? this.#jumpsInARow + 1 : 1;
      this.#jumpMs = nowMs;
      if (this.#jumpsInARow <= JUMPS_IN_A_ROW_MAX) this.#resumedMs = nowMs;
    }
    this.#aheadMs = aheadMs;
    return this.#resumedMs;
  }
}
