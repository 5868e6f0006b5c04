import { ClassicRebalanceTimers } from '#compiled/groups/classic-timers';
import { expect, test } from 'vitest';

test('after a pause of the process, a group waits its full time once more', () => {
  const timers = new ClassicRebalanceTimers();
  const wait = { for: 'joins', delayMs: 3000, remainingMs: 0 } as const;
  timers.start('readers', wait, 0);
  expect(timers.take(5000)).toBeUndefined();
  expect(timers.take(7999)).toBeUndefined();
  expect(timers.take(8000)).toEqual({ groupId: 'readers', wait });
});
