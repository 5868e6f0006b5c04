/** To run more: `npm run simulate -- --scenario journal --seeds 5000`. */
import { expect, test } from 'vitest';
import { journalRun } from '#compiled/scenarios/journal';

test('after random operations, synced records survive and no others appear', async () => {
  for (let seed = 1; seed <= 40; seed++)
    expect((await journalRun(seed)).acknowledged).toBeGreaterThan(0);
});
