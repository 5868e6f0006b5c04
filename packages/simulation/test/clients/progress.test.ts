import { runScenario } from '@relevo/simulation/scenarios';
import { expect, test } from 'vitest';

test.each([
  ['stale-holder', 2, 'unavailable'],
  ['stale-watches', 2, 'unavailable'],
  ['late-timers', 1, 'disconnected'],
  ['full-buffer', 2, 'unavailable'],
  ['rolling-restart', 2, undefined],
])('with %s (seed %i), each client moves or says why not', async (profile, seed, cause) => {
  const { coverage } = await runScenario('progress', seed, { profile });
  const reasons = Object.keys(coverage).filter((name) => name.startsWith('true reason'));
  if (cause === undefined) expect(reasons).toEqual([]);
  else expect(reasons).toContain(`true reason: ${cause}`);
});
