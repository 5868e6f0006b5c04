/** Promises for waits on the Timers port. */
import type { Timers } from './ports.ts';

/** Resolves after `delayMs` (≥ 0). It always sets a timer, also for 0, and cannot be cancelled. */
export const sleep = (timers: Timers, delayMs: number): Promise<void> =>
  new Promise((resume) => void timers.after(delayMs, resume));

/** Resolves on the next turn of the event loop, without the delay of a timer. */
export const nextTurn = (timers: Timers): Promise<void> =>
  new Promise((resume) => timers.soon(resume));

/** Waits for a computed delay, which may be negative. Below 1 ms, it waits only for the next turn of the event loop. */
export const sleepOrYield = (timers: Timers, delayMs: number): Promise<void> =>
  delayMs < 1 ? nextTurn(timers) : sleep(timers, delayMs);
