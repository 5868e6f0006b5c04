import { MemberLease } from '@relevo/client-core/group/lease';
import { describe, expect, test } from 'vitest';

const TIMEOUTS = { heartbeatIntervalMs: 1_000, sessionTimeoutMs: 45_000, disconnectGraceMs: 3_000 };

/** A lease whose last answered heartbeat was sent at 10,000. */
function renewed(): MemberLease {
  const lease = new MemberLease();
  lease.renew(10_000, TIMEOUTS);
  return lease;
}

describe('a lease ends before the coordinator gives the partitions to others', () => {
  test('there is none before the first answer', () => {
    expect(new MemberLease().stateAt(0)).toBe('over');
  });

  test.each([
    ['connected: an interval before the end of the session', () => undefined, 54_000],
    ['the stream broke: half a second before the end of the grace period', cut, 12_500],
    [
      'answered again after that',
      (lease: MemberLease) => (cut(lease), lease.renew(12_000, TIMEOUTS)),
      56_000,
    ],
    [
      'the stream broke because the coordinator died: the new one waits for a full session',
      (lease: MemberLease) => (cut(lease), lease.movedToNewCoordinator()),
      54_000,
    ],
    ['given up', (lease: MemberLease) => lease.drop(), -Infinity],
  ])('%s', (_, happen, endMs) => {
    const lease = renewed();
    happen(lease);
    expect(lease.endMs).toBe(endMs);
    if (endMs > 0)
      expect([lease.stateAt(endMs - 1), lease.stateAt(endMs)]).toEqual(['held', 'over']);
  });

  test('a session shorter than the grace period ends first', () => {
    const lease = new MemberLease();
    lease.renew(0, { ...TIMEOUTS, sessionTimeoutMs: 2_000 });
    lease.shortenAfterDisconnect();
    expect(lease.endMs).toBe(1_000);
  });
});

describe('after this process was blocked', () => {
  test('only the answer to a later heartbeat shows that the lease is held', () => {
    const lease = renewed();
    lease.noteTimerFired(10_000, 11_000);
    expect(lease.stateAt(11_400)).toBe('held');
    expect(lease.stateAt(15_000)).toBe('unsure');
    lease.renew(10_900, TIMEOUTS);
    expect(lease.stateAt(15_001)).toBe('unsure');
    lease.noteTimerFired(15_002, 16_000);
    expect(lease.stateAt(15_003)).toBe('unsure');
    lease.renew(15_002, TIMEOUTS);
    expect(lease.stateAt(15_010)).toBe('held');
  });

  test('that is noticed too if the timer runs before anything is read', () => {
    const lease = renewed();
    lease.noteTimerFired(10_000, 11_000);
    lease.noteTimerFired(20_000, 21_000);
    expect(lease.stateAt(20_000)).toBe('unsure');
  });

  test('for longer than the session, the lease is over', () => {
    const lease = renewed();
    lease.noteTimerFired(10_000, 11_000);
    expect(lease.stateAt(60_000)).toBe('over');
  });
});

function cut(lease: MemberLease): void {
  lease.shortenAfterDisconnect();
}
