/** The checkers of `npm run chaos -- --transactions`, `--queues`, `--archive`, `--mirror` and `--failover` find each anomaly, and allow what faults may cause. */
import { describe, expect, test } from 'vitest';
import { judge } from '../../lib/figures.ts';
import { checkCopy } from './copy-checker.ts';
import { deliveriesOf } from './deliveries.ts';
import { checkBooks } from './failover-checker.ts';
import { anomalyFigures, bars } from './figures.ts';
import { checkJobs, checkLedger } from './ledger-checker.ts';
import { cashOf, entriesOf, transferOf } from './ledger.ts';
import { checkCounts, compareLogs } from './mirror-checker.ts';
import { checkQueue } from './queue-checker.ts';
import type { DeadLetter, QueueVerdict } from './queue-checker.ts';

/** The anomalies that make a run fail, without the prefix. */
const failing = (prefix: string, anomalies: Record<string, string[]>): string[] =>
  Object.entries(anomalyFigures(prefix, anomalies, () => undefined))
    .filter(([figure, value]) => judge(value, bars[figure]) !== 'met')
    .map(([figure]) => figure.slice(prefix.length));

describe.each(['transaction', 'liveReader'])('a copy of a1 b2 a3 (%s)', (prefix) => {
  const records = (text: string): { key: string; value: string }[] =>
    text.split(' ').map((word) => ({ key: word.charAt(0), value: word.charAt(1) }));

  test.each([
    ['b2 a1 a3', []],
    ['a1 b2', ['Lost']],
    ['a1 b2 a3 a1', ['Duplicated']],
    ['a3 b2 a1', ['Reordered']],
    ['a1 b2 a3 a4', ['Foreign']],
    ['a1 b2 b3', ['Lost', 'Foreign']],
  ])('%s has the anomalies %j', (output, expected) => {
    expect(failing(prefix, checkCopy(records('a1 b2 a3'), records(output)))).toEqual(expected);
  });
});

