import { ZERO_UUID } from '@relevo/base/ids';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { expect, test } from 'vitest';
import { JobResultAndProgressStore } from '#compiled/shares/job-result-and-progress-store';

test("at the broker's budget, new results displace the oldest", () => {
  const budgets = new StateMemoryBudgets(4_000_000);
  const deps = { stateBudgets: budgets, queueStores: () => [], keepsOutcomes: () => true };
  const [notes, report] = [new JobResultAndProgressStore(Infinity, deps), budgets.reporter()];
  for (let offset = 0; offset < 1_500; offset++) {
    const event = { type: 'accepted', offset, deliveryCount: 1, data: new Uint8Array(1) } as const;
    for (const record of notes.decide(ZERO_UUID, { events: [event] }, 0, 1_000))
      notes.replay(record);
    report({ job_results: notes.heapBytes });
  }
  const states = [0, 600, 1_499].map((offset) => notes.historyOf(ZERO_UUID, offset, 0).state);
  expect(states).toEqual(['done', 'accepted', 'accepted']);
});
