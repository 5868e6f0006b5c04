/** Each checker of the scenario `transactions` accepts a correct run, and names what is wrong with a broken one. */
import {
  checkExactlyOnce,
  checkTransactionHistory,
} from '#compiled/workloads/transactions/check-history';
import {
  checkLeaderStableOffset,
  checkTransactionLogs,
  checkReplicaTransactions,
} from '#compiled/workloads/transactions/check-logs';
import type {
  CheckedLogBatchWithTimes,
  LoggedRecord,
  UncompactedBatchesByPartition,
} from '#compiled/checkers/logged';
import type {
  TransactionAttempt,
  CommittedRead,
} from '#compiled/workloads/transactions/transaction-history';
import { describe, expect, test } from 'vitest';

/**
 * Builds logs from steps such as `p 1/0 a 3`: partition p gets from producer 1 in epoch 0 the record a with sequence 3.
 * Instead of a record there can be a marker, or a state if the partition is `tx`. Step n is written at n ms, and
 * replicated half a millisecond later.
 */
function logsOf(steps: string): UncompactedBatchesByPartition {
  const logs = new Map<string, CheckedLogBatchWithTimes[]>();
  for (const [writtenMs, step] of steps.split(', ').entries()) {
    const [partition = '', id, epoch, what = '', sequence = 0] = step.split(/[ /]/);
    const log = logs.get(partition) ?? [];
    const offset = log.length;
    const producer = { producerId: Number(id), producerEpoch: Number(epoch) };
    const empty = {
      ...producer,
      offset,
      nextOffset: offset + 1,
      leaderEpoch: 0,
      writtenMs,
      replicatedMs: writtenMs + 0.5,
      sequence: -1,
      marker: undefined,
      records: [],
      states: [],
    };
    if (partition === 'tx') {
      const partitions = /Ongoing|Prepare/.test(what) ? ['p'] : [];
      log.push({
        ...empty,
        producerId: -1,
        states: [{ ...producer, transactionalId: 'id', state: what, partitions }],
      });
    } else if (what === 'commit' || what === 'abort') log.push({ ...empty, marker: what });
    else
      log.push({
        ...empty,
        sequence: Number(sequence),
        records: [{ offset, key: 'k', value: what }],
      });
    logs.set(partition, log);
  }
  return logs;
}

const logOf = (steps: string): readonly CheckedLogBatchWithTimes[] => logsOf(steps).get('p') ?? [];
const kindsOf = (anomalies: Iterable<string>): string =>
  [...new Set(Array.from(anomalies, (line) => line.split(':')[0]))].join(' ');

describe('logs', () => {
  const OPEN = 'tx 1/0 Empty, tx 1/0 Ongoing, p 1/0 a';
  const END = 'tx 1/1 PrepareCommit, p 1/1 commit, tx 1/1 CompleteCommit';

  test.each([
    ['a commit', `${OPEN}, p 1/0 b 1, ${END}`, ''],
    ['a repeated marker that ends nothing', `${OPEN}, ${END}, p 1/1 commit`, ''],
    ['a gap in the sequences', `${OPEN}, p 1/0 b 2, ${END}`, 'I1'],
    ['a repeated batch', `${OPEN}, p 1/0 a, ${END}`, 'I2'],
    ['an epoch that falls in a partition', `${OPEN}, p 1/1 b, p 1/0 c, ${END}`, 'I3 T3'],
    ['an epoch that falls in the coordinator', 'tx 1/1 Empty, tx 1/0 Empty', 'I3'],
    ['a producer id that is used again', 'tx 1/0 Empty, tx 2/0 Empty, tx 1/0 Empty', 'I3'],
    ['a marker before its decision', `${OPEN}, p 1/1 commit, tx 1/1 PrepareCommit`, 'T1'],
    ['a marker of the other kind', `${OPEN}, tx 1/1 PrepareCommit, p 1/1 abort`, 'T1'],
    ['a changed decision', `${OPEN}, tx 1/1 PrepareAbort, ${END}`, 'T1'],
    ['a late marker', `${OPEN}, ${END}, tx 1/1 Ongoing, p 1/1 b, p 1/1 commit`, 'T1'],
    ['a batch after its marker', `${OPEN}, ${END}, p 1/0 b 1`, 'hanging-transaction'],
    [
      'a new epoch while markers are due',
      'tx 1/0 Empty, tx 1/1 PrepareAbort, tx 1/2 CompleteAbort',
      'wasted-epoch',
    ],
    ['a missed timeout', `${OPEN}, p 1/0 b 1, p 1/0 c 2, p 1/0 d 3, ${END}`, 'T3'],
  ])('%s', (_, steps, kinds) => {
    expect(kindsOf(checkTransactionLogs(logsOf(steps), (beganMs) => beganMs + 4))).toBe(kinds);
  });
});

describe('replicas and leaders', () => {
  const log = logOf('p 1/0 a, p 1/1 commit, p 1/1 b, p 1/2 abort, p 1/2 c, p 1/3 commit');

  test.each([
    [[4, 5], true, ''],
    [[4, 5], false, 'lost-write'],
    [[0, 1, 5], true, 'lost-write'],
    [[2, 4, 5], true, 'lost-marker'],
    [[4, 4, 5], true, 'L1'],
  ])('a replica with offsets %j, compacted: %s', (offsets, isCompacted, kinds) => {
    const stored = offsets.flatMap((offset) => log[offset] ?? []);
    expect(kindsOf(checkReplicaTransactions({ name: 'p', stored, isCompacted }, log))).toBe(kinds);
  });

  test.each([
    [{}, ''],
    [{ lastStableOffset: 7 }, 'T2'],
    [{ highWatermark: 5, lastStableOffset: 5 }, 'T2'],
    [{ producerIds: [] }, 'I0'],
  ])('a leader with %j', (change, kinds) => {
    const leader = {
      name: 'p',
      highWatermark: 6,
      lastStableOffset: 6,
      producerIds: [1],
      ...change,
    };
    expect(kindsOf(checkLeaderStableOffset(leader, log, 4))).toBe(kinds);
  });
});

