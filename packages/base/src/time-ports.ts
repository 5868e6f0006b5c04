/** The `Clock` and `Timers` ports. They are kept out of `ports.ts` to avoid an import cycle. */

export interface Clock {
  /** Milliseconds that never go back; may be fractional; the origin is arbitrary. */
  monotonicMs(): number;
  /**
   * Milliseconds since 1970 UTC, an integer. May jump, so use it for timestamps only. In a node, it
   * is the cluster's time, which differs from the machine's if a majority of nodes contradicts that.
   */
  wallMs(): number;
  /** The machine's own clock, if this one may differ from it. Read it with `unadjustedMachineClock`. */
  readonly host?: Clock;
  /** Only a node's clock has these methods. See the functions `isWallClockSettled` and `waitForSettledWallClockMs`. */
  isSettled?(): boolean;
  untilSettled?(): Promise<void>;
}

/** Returns the machine's own clock, for what must not depend on other nodes: leases, tokens and signatures. */
export const unadjustedMachineClock = (clock: Clock): Clock => clock.host ?? clock;

/**
 * Whether `wallMs` may be used to stamp or delete something. It is false after a node's start or a
 * jump of its machine's clock, until the node has asked the others for the time.
 */
export const isWallClockSettled = (clock: Clock): boolean => clock.isSettled?.() ?? true;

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

/** Returns `wallMs` as soon as it may be used to stamp something. */
export async function waitForSettledWallClockMs(clock: Clock): Promise<number> {
  await clock.untilSettled?.();
  return clock.wallMs();
}
