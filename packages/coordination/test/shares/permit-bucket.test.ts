import { RateLimitPermitBucket } from '@relevo/coordination/shares/permit-bucket';
import { expect, test } from 'vitest';

/** A full bucket for one job per second. */
function poller() {
  const bucket = new RateLimitPermitBucket(0, -Infinity);
  return (nowMs: number, broker: number, wanted = [5], unusedId = '', slow = {}) =>
    bucket.take(
      {
        group: 'q',
        broker,
        wanted,
        unusedId,
        unused: unusedId ? 1 : 0,
        extensionMs: 0,
        roundTripMs: 0,
        ...slow,
      },
      0.001,
      nowMs,
    );
}

test('a permit can be given back only until the next one is issued', () => {
  const poll = poller();
  const again = poll(10, 1, [1], poll(0, 1, [1]).id);
  expect(again.count).toBe(1);
  expect(poll(1_000, 2, [1]).count).toBe(1);
  expect(poll(1_010, 1, [1], again.id).count).toBe(0);
});

test('a permit is kept for urgent jobs elsewhere, but not for a broker that has stopped polling', () => {
  const poll = poller();
  poll(0, 1);
  expect(poll(1_000, 2, [0, 5]).count).toBe(0);
  expect(poll(1_300, 2, [0, 5]).count).toBe(1);
});

test('a permit is kept for a broker whose polls are slow', () => {
  const poll = poller();
  poll(0, 1, [5], '', { roundTripMs: 900 });
  expect(poll(1_900, 2, [0, 5]).count).toBe(0);
});

test('a permit that lasts longer delays the next one by as much', () => {
  const poll = poller();
  expect(poll(0, 1, [1], '', { extensionMs: 2_000 }).count).toBe(1);
  expect([poll(2_800, 2).count, poll(3_010, 2).count]).toEqual([0, 1]);
});

test('a full bucket has one permit plus those of 0.1 s, and a repeated poll gives its permits back once', () => {
  const bucket = new RateLimitPermitBucket(0, -Infinity);
  const fields = { group: 'q', broker: 1, extensionMs: 0, roundTripMs: 0 };
  const poll = (jobs: number, unused: number, unusedId: string) =>
    bucket.take({ ...fields, wanted: [jobs], unused, unusedId }, 1, 0);
  const { id, count } = poll(500, 0, '');
  expect(count).toBe(101);
  poll(0, 3, id);
  expect(poll(500, 3, id).count).toBe(3);
});
