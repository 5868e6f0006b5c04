import { defined } from '@relevo/base/assert';
import { expect, test } from 'vitest';
import { ID, ShareRig, plainJobs } from './share-rig.ts';

test('a slow job does not stop the queue, and the stored state stays small', () => {
  const rig = new ShareRig(plainJobs(25_001), { locksMax: 501 });
  rig.take('slow', 1);
  for (let round = 0; round < 50; round++) {
    rig.acknowledge('fast', rig.take('fast', 1_000));
    rig.store();
  }
  expect(rig.writes.at(-1)?.window).toMatchObject({
    endOffset: 25_001,
    ranges: [{ lastOffset: 0 }],
  });
  expect(rig.compacted.size).toBeLessThanOrEqual(3);
});

test.each([2, 3, 5])(
  'with %i attempts, a job that kills its workers runs out of attempts, and its neighbours do not',
  (limit) => {
    const rig = new ShareRig(plainJobs(6), { hasDeadLetters: true, deliveryCountLimit: limit });
    for (let jobs = rig.take('a'); jobs.length > 0; jobs = rig.take('a')) {
      if (jobs.includes(2)) rig.core.releaseAll('a', rig.now);
      else rig.acknowledge('a', jobs);
    }
    expect(rig.core.jobs.window.stored()).toEqual([
      { firstOffset: 2, lastOffset: 2, state: 'archiving', deliveryCount: limit },
    ]);
  },
);

test('with many attempts, a job that kills its workers leaves them time, and spares its neighbours', () => {
  const rules = { deliveryCountLimit: 30, backoffMs: 100, backoffMaxMs: 300_000 };
  const rig = new ShareRig(plainJobs(6), { ...rules, hasDeadLetters: true });
  const killsMs: number[] = [];
  const accepted: number[] = [];
  for (; killsMs.length < 30; rig.nowMs += 1_000) {
    const jobs = rig.take('a');
    if (jobs.includes(2)) {
      killsMs.push(rig.nowMs);
      rig.core.releaseAll('a', rig.now);
    } else if (jobs.length > 0 && rig.acknowledge('a', jobs)) accepted.push(...jobs);
    if (killsMs.length === 6) expect(accepted.toSorted((a, b) => a - b)).toEqual([0, 1, 3, 4, 5]);
  }
  expect(killsMs.filter((atMs) => atMs < 14_000)).toHaveLength(5);
  expect(killsMs.at(-1)).toBeGreaterThan(3_600_000);
  expect(rig.core.jobs.window.stored()).toEqual([
    { firstOffset: 2, lastOffset: 2, state: 'archiving', deliveryCount: 30 },
  ]);
});

test('the back-off doubles up to its limit', () => {
  const rig = new ShareRig(plainJobs(1), { backoffMs: 300 });
  for (const delayMs of [300, 600, 1_000, 1_000]) {
    rig.acknowledge('a', rig.take('a'), { type: 'release' });
    rig.nowMs += delayMs;
    expect(rig.core.jobs.statusOf(0, 1).deliverAtMs).toBe(rig.nowMs);
  }
});

test('overdue jobs come in order of time, then of offset', () => {
  const jobs = plainJobs(600).map((_, offset) => ({ offset, dueMs: 10 + ((offset * 37) % 101) }));
  const rig = new ShareRig(jobs, { locksMax: 600 });
  rig.nowMs = 1_000;
  const expected = [...jobs].sort((a, b) => a.dueMs - b.dueMs).map(({ offset }) => offset);
  expect(jobs.flatMap(() => rig.take('a', 1))).toEqual(expected);
});

test('many due jobs of one key do not keep out the retry that they wait for', () => {
  const rig = new ShareRig(plainJobs(2_500).fill({ key: 1, dueMs: 1 }), { isOrderedByKey: true });
  rig.acknowledge('a', rig.take('a'), { type: 'release', delayMs: 50 });
  for (let round = 0; round < 20; round++) expect(rig.take('a')).toEqual([]);
  rig.nowMs += 60;
  expect(rig.acknowledge('a', rig.take('a'))).toBe(true);
  expect(rig.take('a')).toEqual([1]);
});

