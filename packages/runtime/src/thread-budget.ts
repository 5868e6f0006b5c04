/** Creates the `ThreadBudget`, which shares the event loop's time among clients, for Node.js. */
import type { Timers } from '@relevo/base/ports';
import { ThreadBudget } from '@relevo/base/thread-budget';
import { NodeTimers, SystemClock } from './clock.ts';

const RESOLVED = Promise.resolve();

export const createThreadBudget = (timers: Timers = new NodeTimers()): ThreadBudget =>
  new ThreadBudget({ clock: new SystemClock(), timers, afterPromises });

/** Calls `run` after all pending promise callbacks, and after the `process.nextTick` callbacks that they queue. */
function afterPromises(run: () => void): void {
  void RESOLVED.then(() => process.nextTick(() => process.nextTick(run)));
}
