import { expect, test } from 'vitest';
import { Linger } from '../src/producer/linger.ts';

/** Opens a batch at each of the times, and returns when each is sent. `fullAtMs`: when the first goes by itself. */
function sentAt(openedMs, { answerMs = 0, isAdaptive = true, fullAtMs = Infinity } = {}) {
  let nowMs = 0;
  const due = new Map();
  const timers = { after: (ms, run) => due.set(nowMs + ms, run) };
  const linger = new Linger({ clock: { monotonicMs: () => nowMs }, timers }, 5, isAdaptive);
  const batches = openedMs.map((createdMs) => ({ createdMs, sentMs: Infinity }));
  batches[0].sentMs = fullAtMs;
  const makeDue = (batch) => {
    batch.sentMs = Math.min(batch.sentMs, nowMs);
    return batch.sentMs === nowMs;
  };
  for (; nowMs < 50; nowMs++) {
    for (const batch of batches) {
      batch.isSettled = batch.sentMs + answerMs <= nowMs;
      if (batch.createdMs === nowMs) linger.begin({ makeDue }, batch);
    }
    due.get(nowMs)?.();
  }
  return batches.map(({ sentMs }) => sentMs);
}

test('all open batches go with the oldest, unless that has gone because it was full', () => {
  expect(sentAt([0, 2, 4, 6])).toEqual([5, 5, 5, 11]);
  expect(sentAt([0, 2, 4, 6], { fullAtMs: 1 })).toEqual([1, 7, 7, 7]);
});

test('only the default waits for slow answers, and at most three times as long', () => {
  expect(sentAt([0, 6], { answerMs: 8 })).toEqual([5, 16]);
  expect(sentAt([0, 6], { answerMs: 100 })).toEqual([5, 21]);
  expect(sentAt([0, 6], { answerMs: 100, isAdaptive: false })).toEqual([5, 11]);
});
