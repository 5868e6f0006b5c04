/** Beyond the hour: whether the simulator still catches every known bug, and repeats itself. */
import type { Job } from '../job.ts';
import { simulate } from './rows.ts';

const PARTS = 6;

export const SIMULATOR_ITSELF: readonly Job[] = [
  simulate('determinism', [250, 'spare'], '--compare node', {
    about: ['packages/simulation/src/world/', 'test/simulate/compare'],
  }),
  // The hour runs the mutations of changed source. A changed checker may miss any of them.
  ...Array.from({ length: PARTS }, (_, at) =>
    simulate(`mutations-${at + 1}`, [195, 'spare'], `--mutations --part ${at + 1}/${PARTS}`, {
      about: ['packages/simulation/src/checkers/', 'scripts/bundle-simulator'],
    }),
  ),
];
