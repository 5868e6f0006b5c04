import { nextClusterLastAliveState } from '@relevo/controller/cluster/expiry-pause';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { PromMetrics } from '@relevo/runtime/metrics';
import { expect, test } from 'vitest';
import { RetentionClock } from '#compiled/metadata/retention-clock';

const DAY_MS = 24 * 3_600_000;
const START_MS = 1_800_000_000_000;
const LAST_RUN = nextClusterLastAliveState(undefined, { wallMs: START_MS, pauseMs: DAY_MS });

function node(lastRun?: object) {
  const now = { wallMs: START_MS, isSettled: true };
  const recorded: number[] = [];
  const image = { ...EMPTY_IMAGE, lastRun };
  const keeper = new RetentionClock(
    {
      clock: { wallMs: () => now.wallMs, monotonicMs: () => 0, isSettled: () => now.isSettled },
      metrics: new PromMetrics(),
      image: () => image,
      settings: { current: { 'backup.restore.pause.ms': DAY_MS } },
      timers: { soon: (run) => run() },
      controller: () => ({
        isActive: () => true,
        execute: async ({ wallMs }) => recorded.push(wallMs),
      }),
    },
    { pauses: true },
  );
  return { now, keeper, recorded };
}

test('a day is no gap, but a longer time is', () => {
  const { now, keeper } = node(LAST_RUN);
  now.wallMs += DAY_MS;
  expect(keeper.nowMs()).toBe(now.wallMs);
  now.wallMs += 1;
  expect(keeper.nowMs()).toBe(START_MS);
});

test('until the clock is settled, nothing expires that had not at the last run', () => {
  for (const [lastRun, expected] of [
    [undefined, 0],
    [LAST_RUN, START_MS],
  ]) {
    const { now, keeper } = node(lastRun);
    Object.assign(now, { wallMs: START_MS + DAY_MS / 2, isSettled: false });
    expect(keeper.nowMs()).toBe(expected);
  }
});

test('the time of a clock that is not settled is not recorded as the last run', () => {
  const { now, keeper, recorded } = node();
  Object.assign(now, { wallMs: START_MS - 9 * DAY_MS, isSettled: false });
  keeper.imageChanged();
  Object.assign(now, { wallMs: START_MS, isSettled: true });
  keeper.imageChanged();
  expect(recorded).toEqual([START_MS]);
});
