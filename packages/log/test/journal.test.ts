/** Small appends of logs with files of their own: the journal makes them durable. */
import { writeFailedLogs } from '#compiled/directory/failed-logs';
import { acceptLogDataLoss } from '#compiled/tools/accept-loss';
import { describe, expect, test } from 'vitest';
import { utf8Decode } from '@relevo/base/bytes';
import { JournalSyncRound } from '@relevo/log/journal/journal-round';
import { overlayJournalOnDisk } from '#compiled/tools/journal-view';
import { begin, die, open, turn } from './lives.ts';
import { TOPIC_ID, appendValues, at, kindOf, newDisk, readValues } from './support.ts';

const SEGMENT = '/data/orders-0/00000000000000000000.log';
const JOURNAL = '/data/journal.1';

const valuesOf = async (log) => [...(await readValues(log)).values()];
const journalsOf = (disk) => disk.list('/data').filter(({ name }) => name.startsWith('journal.'));

/** Logs with `a` in their segments, and `b` and `c` durable only in the journal. */
async function journaled({ count = 2, journalBackedBytesMax = 2 ** 20 } = {}) {
  const life = begin(newDisk(), journalBackedBytesMax);
  life.directory.journalAppends();
  const logs = Array.from({ length: count }, (_, partition) => open(life, partition, TOPIC_ID));
  await Promise.all(logs.map((log) => log.prepareForAppends()));
  const synced = [];
  life.disk.operationListeners.add((what, path) => what === 'datasync' && synced.push(path));
  /** Returns the files that were synced. */
  const write = async (...values) => {
    synced.length = 0;
    for (const log of logs) appendValues(log, values);
    await Promise.all(logs.map((log) => log.sync()));
    return [...synced];
  };
  for (const value of 'abc') await write(value);
  return { ...life, log: logs[0], write };
}

function cutPower(life) {
  die(life);
  life.disk.crashKeeping(() => false, 'loseAll');
}

function passSeconds({ directory }, seconds) {
  for (let left = seconds; left > 0; left--) directory.flushSome();
}

const reopened = (life) => open(begin(life.disk), 0, TOPIC_ID);

