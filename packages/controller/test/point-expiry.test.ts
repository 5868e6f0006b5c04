import { expect, test } from 'vitest';
import { expiredRestorePoints } from '../src/archive/point-expiry.ts';

const MINUTE_MS = 60_000;
const WEEK = 7 * 24 * 60;

test('points thin out with age, requested ones stay until they expire, and the last stays for ever', () => {
  let points: { timeMs: number; isRequested: boolean }[] = [];
  const end = WEEK + 1440;
  for (let minute = 0; minute <= end; minute++) {
    points.push({ timeMs: minute * MINUTE_MS, isRequested: minute === 7 || minute === 2007 });
    const expired = expiredRestorePoints(points, minute * MINUTE_MS, WEEK * MINUTE_MS);
    points = points.filter((point) => !expired.includes(point));
  }
  const stays = (age: number) =>
    age < 60 || age % (age < 1440 ? 60 : 360) === 0 || age === end - 2007;
  const ages = points.map(({ timeMs }) => end - timeMs / MINUTE_MS).reverse();
  expect(ages).toEqual([...Array(WEEK).keys()].filter(stays));
  expect(expiredRestorePoints(points, Infinity, WEEK)).toEqual(points.slice(0, -1));
});

test('a partial point displaces no whole one, and the last whole one outlasts its retention', () => {
  const points = [true, false, false, false, true, true].map((isPartial, at) => ({
    timeMs: at * MINUTE_MS,
    isRequested: false,
    isPartial,
  }));
  const expired = (retentionMs: number) =>
    expiredRestorePoints(points, 120 * MINUTE_MS, retentionMs).map((point) =>
      points.indexOf(point),
    );
  expect(expired(Infinity)).toEqual([2, 4]);
  expect(expired(1)).toEqual([0, 1, 2, 4]);
});
