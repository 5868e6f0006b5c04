import { runScenario } from '#compiled/scenarios';
import { expect, test } from 'vitest';

test.each([1, 2])(
  'all voters are replaced under faults, seed %i',
  { timeout: 60_000 },
  async (seed) => {
    expect((await runScenario('new-voters', seed)).acknowledged).toBe(21);
  },
);
