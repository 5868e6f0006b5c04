/** Promises for waits on the Timers port. */
import type { Timers } from './ports.ts';

/** Waits for `ms`, or only for the next turn of the event loop if that is less than 1 ms. */
export const pause = (timers: Timers, ms: number): Promise<void> =>
  new Promise((resume) => void (ms < 1 ? timers.soon(resume) : timers.after(ms, resume)));
