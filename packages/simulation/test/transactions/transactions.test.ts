import { transactionsScenario } from '#compiled/scenarios/transactions';
import { expect, test } from 'vitest';

test('transactions of both protocols survive the faults', async () => {
  expect((await transactionsScenario(1)).acknowledged).toBeGreaterThan(0);
});

test('equal seeds give equal runs', async () => {
  const { fingerprint } = await transactionsScenario(4);
  expect((await transactionsScenario(4)).fingerprint).toBe(fingerprint);
});
