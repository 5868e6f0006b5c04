import { expect, test } from 'vitest';
import { failoverRun } from '#compiled/scenarios/failover';

test('equal seeds give equal runs', async () => {
  const one = await failoverRun(1);
  const two = await failoverRun(1);
  expect(two.fingerprint).toBe(one.fingerprint);
  expect((await failoverRun(2)).fingerprint).not.toBe(one.fingerprint);
  expect(one.failoverMs.length).toBeGreaterThan(0);
});