test('the coordinator refuses old leaders, old state epochs, and writes that skip one', () => {
  const rig = new ShareRig(plainJobs(2));
  rig.acknowledge('a', rig.take('a', 1));
  rig.store();
  const write = (sequence: number) => (): void =>
    rig.writes.forEach((each) => rig.call('write', { ...each, sequence }));
  expect(write(3)).toThrow('FENCED_STATE_EPOCH');
  rig.call('reset', { ...ID, starts: [{ ...ID, startOffset: 0 }] });
  expect(write(1)).toThrow('FENCED_STATE_EPOCH');
  rig.failOver();
  expect(write(1)).toThrow('FENCED_LEADER_EPOCH');
});

test('a partition that is added to the topic starts at 0', () => {
  const rig = new ShareRig([]);
  rig.partitionCount = 2;
  const { state } = rig.call('open', {
    ...ID,
    partition: 1,
    leaderEpoch: 0,
    writerId: ID.topicId,
    startOffset: 9,
  });
  expect(state?.window.startOffset).toBe(0);
});

test('results are limited and expire, and nothing is left of a deleted topic', () => {
  const rig = new ShareRig([...plainJobs(100), { dueMs: 1e9 }]);
  for (let job = 0; job < 100; job++) {
    rig.acknowledge('a', rig.take('a', 1), { type: 'accept', result: new Uint8Array(8_000) });
    rig.store();
  }
  expect(rig.call('histories', { ...ID, offsets: [90, 99] })).toMatchObject([
    { state: 'done' },
    { state: 'accepted' },
  ]);
  rig.nowMs += 1_000;
  rig.sweep();
  expect(rig.compacted.size).toBeLessThanOrEqual(4);
  rig.partitionCount = 0;
  rig.sweep();
  expect(rig.compacted.size).toBe(0);
});

test('a job with one attempt is delivered although its leaders fail before they send it', () => {
  const rig = new ShareRig([{ key: 1 }], { deliveryCountLimit: 1, isOrderedByKey: true });
  for (let round = 0; round < 3; round++) {
    rig.core.acquire({ member: 'a', maxRecords: 1, isStrict: true, highWatermark: 1 }, rig.now);
    rig.store();
    rig.failOver();
    rig.nowMs += 1_000;
  }
  expect(rig.take('a')).toEqual([0]);
});

test.each([1, 2, 5])(
  'due jobs and new ones take turns, %i at a time, also at a new leader',
  (n) => {
    const rig = new ShareRig([...plainJobs(40).fill({ dueMs: 1 }), ...plainJobs(40)]);
    for (let leader = 0; leader < 2; leader++) {
      const offsets = [0, 1, 2, 3].flatMap(() => {
        const taken = rig.take('a', n);
        rig.acknowledge('a', taken);
        return taken;
      });
      expect(offsets.filter((offset) => offset < 40)).toHaveLength(2 * n);
      rig.store();
      rig.failOver();
    }
  },
);

test('a job that is given back keeps its turn', () => {
  const rig = new ShareRig([{ dueMs: 1 }, { dueMs: 1 }, {}]);
  expect([rig.take('a', 1), rig.take('a', 1)]).toEqual([[0], [2]]);
  rig.acknowledge('a', [2], { type: 'giveBack' });
  expect(rig.take('a', 1)).toEqual([2]);
});

test('a job gets its turn although each answer has room only for the lowest offset', () => {
  const rig = new ShareRig(plainJobs(4));
  const demand = { member: 'a', maxRecords: 10, isStrict: true, highWatermark: 4 };
  const sent = new Set<number>();
  for (let round = 0; round < 12; round++) {
    const grant = defined(rig.core.acquire(demand, rig.now), 'the grant');
    const first = grant.ranges[0]?.firstOffset ?? NaN;
    rig.core.deliver(grant, first + 1, rig.now);
    sent.add(first);
    rig.acknowledge('a', [first], { type: 'postpone', delayMs: 0 });
    rig.nowMs++;
  }
  expect(sent.size).toBe(4);
});
