/** Creates the `EventLoopTimeBudget`, which shares the event loop's time among clients, for Node.js. */
import type { Timers } from '@relevo/base/ports';
import { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { NodeTimers, SystemClock } from './clock.ts';

const RESOLVED = Promise.resolve();

export const createEventLoopTimeBudget = (timers: Timers = new NodeTimers()): EventLoopTimeBudget =>
  new EventLoopTimeBudget({ clock: new SystemClock(), timers, afterPromises });

/** Calls `run` once all pending promise callbacks have run, and also any `process.nextTick` callbacks they add. */
function afterPromises(run: () => void): void {
  void RESOLVED.then(() => process.nextTick(() => process.nextTick(run)));
}
