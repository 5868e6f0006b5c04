/** The `Clock` and `Timers` interfaces. They are kept out of `ports.ts` to avoid an import cycle. */

export interface Clock {
  /** Milliseconds that never go back; may be fractional; the origin is arbitrary. */
  monotonicMs(): number;
  /** Milliseconds since 1970 UTC, an integer. May jump, so use it for timestamps only. */
  wallMs(): number;
}

export interface TimerHandle {
  /** Does nothing if the timer has fired. */
  cancel(): void;
}

export interface Timers {
  /** Calls `run` once after `delayMs` (≥ 0), never synchronously. */
  after(delayMs: number, run: () => void): TimerHandle;
  /**
   * Calls `run` after the current work, before any later timer or message: one turn of the event
   * loop.
   */
  soon(run: () => void): void;
}