describe('a queue with two attempts', () => {
  /** The events of a worker with one delivery of 5 ms. */
  const did = (action: string, outcome: string, attempt: number, startMs: number, id = 0): string =>
    `${action} ${id} ${attempt} ${startMs} ${startMs + 5}\n${outcome === 'unknown' ? '' : `${outcome} 0\n`}`;
  const verdictOf = (
    workers: string[],
    deadLetters: DeadLetter[],
    keys = ['a'],
    isOrdered = true,
  ): QueueVerdict =>
    checkQueue({
      keys,
      attemptsMax: 2,
      isOrdered,
      deadLetters,
      deliveries: workers.flatMap(deliveriesOf),
    });
  const accepted = did('accept', 'confirmed', 1, 10);
  const unanswered = did('accept', 'unknown', 1, 10);
  const released = did('release', 'confirmed', 1, 10);
  const exhausted = { id: 0, attempts: 2, reason: 'out-of-attempts' };
  const rejected = { id: 0, attempts: 1, reason: 'rejected' };

  test.each([
    ['a confirmed accept', [accepted], [], 'accepted'],
    ['an accept without an answer', [unanswered], [], 'acceptedUnconfirmed'],
    ['an answer in a cut line', [`${unanswered}refused 0`], [], 'acceptedUnconfirmed'],
    ['a second try', [unanswered, did('accept', 'confirmed', 2, 20)], [], 'accepted'],
    [
      'a late zombie',
      [did('accept', 'confirmed', 2, 10), did('accept', 'refused', 1, 20)],
      [],
      'accepted',
    ],
    ['used attempts', [released, did('release', 'confirmed', 2, 20)], [exhausted], 'deadLettered'],
    ['a rejection', [did('reject', 'unknown', 1, 10)], [rejected], 'deadLettered'],
  ])('allows %s', (_, workers, deadLetters, ending) => {
    const { anomalies, endings } = verdictOf(workers, deadLetters);
    expect(failing('queue', anomalies)).toEqual([]);
    expect(endings).toMatchObject({ [ending]: 1 });
  });

  test.each([
    ['no delivery', [], [], 'Lost'],
    ['only a refused accept', [did('accept', 'refused', 1, 10)], [], 'Lost'],
    [
      'only an accept that had no effect',
      [unanswered, did('release', 'unknown', 2, 20)],
      [],
      'Lost',
    ],
    ['a missing dead letter', [did('reject', 'confirmed', 1, 10)], [], 'Lost'],
    ['two accepts', [accepted, did('accept', 'confirmed', 2, 20)], [], 'EndedTwice'],
    ['an accept and a dead letter', [accepted], [exhausted], 'EndedTwice'],
    ['two dead letters', [released], [exhausted, exhausted], 'EndedTwice'],
    ['a forgotten accept', [accepted, did('accept', 'unknown', 2, 20)], [], 'DeliveredAfterEnd'],
    ['two holders', [released, did('accept', 'confirmed', 2, 12)], [], 'HeldTwice'],
    ['a third attempt', [did('accept', 'confirmed', 3, 10)], [], 'WrongAttempts'],
    ['a forgotten attempt', [released, did('accept', 'confirmed', 1, 20)], [], 'WrongAttempts'],
    ['an early dead letter', [released], [{ ...exhausted, attempts: 1 }], 'WrongAttempts'],
    ['a dead letter that no worker has seen', [], [exhausted], 'WrongAttempts'],
    ['a rejection by nobody', [released], [rejected], 'WrongAttempts'],
  ])('finds %s', (_, workers, deadLetters, anomaly) => {
    expect(failing('queue', verdictOf(workers, deadLetters).anomalies)).toContain(anomaly);
  });

  test.each([
    ['after the first', [accepted], 16, []],
    ['before a zombie does the first', [accepted, did('accept', 'refused', 1, 30)], 16, []],
    ['before the first', [accepted], 1, ['Reordered']],
    ['during the first', [accepted], 12, ['Reordered']],
    ['before an unanswered first', [unanswered], 1, ['Reordered']],
    [
      'between attempts of the first',
      [released, did('accept', 'confirmed', 2, 30)],
      20,
      ['Reordered'],
    ],
  ])('judges a second job of a key that starts %s', (_, first, startMs, expected) => {
    const workers = [...first, did('accept', 'confirmed', 1, startMs, 1)];
    expect(failing('ordered', verdictOf(workers, [], ['a', 'a']).anomalies)).toEqual(expected);
    expect(failing('ordered', verdictOf(workers, [], ['a', 'b']).anomalies)).toEqual([]);
    expect(failing('queue', verdictOf(workers, [], ['a', 'a'], false).anomalies)).toEqual([]);
  });
});

describe('a restored ledger with the transfers 0, 200 and 400 of one account, and two of them booked', () => {
  const entries = (ids: number[], side = 0) =>
    ids.map((id, offset) => ({
      ...entriesOf(id < 0 ? cashOf(-id) : transferOf(id))[side],
      partition: 0,
      offset,
    }));
  const books = (...ids: number[]) => ({ debits: entries(ids), credits: entries(ids, 1) });
  const sound = {
    transfers: entries([0, 200, 400]),
    ...books(0, -1, 200),
    last: entries([200]),
    offsets: new Map([[0, 2]]),
  };

  test.each([
    ['nothing', {}, []],
    ['a missing transfer', { transfers: entries([0, 200]) }, ['Lost']],
    ['a missing commit', books(0, 200), ['Lost']],
    ['a repeated transfer', { transfers: entries([0, 200, 400, 400]) }, ['Changed']],
    ['a torn transaction', { credits: entries([0, -1], 1) }, ['Unbalanced']],
    ['an earlier offset', { offsets: new Map([[0, 1]]) }, ['UnlikeOffsets']],
    ['a later offset', { offsets: new Map([[0, 3]]) }, ['UnlikeOffsets']],
    ['a value that was compacted away', { last: entries([0]) }, ['UnlikeOffsets']],
    ['an aborted transaction', books(0, -1, 200, -5), ['AbortedVisible']],
  ])('%s', (_, change, expected) => {
    expect(failing('archive', checkLedger({ ...sound, ...change }, [0, 200, 400, -1]))).toEqual(
      expected,
    );
  });

  test.each([
    [[400], []],
    [[200, 400], []],
    [[200], ['JobsLost']],
    [[0, 400], ['JobsRepeated']],
  ])('its queue delivers %j', (delivered, expected) => {
    const jobs = { all: [0, 200, 400], confirmed: new Set([0]), attempted: new Set([0, 200]) };
    expect(failing('archive', checkJobs({ ...jobs, delivered: new Set(delivered) }))).toEqual(
      expected,
    );
  });
});

