import { WORKER_DRILLS } from '#compiled/drills/worker-drills';
import { Drill } from '#compiled/drills/drill';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test.each(Object.entries(WORKER_DRILLS))('the drill %s passes', async (_, script) => {
  const world = new World({ seed: 1 });
  await world.run(() => new Drill(world, script).run());
  expect(world.tally.acknowledged).toBe(2);
});
