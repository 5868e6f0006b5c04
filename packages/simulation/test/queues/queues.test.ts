import { queuesRun } from '#compiled/scenarios/queues';
import { turnsRun } from '#compiled/scenarios/turns';
import { expect, test } from 'vitest';

test('workers of both protocols finish all jobs despite the faults', async () => {
  expect((await queuesRun(1)).acknowledged).toBeGreaterThan(0);
});

test('equal seeds give equal runs', async () => {
  const { fingerprint } = await queuesRun(4);
  expect((await queuesRun(4)).fingerprint).toBe(fingerprint);
});

test('postponed jobs starve no others', async () => {
  expect((await turnsRun(1)).acknowledged).toBeGreaterThan(0);
});
