/** After a gap of more than a day, deletion by age pauses. Each drill says what it expects. */
import { FailureDrillFixture } from '#compiled/drills/failure-drill-fixture';
import { EXPIRY_DRILLS } from '#compiled/drills/expiry-drills';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test.each(Object.entries(EXPIRY_DRILLS))('%s', async (_, script) => {
  const world = new SimulationWorld({ seed: 2 });
  await world.run(() => new FailureDrillFixture(world, script).run());
  expect(world.tally.acknowledged).toBeGreaterThan(0);
});
