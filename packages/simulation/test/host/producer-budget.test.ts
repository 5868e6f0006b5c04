/** To run more: `npm run simulate -- --scenario producer-budget --seeds 1000`. */
import { runScenario } from '@relevo/simulation/scenarios';
import { expect, test } from 'vitest';

test.each([1, 2, 3])(
  'logs keep their budget for producers, and double nothing: seed %i',
  async (seed) => {
    const { failed: refusals } = await runScenario('producer-budget', seed);
    expect(refusals).toBeGreaterThan(0);
  },
);
