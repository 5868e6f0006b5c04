import { logIndex, term } from '@relevo/base/ids';
import type { RaftLogEntry } from '#compiled/messages';
import { RaftLog } from '#compiled/raft-log';
import { describe, expect, test } from 'vitest';

const entry = (index: number, ofTerm: number, bytes = 1): RaftLogEntry => ({
  index: logIndex(index),
  term: term(ofTerm),
  kind: 'data',
  data: new Uint8Array(bytes),
});

/** A log with entries 1, 2, … of these terms. */
const logOf = (...terms: number[]): RaftLog =>
  new RaftLog(
    { index: logIndex(0), term: term(0) },
    terms.map((one, at) => entry(at + 1, one)),
  );

describe('durability', () => {
  test('an entry that is written, overwritten and written again is durable after the third write', () => {
    const log = logOf(1, 1);
    for (const ofTerm of [1, 2, 1]) {
      if (log.lastIndex === 3) log.truncateFrom(logIndex(3));
      log.append(entry(3, ofTerm));
      log.takeChangesToWrite();
    }
    log.onWriteDone();
    expect(log.persistedIndex).toBe(2);
    log.onWriteDone();
    expect(log.persistedIndex).toBe(2);
    log.onWriteDone();
    expect(log.persistedIndex).toBe(3);
  });

  test('a truncation lowers the persisted index', () => {
    const log = logOf(1, 1, 1);
    log.truncateFrom(logIndex(2));
    expect(log.persistedIndex).toBe(1);
    log.append(entry(2, 2));
    expect(log.takeChangesToWrite()).toEqual({ truncateFrom: 2, entries: [entry(2, 2)] });
    log.onWriteDone();
    expect(log.persistedIndex).toBe(2);
  });

  test('entries that were never offered need no truncation on disk', () => {
    const log = logOf(1);
    log.append(entry(2, 1));
    log.truncateFrom(logIndex(2));
    expect(log.hasUnwrittenChanges).toBe(false);
  });

  test('earlier writes do not count after a snapshot', () => {
    const log = logOf(1);
    log.append(entry(2, 1));
    log.takeChangesToWrite();
    log.restore({ index: logIndex(9), term: term(3) });
    log.append(entry(10, 3));
    log.takeChangesToWrite();
    log.onWriteDone();
    expect(log.persistedIndex).toBe(9);
    log.onWriteDone();
    expect(log.persistedIndex).toBe(10);
  });
});

describe('where two logs can match', () => {
  test.each([
    // The leader asks about (index, term); this log answers with the position.
    { terms: [1, 1, 2, 2], index: 4, ofTerm: 1, at: 2, atTerm: 1 },
    { terms: [1, 1, 2, 2], index: 9, ofTerm: 3, at: 4, atTerm: 2 },
    { terms: [4, 4], index: 2, ofTerm: 1, at: 0, atTerm: 0 },
    { terms: [], index: 5, ofTerm: 5, at: 0, atTerm: 0 },
  ])('$terms asked at $index@$ofTerm: $at@$atTerm', ({ terms, index, ofTerm, at, atTerm }) => {
    const log = logOf(...terms);
    expect(log.findConflictByTerm(logIndex(index), term(ofTerm))).toEqual({
      index: at,
      term: atTerm,
    });
  });

  test('terms below the compaction are unknown', () => {
    const log = logOf(1, 1, 1, 2);
    log.compactTo(logIndex(3));
    expect(log.findConflictByTerm(logIndex(2), term(1))).toEqual({ index: 2, term: 0 });
  });
});

test.each([
  { other: [4, 2], covers: true },
  { other: [3, 2], covers: true },
  { other: [2, 2], covers: false },
  { other: [1, 3], covers: true },
  { other: [9, 1], covers: false },
])(
  'a log that ends at $other[0]@$other[1] is at least as up to date as one that ends at 3@2: $covers',
  ({ other, covers }) => {
    const [index = 0, ofTerm = 0] = other;
    expect(logOf(1, 2, 2).isCoveredBy({ index: logIndex(index), term: term(ofTerm) })).toBe(covers);
  },
);

test('a slice respects its size limit but has at least one entry', () => {
  const log = new RaftLog({ index: logIndex(0), term: term(0) }, [
    entry(1, 1, 10),
    entry(2, 1, 10),
    entry(3, 1, 10),
  ]);
  const indexes = (bytesMax: number): number[] =>
    log.slice(logIndex(1), logIndex(3), bytesMax).map((one) => one.index);
  expect(indexes(20)).toEqual([1, 2]);
  expect(indexes(19)).toEqual([1]);
  expect(indexes(0)).toEqual([1]);
  expect(indexes(Infinity)).toEqual([1, 2, 3]);
});

test('gaps and decreasing terms are refused', () => {
  expect(() => logOf(1).append(entry(3, 1))).toThrow('no gaps');
  expect(() => logOf(2).append(entry(2, 1))).toThrow('never decrease');
});
