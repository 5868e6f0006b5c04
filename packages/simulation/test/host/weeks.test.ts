import { runScenario } from '@relevo/simulation/scenarios';
import { expect, test } from 'vitest';

test.each([1, 2])('weeks pass, and no work is dropped in silence (seed %i)', async (seed) => {
  const { coverage } = await runScenario('weeks', seed);
  for (const reached of ['a record has expired', 'a job is waiting', 'a queue is running'])
    expect(coverage[`weeks: ${reached}`], reached).toBeGreaterThan(0);
});
