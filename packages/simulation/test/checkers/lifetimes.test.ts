import { expect, test } from 'vitest';
import { ExpiryTimingInvariantChecker } from '#compiled/checkers/expiry-timing-invariant-checker';

const DUE_MS = 100_000;
const PAUSE = { sinceMs: 50_000, untilMs: 500_000 };

test.each([
  ['goes on time', 'record', 'gone', DUE_MS, undefined, ''],
  ['goes early', 'record', 'gone', DUE_MS - 2_000, undefined, 'early record'],
  ['goes early from one replica', 'record', 'going', DUE_MS - 2_000, undefined, 'early record'],
  ['stays for a moment', 'record', 'kept', DUE_MS + 2_000, undefined, ''],
  ['stays on one replica', 'record', 'going', DUE_MS + 20_000, undefined, 'late record'],
  ['goes during a pause', 'record', 'gone', 400_000, PAUSE, 'early record'],
  ['stays during a pause', 'record', 'kept', 400_000, PAUSE, ''],
  ['stays after a pause', 'record', 'kept', 520_000, PAUSE, 'late record'],
  [
    'waits for a second pause',
    'record',
    'kept',
    400_000,
    { ...PAUSE, catchUpMs: DUE_MS },
    'late record',
  ],
  ['waits for a pause', 'delayed job', 'kept', 400_000, PAUSE, 'late delayed job'],
])('a thing that %s', (_, kind, presence, nowMs, pause, found) => {
  const lifetimes = new ExpiryTimingInvariantChecker({
    nowMs: () => nowMs,
    count: () => undefined,
  });
  lifetimes.pause = pause;
  lifetimes.add({
    kind,
    name: 'it',
    earliestMs: DUE_MS,
    latestMs: DUE_MS,
    presence: () => presence,
  });
  expect(lifetimes.check().join().split(':')[0]).toBe(found);
});
