/** Back-offs that began while the clock was wrong. */
import { expect, test } from 'vitest';
import { ShareRig, plainJobs } from './share-rig.ts';

const DAY_MS = 86_400_000;

/** Lets time pass, and ticks as the broker would: only when the share partition asks for it. */
function pass(rig: ShareRig, ms: number): void {
  const tickIfDue = (): void => {
    if (rig.core.nextDeadlineMs(rig.now) <= rig.nowMs) rig.core.tick(rig.now);
  };
  tickIfDue();
  rig.nowMs += ms;
  tickIfDue();
}

test.each([
  ['release', false],
  ['release', true],
  ['postpone', false],
  ['postpone', true],
])(
  'a %s that is dated in the future counts from when that is noticed (failover: %s)',
  (type, failsOver) => {
    const rig = new ShareRig([{}, { dueMs: 2 * DAY_MS }]);
    rig.aheadMs = DAY_MS;
    rig.acknowledge('a', rig.take('a'), { type, delayMs: 5_000 });
    rig.store();
    rig.aheadMs = 0;
    if (failsOver) rig.failOver();
    pass(rig, 4_999);
    expect(rig.take('a')).toEqual([]);
    pass(rig, 1);
    expect(rig.core.jobs.window.counts.available).toBe(1);
    expect(rig.take('a')).toEqual([0]);
    expect(rig.core.jobs.statusOf(1, 2).deliverAtMs).toBe(2 * DAY_MS);
  },
);

test('a clock that is behind for a moment does not shorten a postponement', () => {
  const rig = new ShareRig(plainJobs(1));
  rig.aheadMs = 400 * DAY_MS;
  rig.acknowledge('a', rig.take('a'), { type: 'postpone', delayMs: 20 * DAY_MS });
  rig.aheadMs = 0;
  pass(rig, 8_000);
  rig.aheadMs = 400 * DAY_MS;
  pass(rig, 20 * DAY_MS - 8_001);
  expect(rig.take('a')).toEqual([]);
  pass(rig, 1);
  expect(rig.take('a')).toEqual([0]);
});

test.each([true, false])(
  'jobs that wait for such a retry follow it in order (they waited first: %s)',
  (isFirst) => {
    const rig = new ShareRig(plainJobs(300).fill({ key: 1, dueMs: 1 }), { isOrderedByKey: true });
    rig.aheadMs = DAY_MS;
    rig.acknowledge('a', rig.take('a'), { type: 'release', delayMs: 5_000 });
    const block = (): void => {
      for (let round = 0; round < 5; round++) expect(rig.take('a')).toEqual([]);
    };
    if (isFirst) block();
    rig.aheadMs = 0;
    pass(rig, 1_000);
    block();
    pass(rig, 4_000);
    for (let offset = 0; offset < 300; offset++) {
      expect(rig.take('a')).toEqual([offset]);
      rig.acknowledge('a', [offset]);
    }
  },
);