describe('a mirror', () => {
  /** A word is `offset,key,value,details`, and a tombstone has no value. */
  const records = (text: string) =>
    text.split(' ').map((word) => {
      const [offset, key, value, details = ''] = word.split(',');
      return { offset: Number(offset), key, value: value || null, details };
    });
  const logs = (topic: string, text: string, end = 4) => ({
    [`shop-${topic}/0`]: { start: 0, end, records: records(text) },
  });
  const SOURCE = '0,a,x 1,b,y 2,a,z 3,b';

  test.each([
    ['none', SOURCE, []],
    ['none', '1,b,y 2,a,z 3,b', ['offset 0']],
    ['none', '0,a,x 1,b,y,header 2,a,z 3,b', ['offset 1']],
    ['prices', '2,a,z', []],
    ['prices', '0,a,w 2,a,z', ['offset 0']],
    ['prices', '0,a,x 3,b', ['key a']],
    ['prices', '1,b,y 2,a,z', ['key b']],
  ])('of shop-%s with %s differs in %j', (topic, copy, expected) => {
    const found = compareLogs(logs(topic, SOURCE), logs(topic, copy));
    expect(found.map((line) => /, (.*?):/.exec(line)?.[1])).toEqual(expected);
  });

  test('must have each partition, with the same end', () => {
    expect(compareLogs(logs('none', SOURCE), {})).toHaveLength(1);
    expect(compareLogs(logs('none', SOURCE), logs('none', SOURCE, 5))).toHaveLength(1);
  });

  test.each([
    ['0,aa,1:aay 1,aa,2:aax', []],
    ['0,aa,1:aax', ['Lost']],
    ['0,aa,1:aax 1,aa,2:aay 2,aa,3:aay', ['Duplicated']],
    ['0,aa,1:aax 1,aa,1:aay', ['Reordered']],
  ])('with the counts %s has the anomalies %j', (output, expected) => {
    const anomalies = checkCounts(records('0,k,aax 1,k,aay'), records(output));
    expect(failing('transaction', anomalies)).toEqual(expected);
  });
});

describe('books with one acknowledged transfer, whose debit the clerks have done', () => {
  const entries = (text = '') =>
    text
      .split(',')
      .filter(Boolean)
      .map((value, offset) => ({ partition: 0, offset, value }));

  test.each([
    [{}, []],
    [{ ledger: '', statements: '', saved: 'a -1,a 1' }, []],
    [{ ledger: '', statements: '', saved: 'a -1' }, ['lost']],
    [{ ledger: 'a -1', saved: 'a 1' }, ['unbalanced']],
    [{ ledger: 'a -1,a 1,a -1,a 1' }, ['duplicated']],
    [{ saved: 'a 1' }, ['duplicated']],
    [{ ledger: 'a -1,a 1,aborted -2,aborted 2' }, ['abortedVisible']],
    [{ statements: '' }, ['unlikeOffsets']],
    [{ statements: 'a -1,a 1' }, ['unlikeOffsets']],
  ])('%j has the anomalies %j', (change: Record<string, string>, expected) => {
    const { ledger = 'a -1,a 1', statements = 'a -1', saved } = change;
    const books = {
      ledger: entries(ledger),
      statements: entries(statements),
      offsets: new Map([[0, 1]]),
    };
    const found = Object.entries(checkBooks(books, ['a -1', 'a 1'], entries(saved)));
    expect(found.flatMap(([name, cases]) => (cases.length > 0 ? name : []))).toEqual(expected);
  });
});
