/** To run more: `npm run simulate -- --scenario journal --seeds 5000`. */
import { expect, test } from 'vitest';
import { writeAheadJournalScenario } from '#compiled/scenarios/journal';
import { HAS_FIXED_SEEDS, historySeeds } from '../../../../test/lib/history-seeds.ts';

test('after random operations, synced records survive and no others appear', async () => {
  for (const seed of historySeeds(40)) {
    const { acknowledged } = await writeAheadJournalScenario(seed);
    if (HAS_FIXED_SEEDS) expect(acknowledged).toBeGreaterThan(0);
  }
});
