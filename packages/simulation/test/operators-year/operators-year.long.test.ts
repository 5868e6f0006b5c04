import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { runYear } from './run.ts';

test.each(historySeeds(30, 100))("an operator's year, seed %i", async (seed) => {
  expect((await runYear(seed))['points intact']).toBeGreaterThan(0);
});
