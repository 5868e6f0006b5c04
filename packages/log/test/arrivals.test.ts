/** The dates of records that arrive with old timestamps. */
import { Arrivals } from '#compiled/segment/arrivals';
import { expect, test } from 'vitest';
import { DIRECTORY, NOW_MS, batch, epoch, newDisk, openLog, settle } from './support.ts';

const MINUTE_MS = 60_000;
const WEEK_MS = 7 * 24 * 60 * MINUTE_MS;

test('records that are on time need no entry', () => {
  const arrivals = new Arrivals();
  arrivals.note(0, NOW_MS - 5000, NOW_MS, WEEK_MS);
  expect([arrivals.isEmpty, arrivals.isSaved]).toEqual([true, true]);
});

test('a week of late records has few entries, which are never early and little late', () => {
  const arrivals = new Arrivals();
  const timesMs = Array.from({ length: 5040 }, (_, at) => NOW_MS + at * 2 * MINUTE_MS);
  for (const [offset, nowMs] of timesMs.entries()) arrivals.note(offset, 0, nowMs, WEEK_MS);
  const lateMs = timesMs.map((ms, offset) => arrivals.latestMs(offset, offset + 1) - ms);
  expect(arrivals.within(0, Infinity)).toHaveLength(500);
  expect(Math.min(...lateMs)).toBeGreaterThanOrEqual(0);
  expect(Math.max(...lateMs)).toBeLessThanOrEqual(WEEK_MS / 250 + MINUTE_MS);
});

test('the entry of a clock that was ahead does not date later records', () => {
  const arrivals = new Arrivals();
  arrivals.note(0, NOW_MS, NOW_MS + 52 * WEEK_MS, WEEK_MS);
  arrivals.note(10, NOW_MS, NOW_MS, WEEK_MS);
  expect(arrivals.latestMs(10, 20)).toBe(NOW_MS + MINUTE_MS);
});

test('a log opens with its arrivals, and also if their file is damaged', async () => {
  const disk = newDisk();
  const first = openLog(disk);
  first.noteArrival(1, NOW_MS);
  first.appendAsLeader(batch({ timestampMs: 1 }), epoch(0), NOW_MS);
  await settle(first);
  await first.close();
  const second = openLog(disk);
  expect(second.arrivals.latestMs(0, 1)).toBeGreaterThan(NOW_MS);
  await second.close();
  disk.flipBit(`${DIRECTORY}/arrival-checkpoint`, 8, 0);
  expect(openLog(disk).logEndOffset).toBe(second.logEndOffset);
});
