/** How a coordinator keeps the outcomes of jobs at its limit, below the feature level, and when offsets change. */
import { expect, test } from 'vitest';
import { ID, ShareRig, plainJobs } from './share-rig.ts';

/** The rig's coordinator has room for this many ranges. */
const RANGES_MAX = 256;
/** The last byte in the key of a stored range. */
const RANGE_KIND = 65;
const DAY_MS = 86_400_000;

const upTo = (length: number): number[] => [...plainJobs(length).keys()];

/** Ends each job as `endOf` says, and lets all errors expire. */
function finish(rig: ShareRig, endOf: (offset: number) => 'accept' | 'reject' | 'cancel'): void {
  for (let [offset] = rig.take('a', 1); offset !== undefined; [offset] = rig.take('a', 1)) {
    const end = endOf(offset);
    if (end === 'cancel') rig.core.cancel(offset);
    rig.acknowledge('a', [offset], { type: end === 'cancel' ? 'reject' : end });
    rig.store();
  }
  rig.nowMs += 1_000;
  rig.sweep();
  rig.restartCoordinator();
}

test('at the limit, the lowest failures become forgotten, and none becomes a success', () => {
  const rig = new ShareRig(plainJobs(600));
  finish(rig, (offset) => (offset % 2 === 0 ? 'reject' : 'accept'));
  const states = rig.states(upTo(600));
  const exactFrom = states.lastIndexOf('forgotten') + 1;
  expect(states).toEqual(
    upTo(600).map((n) => (n < exactFrom ? 'forgotten' : n % 2 === 0 ? 'failed' : 'done')),
  );
  expect(rig.failures().total).toBeLessThanOrEqual(RANGES_MAX);
  expect(rig.failures().total).toBeGreaterThan(0.95 * RANGES_MAX);
});

test('a flood of cancellations displaces no failure', () => {
  const rig = new ShareRig(plainJobs(700));
  finish(rig, (offset) => (offset === 0 ? 'reject' : offset % 2 === 0 ? 'cancel' : 'accept'));
  expect(rig.states([0, 2, 698, 699])).toEqual(['failed', 'forgotten', 'cancelled', 'done']);
});

test('a billion deleted jobs take one record, and are listed for 30 days', () => {
  const rig = new ShareRig([]);
  const ranges = () => [...rig.compacted.values()].filter(({ key }) => key.at(-1) === RANGE_KIND);
  for (const offset of [1_000, 1e9]) {
    rig.core.onLogStartAdvanced(offset);
    rig.store();
  }
  expect(ranges()).toHaveLength(1);
  expect(rig.failures(1e9)).toEqual({ offsets: upTo(1_000).map((n) => 1e9 - 1 - n), total: 1e9 });
  rig.nowMs += 30 * DAY_MS;
  expect([rig.failures(1e9).total, ...rig.states([7])]).toEqual([0, 'deleted']);
});

test('below the feature level, an expired failure leaves a mark, which still counts afterwards', () => {
  const rig = new ShareRig(plainJobs(3));
  rig.keepsOutcomes = false;
  finish(rig, (offset) => (offset === 1 ? 'reject' : 'accept'));
  rig.keepsOutcomes = true;
  expect(rig.states([0, 1, 2])).toEqual(['forgotten', 'forgotten', 'done']);
});

test('a failure whose error was stored below the feature level is kept exactly', () => {
  const rig = new ShareRig(plainJobs(3));
  rig.keepsOutcomes = false;
  rig.acknowledge('a', rig.take('a', 1));
  rig.acknowledge('a', rig.take('a', 1), { type: 'reject' });
  rig.store();
  rig.keepsOutcomes = true;
  finish(rig, () => 'accept');
  expect(rig.states([0, 1, 2])).toEqual(['done', 'failed', 'done']);
});

test('a reset makes no success of a failed job that it skips', () => {
  const rig = new ShareRig(plainJobs(3));
  finish(rig, (offset) => (offset === 1 ? 'reject' : 'accept'));
  rig.call('reset', { ...ID, starts: [{ ...ID, startOffset: 3 }] });
  rig.sweep();
  expect([rig.failures().total, ...rig.states([1, 2])]).toEqual([0, 'forgotten', 'done']);
});

test('after a truncation, the jobs that get the same offsets do not inherit failures', () => {
  const rig = new ShareRig(plainJobs(4));
  finish(rig, () => 'reject');
  rig.failOver(2);
  finish(rig, () => 'accept');
  expect(rig.states(upTo(4))).toEqual(['failed', 'failed', 'done', 'done']);
});

test('a deleted topic leaves no outcome behind', () => {
  const rig = new ShareRig(plainJobs(4));
  finish(rig, (offset) => (offset % 2 === 0 ? 'reject' : 'accept'));
  rig.partitionCount = 0;
  rig.sweep();
  expect(rig.compacted.size).toBe(0);
});
