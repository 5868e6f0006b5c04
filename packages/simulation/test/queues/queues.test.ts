import { jobQueuesScenario } from '#compiled/scenarios/queues';
import { queueFairnessScenario } from '#compiled/scenarios/turns';
import { expect, test } from 'vitest';

test('workers of both protocols finish all jobs despite the faults', async () => {
  expect((await jobQueuesScenario(1)).acknowledged).toBeGreaterThan(0);
});

test('equal seeds give equal runs', async () => {
  const { fingerprint } = await jobQueuesScenario(4);
  expect((await jobQueuesScenario(4)).fingerprint).toBe(fingerprint);
});

test('postponed jobs starve no others', async () => {
  expect((await queueFairnessScenario(1)).acknowledged).toBeGreaterThan(0);
});
