/** The `ThreadBudget` on the event loop of Node.js. */
import type { Timers } from '@relevo/base/ports';
import { ThreadBudget } from '@relevo/base/thread-budget';
import { NodeTimers, SystemClock } from './clock.ts';

const RESOLVED = Promise.resolve();

export const createThreadBudget = (timers: Timers = new NodeTimers()): ThreadBudget =>
  new ThreadBudget({ clock: new SystemClock(), timers, afterPromises });

/**
 * A tick that a promise schedules runs when no promise is left. The second tick also waits for the ticks of those
 * promises, which write the answers.
 */
function afterPromises(run: () => void): void {
  void RESOLVED.then(() => process.nextTick(() => process.nextTick(run)));
}
