/** Replays a test's input as a backlog, as if the application had been down, and compares the results. */
import { errorMessageOf } from '@relevo/base/errors';
import type { PreparedRecord } from '@relevo/client/internal';
import type { TopologyPlan } from '../topology/plan.ts';
import { TopologyRunComparison } from './comparison.ts';
import { FaultPicker } from './faults.ts';
import { TopologySimulation } from './simulation.ts';

/** One call of `send` or `advance`. */
export interface TestDriverCall {
  readonly records: readonly PreparedRecord[];
  /** The test driver's virtual time after this call of `send` or `advance`. */
  readonly wallMs: number;
}

/** About how many times the application is restarted while a test's input is replayed. */
const OUTAGES = 4;

/** Replays the test's calls as one backlog, then with restarts. Rejects if outputs or stores differ from `live`. */
export async function compareWithBacklogReplay(
  live: TopologySimulation,
  newPlan: () => TopologyPlan,
  calls: readonly TestDriverCall[],
  seed: number,
): Promise<void> {
  const lastSend = calls.findLastIndex(({ records }) => records.length > 0);
  for (const hasRestarts of [false, true]) {
    const choices = new FaultPicker(seed);
    const simulation = new TopologySimulation(newPlan, 0, hasRestarts ? choices : undefined);
    try {
      for (const [index, { records, wallMs }] of calls.entries()) {
        for (const record of records) simulation.topic(record.topic).append(record);
        if (index > lastSend) await simulation.run(wallMs - simulation.wallMs());
        else if (index === lastSend || (hasRestarts && choices.randomBelow(lastSend) < OUTAGES))
          await simulation.restart(wallMs, choices);
      }
      new TopologyRunComparison(live, simulation, { hasSameClock: false }).check();
    } catch (cause) {
      throw new Error(
        `${hasRestarts ? 'with restarts' : 'as a backlog'} (seed ${seed}), ${errorMessageOf(cause)}; ` +
          latenessAdvice(live, simulation) +
          'look for records that were sent out of the order of their timestamps, for windows that closed through idle, ' +
          'and for state in variables',
        { cause },
      );
    }
  }
}

/** Returns a hint for the error message if the options `lateness` and `idle` could have made the runs differ. */
function latenessAdvice(live: TopologySimulation, other: TopologySimulation): string {
  const { settings, steps } = live.plan.graph;
  const isRepeatable = settings.lateness === 'plain' && settings.idleMs === Infinity;
  if (isRepeatable || !steps.some(({ hasTimers }) => hasTimers)) return '';
  return (
    `late records: ${other.counters.recordsLate} in this run and ${live.counters.recordsLate} live; ` +
    "with the options { lateness: 'plain', idle: false }, the log alone decides what is late; otherwise "
  );
}