describe('histories', () => {
  /** Writes its name to p, and in upper case to q. */
  const attempt = (name: string, change: Partial<TransactionAttempt> = {}): TransactionAttempt => ({
    name,
    producer: {},
    reads: [],
    commitAskedMs: 1,
    outcome: 'committed',
    writes: [
      { partition: 'p', value: name },
      { partition: 'q', value: name.toUpperCase() },
    ],
    ...change,
  });
  const check = (
    steps: string,
    attempts: TransactionAttempt[],
    reads?: CommittedRead[],
  ): string => {
    const readers = new Map(reads === undefined ? [] : [['reader', reads]]);
    return kindsOf(
      checkTransactionHistory({ attempts, readers, inputs: [] }, logsOf(steps), () => false),
    );
  };
  const WRITTEN = 'p 1/0 a, q 1/0 A';
  const COMMITTED = `${WRITTEN}, p 1/1 commit, q 1/1 commit`;
  const ABORTED = `${WRITTEN}, p 1/1 abort, q 1/1 abort`;
  const SECOND = 'p 2/0 b, q 2/0 B, p 2/1 commit, q 2/1 commit';

  test.each<[string, string, Partial<TransactionAttempt>]>([
    ['', COMMITTED, { outcome: 'unknown' }],
    ['', ABORTED, { outcome: 'unknown' }],
    ['lost-write', ABORTED, {}],
    ['lost-write', COMMITTED, { writes: [{ partition: 'p', value: 'a', offset: 5 }] }],
    ['duplicate', `p 1/0 a, ${COMMITTED}`, {}],
    ['torn-transaction', `${WRITTEN}, p 1/1 commit, q 1/1 abort`, {}],
    ['unwanted-commit', COMMITTED, { outcome: 'aborted' }],
    ['unwanted-commit', COMMITTED, { outcome: 'unknown', commitAskedMs: undefined }],
    ['zombie-commit', COMMITTED, { isZombie: true }],
    ['T3', `p 1/0 z, ${COMMITTED}`, {}],
  ])('finds "%s" in %s with %j', (kinds, steps, change) => {
    expect(check(steps, [attempt('a', change)])).toBe(kinds);
  });

  test('readers get all committed records once, and only after their markers', () => {
    const first = { partition: 'p', offset: 0, value: 'a', atMs: 9 };
    const second = { ...first, partition: 'q', value: 'A' };
    const after = (...reads: CommittedRead[]): string =>
      check(COMMITTED, [attempt('a')], [...reads, second]);
    expect(after(first)).toBe('');
    expect(after()).toBe('unseen');
    expect(after(first, first)).toBe('nonmonotonic-poll');
    expect(after({ ...first, value: 'z' })).toBe('inconsistent-offsets');
    expect(after({ ...first, atMs: 2.2 })).toBe('T2');
    expect(after({ ...first, atMs: 0.7 })).toBe('precommitted-read T2');
    expect(check(ABORTED, [attempt('a', { outcome: 'unknown' })], [first])).toBe('aborted-read');
  });

  test('open transactions may interleave their records, but not read from each other (G1c)', () => {
    const steps =
      'p 1/0 a, p 2/0 b, q 2/0 B, q 1/0 A, p 1/1 commit, q 2/1 commit, p 2/1 commit, q 1/1 commit';
    const reading = attempt('b', { reads: ['a'] });
    expect(check(steps, [attempt('a'), reading])).toBe('');
    expect(check(steps, [attempt('a', { reads: ['b'] }), reading])).toBe('G1c');
    expect(check(`${COMMITTED}, ${SECOND}`, [attempt('a', { reads: ['b'] }), attempt('b')])).toBe(
      'G1c',
    );
  });

  test('two transactions cannot each end before the other (G0)', () => {
    expect(
      check(`p 1/0 a, p 1/1 commit, ${SECOND}, q 1/0 A, q 1/1 commit`, [
        attempt('a'),
        attempt('b'),
      ]),
    ).toBe('G0');
    const same = { producer: {} };
    expect(check(`${SECOND}, ${COMMITTED}`, [attempt('a', same), attempt('b', same)])).toBe('G0');
  });

  test('a committed transaction has not read from an aborted one (G1a)', () => {
    const attempts = [attempt('a', { outcome: 'aborted' }), attempt('b', { reads: ['a'] })];
    expect(check(`${ABORTED}, ${SECOND}`, attempts)).toBe('G1a');
  });
});

const keyedByLetter = (values: string): LoggedRecord[] =>
  values.split(' ').map((value, offset) => ({ offset, key: value.charAt(0), value }));

test.each([
  ['b1 a1 a2', ''],
  ['a1 a2 b1 a2', 'processed-twice'],
  ['a1 b1', 'not-processed'],
  ['a2 a1 b1', 'out-of-order'],
  ['a1 a2 b1 c1', 'G1a'],
])('the input a1 a2 b1 with the output %s', (output, kinds) => {
  expect(kindsOf(checkExactlyOnce(keyedByLetter('a1 a2 b1'), keyedByLetter(output)))).toBe(kinds);
});
