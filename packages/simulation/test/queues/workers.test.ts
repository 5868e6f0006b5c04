import { WORKER_DRILLS } from '#compiled/drills/worker-drills';
import { FailureDrillFixture } from '#compiled/drills/failure-drill-fixture';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test.each(Object.entries(WORKER_DRILLS))('the drill %s passes', async (_, script) => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(() => new FailureDrillFixture(world, script).run());
  expect(world.tally.acknowledged).toBe(2);
});
