import { EMPTY_IMAGE } from '@relevo/controller/image';
import { PromMetrics } from '@relevo/runtime/metrics';
import { expect, test } from 'vitest';
import { RetentionClock } from '#compiled/metadata/retention-clock';

const DAY_MS = 24 * 3_600_000;
const START_MS = 1_800_000_000_000;

function node() {
  const now = { wallMs: START_MS, isSettled: true };
  const keeper = new RetentionClock(
    {
      clock: { wallMs: () => now.wallMs, monotonicMs: () => 0, isSettled: () => now.isSettled },
      metrics: new PromMetrics(),
      image: () => EMPTY_IMAGE,
      settings: { current: { 'backup.restore.pause.ms': DAY_MS } },
      controller: () => undefined,
    },
    { pauses: true },
  );
  return { now, keeper };
}

test('a day is no gap, but a longer time is', () => {
  const { now, keeper } = node();
  keeper.imageChanged();
  now.wallMs += DAY_MS;
  expect(keeper.nowMs()).toBe(now.wallMs);
  now.wallMs += 1;
  expect(keeper.nowMs()).toBe(START_MS);
});

test('until the clock is settled, nothing expires, and its time is not taken for the last run', () => {
  const { now, keeper } = node();
  Object.assign(now, { wallMs: START_MS - 9 * DAY_MS, isSettled: false });
  keeper.imageChanged();
  expect(keeper.nowMs()).toBe(0);
  Object.assign(now, { wallMs: START_MS, isSettled: true });
  keeper.imageChanged();
  expect([keeper.nowMs(), keeper.pause()]).toEqual([START_MS, undefined]);
  Object.assign(now, { wallMs: START_MS + DAY_MS / 2, isSettled: false });
  expect(keeper.nowMs()).toBe(START_MS);
});
