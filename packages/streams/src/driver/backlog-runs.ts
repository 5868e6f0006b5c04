/** Repeats the calls of a test for an application that is stopped while the records are written. */
import { messageOf } from '@relevo/base/errors';
import type { PreparedRecord } from '@relevo/client/internal';
import type { Plan } from '../topology/plan.ts';
import { Comparison } from './comparison.ts';
import { Faults } from './faults.ts';
import { Simulation } from './simulation.ts';

/** One call of `send` or `advance`. */
export interface Call {
  readonly records: readonly PreparedRecord[];
  /** The clock after the call. */
  readonly wallMs: number;
}

/** The run with restarts has about this many outages. */
const OUTAGES = 4;

/** Rejects if a run ends with other outputs or stores than the live one. */
export async function compareWithBacklog(
  live: Simulation,
  newPlan: () => Plan,
  calls: readonly Call[],
  seed: number,
): Promise<void> {
  const lastSend = calls.findLastIndex(({ records }) => records.length > 0);
  for (const hasRestarts of [false, true]) {
    const choices = new Faults(seed);
    const simulation = new Simulation(newPlan, 0, hasRestarts ? choices : undefined);
    try {
      for (const [index, { records, wallMs }] of calls.entries()) {
        for (const record of records) simulation.topic(record.topic).append(record);
        if (index > lastSend) await simulation.run(wallMs - simulation.wallMs());
        else if (index === lastSend || (hasRestarts && choices.below(lastSend) < OUTAGES))
          await simulation.restart(wallMs, choices);
      }
      new Comparison(live, simulation, { hasSameClock: false }).check();
    } catch (cause) {
      throw new Error(
        `${hasRestarts ? 'with restarts' : 'as a backlog'} (seed ${seed}), ${messageOf(cause)}; ` +
          latenessAdvice(live, simulation) +
          'look for records that were sent out of the order of their timestamps, for windows that closed through idle, ' +
          'and for state in variables',
        { cause },
      );
    }
  }
}

/** Advice on `lateness`. It is given even for equal late counts, as a record may miss only some hopping windows. */
function latenessAdvice(live: Simulation, other: Simulation): string {
  const { settings, steps } = live.plan.graph;
  const isRepeatable = settings.lateness === 'plain' && settings.idleMs === Infinity;
  if (isRepeatable || !steps.some(({ hasTimers }) => hasTimers)) return '';
  return (
    `late records: ${other.counters.recordsLate} in this run and ${live.counters.recordsLate} live; ` +
    "with the options { lateness: 'plain', idle: false }, the log alone decides what is late; otherwise "
  );
}
