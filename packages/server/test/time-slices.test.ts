import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TimeSlices } from '#compiled/services/schemas/time-slices';

const TIMERS_MAX = 1_000;

/**
 * Simulated time stands still while code runs, so these ports have a clock that `work` moves on.
 * Vitest's fake timers would also catch those of other test files, which share this process.
 */
function slowMachine() {
  let nowMs = 0;
  const pending: { dueMs: number; run: () => void }[] = [];
  const after = (ms: number, run: () => void) => void pending.push({ dueMs: nowMs + ms, run });
  const timers = { after, soon: (run: () => void) => after(1, run) };
  const clock = { monotonicMs: () => nowMs };
  const slices = new TimeSlices({ clock, timers });
  const work = (ms: number) => slices.step(() => void (nowMs += ms));
  const runTimers = async () => {
    for (let count = 0; count < TIMERS_MAX; count++) {
      const next = pending.sort((a, b) => a.dueMs - b.dueMs).shift();
      if (next === undefined) return;
      nowMs = Math.max(nowMs, next.dueMs);
      next.run();
      await setImmediate();
    }
    throw new Error('the timers do not end');
  };
  return { clock, timers, work, runTimers };
}

test.each([
  ['at once', 40, 1],
  ['one after the other', 1, 40],
])('a call of 20 turns waits for only one of 40 long steps %s', async (_, clients, steps) => {
  const { clock, timers, work, runTimers } = slowMachine();
  const working = Array.from({ length: clients }, async () => {
    for (let step = 0; step < steps; step++) await work(400);
  });
  const call = async () => {
    for (let turn = 0; turn < 20; turn++) await new Promise(timers.soon);
    return clock.monotonicMs();
  };
  const [answeredMs] = await Promise.all([call(), ...working, runTimers()]);
  expect(answeredMs).toBeLessThan(2 * 400);
});

test('ordinary steps get no pauses', async () => {
  const { clock, work, runTimers } = slowMachine();
  await Promise.all([...Array.from({ length: 100 }, () => work(20)), runTimers()]);
  expect(clock.monotonicMs()).toBe(100 * (20 + 1));
});
