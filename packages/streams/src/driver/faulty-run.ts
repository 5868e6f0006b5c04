/**
 * With the option `seed`, the test driver also runs the topology with injected crashes and
 * rebalances. After each call, the outputs and stores must equal those of the normal run.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { TopologyPlan } from '../topology/plan.ts';
import { TopologyRunComparison } from './comparison.ts';
import type { FaultPicker } from './faults.ts';
import { TopologySimulation } from './simulation.ts';

export class FaultInjectedTopologyRun {
  readonly simulation: TopologySimulation;
  readonly #comparison: TopologyRunComparison;
  readonly #seed: number;

  constructor(clean: TopologySimulation, newPlan: () => TopologyPlan, faults: FaultPicker) {
    this.simulation = new TopologySimulation(newPlan, clean.wallMs(), faults);
    this.#comparison = new TopologyRunComparison(clean, this.simulation, { hasSameClock: true });
    this.#seed = faults.seed;
  }

  /** Advances the run with faults and compares it. Call it after the clean run has advanced equally. */
  async run(elapsedMs: number): Promise<void> {
    try {
      await this.simulation.run(elapsedMs);
      this.#comparison.check();
    } catch (cause) {
      throw new Error(
        `with the faults of seed ${this.#seed}, ${errorMessageOf(cause)}; ` +
          'look for state in variables, for changes to the values that a step gets, and for uses of the real clock or of random numbers',
        { cause },
      );
    }
  }
}
