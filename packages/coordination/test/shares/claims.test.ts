/** What a new leader decides on claims and cancellations, for each stored state. */
import { SharePartition } from '@relevo/coordination/shares/share-partition';
import { expect, test } from 'vitest';

const NOW = { monotonicMs: 0, wallMs: 0 };
const RULES = {
  lockDurationMs: 30_000,
  deliveryCountLimit: 5,
  locksMax: 100,
  backoffMs: 0,
  backoffMaxMs: 0,
  isOrderedByKey: false,
  hasDeadLetters: false,
};

/** Offset 4 is finished. The worker "a" was put on the list in leader epoch 3. */
function newLeader(): SharePartition {
  const stored = [
    ['available', 0],
    ['available', 1],
    ['acquired', 2],
    ['acquired', 1],
  ] as const;
  const ranges = stored.map(([state, deliveryCount], at) => ({
    state,
    deliveryCount,
    firstOffset: at,
    lastOffset: at,
  }));
  const window = { startOffset: 0, endOffset: 5, ranges };
  const claimants = [{ memberId: 'a', sinceEpoch: 3 }];
  const core = new SharePartition(RULES, () => undefined, { float: () => 0.5 });
  core.restore(
    { window, claimants, cancelled: [3], stateEpoch: 1, pageCount: 0 },
    { logEndOffset: 20_000, graceMs: 3000 },
    NOW,
  );
  return core;
}

test.for([
  ['a/2', 0, 1, 3, 'granted'],
  ['a/2', 2, 2, 4, 'granted'],
  ['a/2', 0, 1, 2, 'too late'],
  ['b/2', 0, 1, 3, 'too late'],
  ['a/2', 1, 1, 3, 'released'],
  ['a/2', 1, 2, 3, 'released'],
  ['a/2', 2, 1, 3, 'delivered again'],
  ['a/2', 3, 1, 3, 'cancelled'],
  ['a/2', 4, 1, 3, 'finished'],
] as const)(
  '%s claims offset %i, attempt %i, from epoch %i: %s',
  ([holder, offset, attempt, leaderEpoch, answer]) => {
    const [core, claim] = [newLeader(), { offset, attempt, leaderEpoch }];
    expect(core.claim(holder, [claim], NOW).get(claim) ?? 'granted').toContain(answer);
    expect(core.claim(holder, [claim], NOW).has(claim)).toBe(answer !== 'granted');
  },
);

test('after the wait, no job is sent before the late worker is off the stored list', () => {
  const core = newLeader();
  const demand = { member: 'kafka', maxRecords: 1, isStrict: true, highWatermark: 5 };
  expect(core.acquire(demand, { ...NOW, monotonicMs: 2999 })).toBeUndefined();
  expect(core.acquire(demand, { ...NOW, monotonicMs: 3000 }).needsWrite).toBe(true);
  expect(core.jobs.takeChange().claimants).toEqual([]);
});

test('a partition remembers 10,000 cancelled jobs, and can then still cancel those that it has read', () => {
  const core = newLeader();
  for (let offset = 5; offset < 10_004; offset++) core.cancel(offset);
  expect(() => core.cancel(19_999)).toThrow('already has 10000 cancelled jobs');
  expect(core.cancel(0)).toBe(true);
});
