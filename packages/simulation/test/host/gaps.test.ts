/** After a gap of more than a day, deletion by age pauses. Each drill says what it expects. */
import { Drill } from '#compiled/drills/drill';
import { EXPIRY_DRILLS } from '#compiled/drills/expiry-drills';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test.each(Object.entries(EXPIRY_DRILLS))('%s', async (_, script) => {
  const world = new World({ seed: 2 });
  await world.run(() => new Drill(world, script).run());
  expect(world.tally.acknowledged).toBeGreaterThan(0);
});
