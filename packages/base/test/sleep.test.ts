import type { Timers } from '@relevo/base/ports';
import { nextTurn, sleep, sleepOrYield } from '@relevo/base/sleep';
import { expect, test } from 'vitest';

test.each<[string, (timers: Timers) => Promise<void>, number | 'soon']>([
  ['sleep waits for its delay', (timers) => sleep(timers, 25), 25],
  ['sleep sets a timer also for 0 ms', (timers) => sleep(timers, 0), 0],
  ['nextTurn sets no timer', nextTurn, 'soon'],
  ['sleepOrYield sleeps from 1 ms on', (timers) => sleepOrYield(timers, 1), 1],
  ['sleepOrYield yields below 1 ms', (timers) => sleepOrYield(timers, 0.9), 'soon'],
  ['sleepOrYield yields for a negative delay', (timers) => sleepOrYield(timers, -5), 'soon'],
])('%s', async (_, wait, expected) => {
  const scheduled: { when: number | 'soon'; run: () => void }[] = [];
  const done = wait({
    after: (when, run) => {
      scheduled.push({ when, run });
      return { cancel: () => undefined };
    },
    soon: (run) => void scheduled.push({ when: 'soon', run }),
  });
  const state = () => Promise.race([done, Promise.resolve('pending')]);
  expect(scheduled.map(({ when }) => when)).toEqual([expected]);
  expect(await state()).toBe('pending');
  scheduled[0]?.run();
  expect(await state()).toBeUndefined();
});
