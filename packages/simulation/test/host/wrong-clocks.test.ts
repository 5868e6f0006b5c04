import { runScenario } from '@relevo/simulation/scenarios';
import { CLOCK_DRILLS } from '#compiled/drills/clock-drills';
import { expect, test } from 'vitest';

test.each([
  ['minority', 1],
  ['minority', 2],
  ['minority', 3],
  ['no-majority', 1],
  ['all-wrong', 1],
  ['all-wrong', 2],
  ['long-stop', 1],
  ['long-stop', 2],
])('nothing goes early or late with the clocks of "%s" (seed %i)', async (profile, seed) => {
  const { coverage } = await runScenario('wrong-clocks', seed, { profile });
  for (const kind of ['record', 'tombstone', 'restore point', 'deleted topic', 'idle group'])
    expect(coverage[`gone in time: ${kind}`], kind).toBeGreaterThan(0);
});

test.each(Object.keys(CLOCK_DRILLS))('the drill %s gives only right dates', async (profile) => {
  expect((await runScenario('drills', 1, { profile })).acknowledged).toBeGreaterThan(0);
});
