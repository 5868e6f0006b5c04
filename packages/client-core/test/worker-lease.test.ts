import { describe, expect, test } from 'vitest';
import { WorkerLease } from '../src/work/worker-lease.ts';

/** A lease whose heartbeat had left before a block of 6 s, and has become due after it. */
function afterBlock() {
  const lease = new WorkerLease(0);
  lease.sentHeartbeat(100);
  lease.tick(100);
  lease.noteEventLoopBlocked(6_100, true);
  expect(lease.tick(6_100)).toBe(false);
  return lease;
}

describe('after a block of the event loop', () => {
  test('the lease does not end before an answer that has arrived can be read', () => {
    const lease = afterBlock();
    expect(lease.tick(6_100)).toBe(false);
    lease.renew(100);
    lease.sentHeartbeat(6_101);
    expect(lease.tick(6_250)).toBe(false);
  });

  test('the lease ends at the next tick if there was no answer', () => {
    expect(afterBlock().tick(6_250)).toBe(true);
  });
});
