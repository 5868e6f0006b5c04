import { runScenario } from '@relevo/simulation/scenarios';
import { expect, test } from 'vitest';

test.each([
  ['stale-holder', 'unavailable'],
  ['stale-watches', 'unavailable'],
  ['late-timers', 'disconnected'],
  ['full-buffer', 'unavailable'],
  ['rolling-restart', undefined],
])('with %s, each client moves or says why not', async (profile, cause) => {
  const { coverage } = await runScenario('progress', 2, { profile });
  const reasons = Object.keys(coverage).filter((name) => name.startsWith('true reason'));
  if (cause === undefined) expect(reasons).toEqual([]);
  else expect(reasons).toContain(`true reason: ${cause}`);
});
