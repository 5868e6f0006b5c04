import { PermitBucket } from '@relevo/coordination/shares/permit-bucket';
import { expect, test } from 'vitest';

/** A full bucket for one job per second. */
function poller() {
  const bucket = new PermitBucket(0, -Infinity);
  return (nowMs: number, broker: number, wanted = [5], unusedId = '') =>
    bucket.take({ group: 'q', broker, wanted, unusedId, unused: unusedId ? 1 : 0 }, 0.001, nowMs);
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
