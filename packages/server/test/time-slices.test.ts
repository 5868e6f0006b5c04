import { expect, onTestFinished, test, vi } from 'vitest';
import { TimeSlices } from '#compiled/services/schemas/time-slices';

/** Simulated time stands still while code runs, so these ports have a clock that `work` moves on. */
function slowMachine() {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  const timers = {
    after: (ms: number, run: () => void) => setTimeout(run, ms),
    soon: (run: () => void) => setTimeout(run, 1),
  };
  const slices = new TimeSlices({ clock: { monotonicMs: () => Date.now() }, timers });
  const work = (ms: number) => slices.step(() => void vi.setSystemTime(Date.now() + ms));
  return { timers, work };
}

test.each([
  ['at once', 40, 1],
  ['one after the other', 1, 40],
])('a call of 20 turns waits for only one of 40 long steps %s', async (_, clients, steps) => {
  const { timers, work } = slowMachine();
  const working = Array.from({ length: clients }, async () => {
    for (let step = 0; step < steps; step++) await work(400);
  });
  const call = async () => {
    for (let turn = 0; turn < 20; turn++) await new Promise(timers.soon);
    return Date.now();
  };
  const [answeredMs] = await Promise.all([call(), ...working, vi.runAllTimersAsync()]);
  expect(answeredMs).toBeLessThan(2 * 400);
});

test('ordinary steps get no pauses', async () => {
  const { work } = slowMachine();
  await Promise.all([...Array.from({ length: 100 }, () => work(20)), vi.runAllTimersAsync()]);
  expect(Date.now()).toBe(100 * (20 + 1));
});