test('one sync covers a hundred logs, and a start brings the records back', async () => {
  const life = await journaled({ count: 100 });
  expect(await life.write('d')).toEqual([JOURNAL]);
  const length = life.log.sizeBytes;
  cutPower(life);
  expect(life.disk.contents(SEGMENT).length).toBe(length / 4);
  expect(
    overlayJournalOnDisk(life.disk.port(), '/data').disk.open(SEGMENT, 'readOnly').size(),
  ).toBe(length);
  const next = begin(life.disk);
  for (const partition of [0, 99])
    expect(await valuesOf(open(next, partition, TOPIC_ID))).toEqual(['a', 'b', 'c', 'd']);
  expect(next.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(false);
});

test('a large append is not written twice', async () => {
  const life = await journaled({ count: 1 });
  const before = life.disk.contents(JOURNAL).length;
  expect(await life.write('x'.repeat(200_000))).toEqual([SEGMENT]);
  expect(life.disk.contents(JOURNAL).length).toBe(before);
});

test('the layout keeps older programs out as soon as segments may lack records', () => {
  const { disk, directory } = begin(newDisk());
  const layout = () => utf8Decode(disk.contents('/data/meta.properties')).split('\n')[0];
  disk.fail({ operation: 'write', code: 'FULL' });
  directory.journalAppends();
  expect(layout()).toBe('version=2');
  directory.journalAppends();
  expect(layout()).toBe('version=3');
});

test.each([
  { operation: 'write', code: 'FULL' },
  { operation: 'write', code: 'IO' },
  { operation: 'datasync', code: 'IO' },
])('if a $operation of the journal fails with $code, the segments are synced', async (fault) => {
  const life = await journaled();
  life.disk.fail({ ...fault, path: /journal/ });
  expect(await life.write('d')).toContain(SEGMENT);
  expect(await life.write('e')).toEqual(['/data/journal.2']);
  cutPower(life);
  expect(await valuesOf(reopened(life))).toEqual(['a', 'b', 'c', 'd', 'e']);
});

test.each([
  { count: 1, file: SEGMENT },
  { count: 3, file: JOURNAL },
])(
  'five batches of 16 KiB for each of $count logs are synced in $file',
  async ({ count, file }) => {
    const life = await journaled({ count });
    const values = Array(5).fill('x'.repeat(16_000));
    for (let round = 0; round < 2; round++) expect(await life.write(...values)).toEqual([file]);
  },
);

describe('a round', () => {
  function roundWith(log, value) {
    const round = new JournalSyncRound();
    appendValues(log, [value]);
    expect(log.joinRound(round)).toBe(true);
    return round.run();
  }

  test('makes the appends before it durable, and no later ones', async () => {
    const life = await journaled();
    const running = roundWith(life.log, 'd');
    appendValues(life.log, ['e']);
    expect([await running, life.log.syncedEndOffset]).toEqual([true, 4]);
    cutPower(life);
    expect(await valuesOf(reopened(life))).toEqual(['a', 'b', 'c', 'd']);
  });

  test.each(['write', 'datasync'])(
    'whose %s fails leaves the sync to the log',
    async (operation) => {
      const life = await journaled();
      life.disk.fail({ operation, code: 'IO', path: /journal/ });
      expect([await roundWith(life.log, 'd'), life.log.syncedEndOffset]).toEqual([false, 3]);
      await life.log.sync();
      cutPower(life);
      expect(await valuesOf(reopened(life))).toEqual(['a', 'b', 'c', 'd']);
    },
  );

  test('does not count records that were truncated while it ran', async () => {
    const { log } = await journaled();
    const running = roundWith(log, 'd');
    log.truncateTo(at(2));
    await running;
    expect(log.syncedEndOffset).toBe(2);
  });

  test('takes no log whose segment is being synced', async () => {
    const { log, disk } = await journaled();
    disk.hang(/orders/);
    void log.flush();
    appendValues(log, ['d']);
    expect(log.joinRound(new JournalSyncRound())).toBe(false);
  });
});

describe('a tail', () => {
  const unwritten = ({ disk, log }) => log.sizeBytes - disk.contents(SEGMENT).length;
  const fillDisk = ({ disk }) =>
    disk.fail({ operation: 'write', code: 'FULL', path: /\.log$/, times: Infinity });

  test.each([
    ['after four seconds', (life) => passSeconds(life, 4)],
    ['for a receipt', ({ log }) => log.readStored(at(2))],
    ['for a scrub', ({ log }) => log.scrub(0).next(1000)],
    ['before a truncation', ({ log }) => log.truncateTo(at(2))],
    ['when its log is closed', ({ log }) => log.close()],
  ])('is written %s', async (_, act) => {
    const life = await journaled();
    expect(unwritten(life)).toBeGreaterThan(0);
    await act(life);
    expect(unwritten(life)).toBe(0);
    expect(life.log.offlineReason).toBeUndefined();
  });

  test('is not acknowledged with flush.mode=os, and later appends get none', async () => {
    const life = await journaled();
    appendValues(life.log, ['d']);
    life.log.configure({ ...life.log.config, flushMode: 'os' });
    expect(life.log.syncedEndOffset).toBe(3);
    appendValues(life.log, ['e']);
    expect([life.log.syncedEndOffset, unwritten(life)]).toEqual([5, 0]);
  });

  test('is read together with the file, also off the event loop', async () => {
    const life = await journaled();
    await life.log.check(at(0), 1000);
    expect(await life.log.offsetForTimestamp('latest', at(3))).toBeDefined();
    expect(await valuesOf(life.log)).toEqual(['a', 'b', 'c']);
    expect(unwritten(life)).toBeGreaterThan(0);
  });

  test('counts as used space, and shares one budget with the others', async () => {
    const life = await journaled({ count: 20, journalBackedBytesMax: 20_000 });
    await life.write('x'.repeat(1500));
    life.directory.space.check();
    const held = life.disk.port().freeBytes('/data') - life.directory.space.freeBytes;
    expect(held).toBeGreaterThan(10_000);
    expect(held).toBeLessThanOrEqual(20_000);
  });

  test('that finds no room stays readable, keeps its entries, and is written later', async () => {
    const life = await journaled();
    fillDisk(life);
    passSeconds(life, 40);
    await turn();
    expect(kindOf(() => appendValues(life.log, ['refused']))).toBe('diskFull');
    expect(await valuesOf(life.log)).toEqual(['a', 'b', 'c']);
    expect(journalsOf(life.disk)).toHaveLength(1);
    life.disk.clearFaults();
    passSeconds(life, 1);
    expect(unwritten(life)).toBe(0);
  });

  const setAside = ({ disk, directory }) =>
    disk.contents(
      SEGMENT.replace('/data/orders-0', directory.setAside('orders-0', TOPIC_ID, 0).to),
    );

  test.each([
    { times: 1, batches: 3 },
    { times: Infinity, batches: 1 },
  ])(
    'whose write fails $times times leaves $batches batches to set aside',
    async ({ times, batches }) => {
      const life = await journaled();
      const batchBytes = life.log.sizeBytes / 3;
      life.disk.fail({ operation: 'write', path: /orders-0/, times });
      await life.log.flush();
      await life.directory.closeOffline('orders-0');
      expect(setAside(life)).toHaveLength(batches * batchBytes);
    },
  );

  test('with a damaged entry is set aside with the intact ones after a kill', async () => {
    const life = await journaled({ count: 1 });
    const values = ['before', 'damaged', 'after'];
    await life.write(...values);
    die(life);
    life.disk.flipBit(JOURNAL, Buffer.from(life.disk.contents(JOURNAL)).indexOf('damaged'), 1);
    const kept = Buffer.from(setAside(begin(life.disk)));
    expect(values.filter((value) => kept.includes(value))).toEqual(['before', 'after']);
  });

  test('that finds no room is no damage for a receipt or a scrub', async () => {
    const life = await journaled();
    fillDisk(life);
    await expect(life.log.readStored(at(2))).rejects.toMatchObject({ kind: 'diskFull' });
    expect((await life.log.scrub(0).next(1000)).damage).toBeUndefined();
    expect(life.log.state).toBe('online');
  });

  test.each([1, 2])('that finds no room can be truncated to offset %i', async (end) => {
    const life = await journaled();
    fillDisk(life);
    expect(life.log.truncateTo(at(end))).toBe(end);
    await turn();
    life.disk.clearFaults();
    await life.write('new');
    cutPower(life);
    expect(await valuesOf(reopened(life))).toEqual([...['a', 'b'].slice(0, end), 'new']);
  });

  test('is replayed after a kill when there is room, and its log is not marked', async () => {
    const life = await journaled();
    die(life);
    fillDisk(life);
    const next = begin(life.disk);
    expect(kindOf(() => open(next, 0, TOPIC_ID))).toBe('diskFull');
    life.disk.clearFaults();
    expect(await valuesOf(open(next, 0, TOPIC_ID))).toEqual(['a', 'b', 'c']);
    expect(next.directory.isListedAsFailed('orders-0', TOPIC_ID)).toBe(false);
    expect(next.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(false);
  });
});

describe('journal files', () => {
  test('are deleted when their logs are idle, or closed', async () => {
    const life = await journaled();
    for (let step = 0; step < 30; step++) {
      expect(journalsOf(life.disk)).toHaveLength(1);
      life.directory.flushSome();
      await turn();
    }
    expect(journalsOf(life.disk)).toEqual([]);
    await life.write('d');
    await life.directory.close(new Map());
    expect(journalsOf(life.disk)).toEqual([]);
    cutPower(life);
    expect(await valuesOf(reopened(life))).toEqual(['a', 'b', 'c', 'd']);
  });

  test('stay few under load, and stop growing if nothing is flushed', async () => {
    const life = await journaled({ journalBackedBytesMax: 1000 });
    for (let step = 0; step < 50; step++) {
      expect(await life.write('d')).not.toContain(SEGMENT);
      life.directory.flushSome();
      await turn();
      expect(journalsOf(life.disk).length).toBeLessThan(3);
    }
    for (let step = 0; step < 50; step++) await life.write('e');
    expect(journalsOf(life.disk)).toHaveLength(5);
    expect(open(life, 2).acceptsNow(100)).toBe(false);
    cutPower(life);
    expect(reopened(life).logEndOffset).toBe(103);
  });

  test('stay if the sync of a segment fails', async () => {
    const life = await journaled({ count: 1 });
    life.disk.fail({ operation: 'datasync', path: /orders-0/ });
    await life.log.flush();
    expect(life.log.state).toBe('offline');
    await life.directory.close(new Map());
    expect(journalsOf(life.disk)).toHaveLength(1);
  });
});

describe('an offline log', () => {
  /** Fills many journal files. Returns how often the log had to sync its own segment. */
  async function keepWriting({ disk, directory }, log) {
    let ownSyncs = 0;
    const count = (what, path) => what === 'datasync' && path.endsWith('.log') && ownSyncs++;
    for (let step = 0; step < 100; step++) {
      disk.operationListeners.add(count);
      appendValues(log, ['other']);
      await log.sync();
      disk.operationListeners.delete(count);
      directory.flushSome();
      await turn();
    }
    return ownSyncs;
  }

  test.each([
    undefined,
    { operation: 'datasync', path: /journal.*tmp/ },
    { operation: 'write', path: /journal.*tmp/, code: 'FULL' },
  ])('keeps only its own entries, and gets them back (fault: %o)', async (fault) => {
    const life = await journaled({ journalBackedBytesMax: 1000 });
    life.disk.fail({ operation: 'datasync', path: /orders-0/ });
    await life.log.flush();
    if (fault !== undefined) life.disk.fail(fault);
    expect(await keepWriting(life, life.directory.log('orders-1'))).toBe(0);
    expect(journalsOf(life.disk).length).toBeLessThan(3);
    expect(Buffer.from(life.disk.contents(JOURNAL)).includes('other')).toBe(false);
    cutPower(life);
    acceptLogDataLoss(life.disk.port(), '/data', ['orders-0']);
    const next = begin(life.disk);
    expect(await valuesOf(open(next, 0, TOPIC_ID))).toEqual(['a', 'b', 'c']);
    expect(await valuesOf(open(next, 1, TOPIC_ID))).toHaveLength(103);
  });

  test('stays damaged if its entry is, and brings back nothing that another log has truncated', async () => {
    const life = await journaled();
    await life.write('last');
    cutPower(life);
    life.disk.flipBit(JOURNAL, Buffer.from(life.disk.contents(JOURNAL)).lastIndexOf('last'), 1);
    for (let starts = 0; starts < 4; starts++) {
      const next = begin(life.disk, 1000);
      expect(kindOf(() => open(next, 1, TOPIC_ID))).toBe('corrupt');
      const log = open(next, 0, TOPIC_ID);
      if (starts === 0) log.truncateTo(at(1));
      expect(await valuesOf(log)).toEqual(['a']);
      await keepWriting(next, open(next, 2, TOPIC_ID));
      expect(journalsOf(life.disk).length).toBeLessThan(4);
      cutPower(next);
    }
  });
});

test.each([
  ['a truncation', ({ log }) => log.truncateTo(at(1)), ['a']],
  [
    'a truncation whose first release fails',
    ({ log, disk }) => {
      disk.fail({ operation: 'datasync', path: /journal/ });
      log.truncateTo(at(1));
    },
    ['a'],
  ],
  ['a truncation of the whole segment', ({ log }) => log.truncateTo(at(0)), []],
  ['a restart of the log', ({ log }) => log.truncateFullyAndStartAt(at(0)), []],
  [
    'a new log with the same id',
    async (life) => {
      await life.directory.delete('orders-0', TOPIC_ID);
      const log = open(life, 0, TOPIC_ID);
      await log.prepareForAppends();
      appendValues(log, ['n']);
      await log.sync();
    },
    ['n'],
  ],
])('no entry outlives %s', async (_, change, left) => {
  const life = await journaled();
  await Promise.resolve(change(life));
  await turn();
  cutPower(life);
  const next = begin(life.disk);
  expect(await valuesOf(open(next, 0, TOPIC_ID))).toEqual(left);
  expect(next.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(false);
});

test('a truncation that only the page cache had at a kill cannot hide later records', async () => {
  const life = await journaled({ count: 1 });
  await life.log.flush();
  await life.directory.checkpoint(new Map([['orders-0', at(1)]]));
  life.directory.flushSome();
  await turn();
  die(life);
  const file = life.disk.port().open(SEGMENT, 'existing');
  file.truncate(file.size() / 3);
  const next = begin(life.disk);
  const log = open(next, 0, TOPIC_ID);
  appendValues(log, ['n']);
  await log.sync();
  cutPower(next);
  expect(await valuesOf(reopened(next))).toEqual(['a', 'n']);
});

describe('damage', () => {
  test('to an entry marks its log as truncated, even if it was the last one of that log', async () => {
    const life = await journaled();
    cutPower(life);
    life.disk.flipBit(JOURNAL, Math.floor(life.disk.contents(JOURNAL).length * 0.7), 1);
    const { directory } = begin(life.disk);
    expect([0, 1].map((n) => directory.wasTruncated(`orders-${n}`, TOPIC_ID))).toEqual([
      true,
      false,
    ]);
  });

  async function stopOffline(life, name) {
    life.directory.noteOffline(name, TOPIC_ID);
    await life.directory.writeFailedLogs();
    cutPower(life);
  }

  const flip = (life, value) =>
    life.disk.flipBit(JOURNAL, Buffer.from(life.disk.contents(JOURNAL)).lastIndexOf(value), 1);

  test.each([
    ['first', 'abc'],
    ['last', 'abcfirst'],
  ])(
    'to the only copy of a record (%s) keeps its log closed until the loss is accepted',
    async (value, left) => {
      const life = await journaled();
      for (const one of ['first', 'last']) await life.write(one);
      cutPower(life);
      flip(life, value);
      expect(overlayJournalOnDisk(life.disk.port(), '/data').damaged).toEqual(
        new Set(['/data/orders-1']),
      );
      const next = begin(life.disk);
      expect(await valuesOf(open(next, 0, TOPIC_ID))).toHaveLength(5);
      expect(kindOf(() => open(next, 1, TOPIC_ID))).toBe('corrupt');
      await stopOffline(next, 'orders-1');
      acceptLogDataLoss(life.disk.port(), '/data', ['orders-1']);
      for (let starts = 0; starts < 2; starts++) {
        const later = begin(life.disk);
        expect((await valuesOf(open(later, 1, TOPIC_ID))).join('')).toBe(left);
        cutPower(later);
        writeFailedLogs(life.disk.port(), '/data', new Map());
      }
    },
  );

  test('that looks like a torn end can be accepted only for a log that it keeps closed', async () => {
    const life = await journaled();
    await life.directory.checkpoint(new Map([['orders-1', at(3)]]));
    die(life);
    life.disk.shorten(JOURNAL, life.disk.contents(JOURNAL).length - 10);
    const next = begin(life.disk);
    expect(next.directory.wasTruncated('orders-0', TOPIC_ID)).toBe(true);
    expect(kindOf(() => open(next, 1, TOPIC_ID))).toBe('corrupt');
    await stopOffline(next, 'orders-1');
    const accept = (name) => acceptLogDataLoss(life.disk.port(), '/data', [name]);
    expect(() => accept('orders-0')).toThrow('(offline logs: orders-1)');
    accept('orders-1');
    expect(await valuesOf(open(begin(life.disk), 1, TOPIC_ID))).toEqual(['a', 'b']);
  });

  test('does no harm if the segment has the record', async () => {
    const life = await journaled({ count: 1 });
    await life.write('last');
    passSeconds(life, 4);
    die(life);
    flip(life, 'last');
    expect(await valuesOf(reopened(life))).toEqual(['a', 'b', 'c', 'last']);
  });

  test('is noticed below the recovery point if the journal is missing', async () => {
    const life = await journaled();
    await life.directory.checkpoint(new Map([['orders-0', at(3)]]));
    cutPower(life);
    life.disk.port().remove(JOURNAL);
    expect(kindOf(() => reopened(life))).toBe('corrupt');
  });

  test('to a release does not let old entries replace newer records', async () => {
    const life = await journaled();
    const beforeRelease = life.disk.contents(JOURNAL).length;
    life.log.truncateTo(at(1));
    await turn();
    const large = 'x'.repeat(200_000);
    await life.write(large);
    cutPower(life);
    life.disk.shorten(JOURNAL, beforeRelease);
    expect(await valuesOf(reopened(life))).toEqual(['a', large]);
  });
});
