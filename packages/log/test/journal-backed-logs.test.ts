/**
 * Logs whose first records are in the journal of the data directory. Synced records must survive
 * any shutdown or crash, whether or not the log had its own files by then. Missing ones must be
 * reported.
 */
import { acceptLogDataLoss } from '#compiled/tools/accept-loss';
import { describe, expect, test } from 'vitest';
import { uuid } from '@relevo/base/ids';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { begin, die, open } from './lives.ts';
import type { Life } from './lives.ts';
import { NOW_MS, appendValues, at, batch, kindOf, newDisk, readValues } from './support.ts';

const OTHER_ID = uuid('B'.repeat(22));
const JOURNAL = '/data/young-logs.1';

const directories = (disk: SimulatedDisk): string[] =>
  disk
    .port()
    .list('/data')
    .flatMap(({ name }) => (name.startsWith('orders-') ? [name] : []));

const settled = async (log: PartitionLog): Promise<void> => {
  await log.flush();
  expect(log.isInJournal).toBe(false);
};

/** Two logs with records that are only in the journal, durably. */
async function journalBacked(): Promise<Life> {
  const life = begin(newDisk());
  const logs = [open(life, 0), open(life, 1)];
  for (const log of logs) appendValues(log, ['a', 'b']);
  await Promise.all(logs.map((log) => log.sync()));
  expect(directories(life.disk)).toEqual([]);
  return life;
}

describe('a journal-backed log', () => {
  test.each(['kill', 'power cut', 'close'] as const)(
    'keeps its records after a %s',
    async (end) => {
      const life = await journalBacked();
      if (end === 'close') await life.directory.close(new Map());
      die(life);
      if (end === 'power cut') life.disk.crash();
      const next = begin(life.disk);
      expect(next.directory.lost).toEqual([]);
      for (const partition of [0, 1]) {
        expect([...(await readValues(open(next, partition))).values()]).toEqual(['a', 'b']);
      }
    },
  );

  test('gets its own files, and then the journal is deleted', async () => {
    const life = await journalBacked();
    for (const partition of [0, 1]) {
      const log = life.directory.log(`orders-${partition}`);
      if (log === undefined) throw new Error('the log must be open');
      await settled(log);
      appendValues(log, ['c']);
      await log.sync();
    }
    life.directory.flushSome();
    await new Promise(setImmediate);
    expect(life.disk.port().exists(JOURNAL)).toBe(false);
    die(life);
    life.disk.crash();
    const next = begin(life.disk);
    expect([...(await readValues(open(next, 1))).values()]).toEqual(['a', 'b', 'c']);
  });

  test('gets its own files before it may have gaps', async () => {
    const life = await journalBacked();
    const log = life.directory.log('orders-0');
    await log?.allowGapsBelow(at(20));
    expect(log?.isInJournal).toBe(false);
    log?.appendAsFollower(batch({ values: ['c'], baseOffset: 10, leaderEpoch: 0 }), NOW_MS);
    await log?.sync();
    die(life);
    life.disk.crash();
    expect([...(await readValues(open(begin(life.disk), 0)))]).toEqual([
      [0, 'a'],
      [1, 'b'],
      [10, 'c'],
    ]);
  });

  test('gets its files from flushSome: first a hundred logs, then a few per call', async () => {
    const life = begin(newDisk());
    const logs = Array.from({ length: 120 }, (_, partition) => open(life, partition));
    for (const log of logs) appendValues(log, ['a']);
    await Promise.all(logs.map((log) => log.sync()));
    const own: number[] = [];
    for (let call = 0; call < 4; call++) {
      life.directory.flushSome();
      await new Promise(setImmediate);
      own.push(directories(life.disk).length);
    }
    expect(own).toEqual([0, 100, 105, 110]);
  });

  test('gets its own files immediately if it grows large or needs a second segment', async () => {
    const life = begin(newDisk());
    const large = open(life, 0);
    appendValues(large, ['x'.repeat(20_000)]);
    await new Promise(setImmediate);
    expect(large.isInJournal).toBe(false);
    const tiny = open(life, 1, uuid('A'.repeat(22)), 150);
    appendValues(tiny, ['a', 'b', 'c', 'd']);
    expect(tiny.segments.length).toBeGreaterThan(1);
    await Promise.all([large.sync(), tiny.sync()]);
    die(life);
    life.disk.crash();
    const next = begin(life.disk);
    expect((await readValues(open(next, 0))).size).toBe(1);
    expect([...(await readValues(open(next, 1, undefined, 150))).values()].join('')).toBe('abcd');
  });

  test('stays in the journal until the name of its own directory is durable', async () => {
    let changes = 1;
    // For each name change: only this one survives, or only this one is lost.
    for (let choice = 0; choice < 2 * changes; choice++) {
      const life = begin(newDisk());
      const log = open(life, 0, undefined, 150);
      appendValues(log, ['a']);
      await log.sync();
      expect(directories(life.disk)).toEqual([]);
      // From here on no sync completes, so no name becomes durable.
      life.disk.hang();
      appendValues(log, ['b', 'c']);
      await new Promise(setImmediate);
      expect(directories(life.disk)).toEqual(['orders-0']);
      die(life);
      changes = life.disk.image.pendingNames;
      const one = choice % changes;
      life.disk.crashKeeping((change) => (change === one) === choice < changes, 'loseAll');
      life.disk.unhang();
      const next = begin(life.disk);
      expect(next.directory.lost, `${choice}`).toEqual([]);
      const values = [...(await readValues(open(next, 0, undefined, 150))).values()];
      expect(values[0], `${choice}`).toBe('a');
    }
    expect(changes).toBeGreaterThanOrEqual(2);
  });

  test('does not come back after it was deleted, not even in a new log with its name', async () => {
    const life = await journalBacked();
    await life.directory.delete('orders-0', uuid('A'.repeat(22)));
    const other = open(life, 0, OTHER_ID);
    appendValues(other, ['of another topic']);
    await other.sync();
    die(life);
    life.disk.crash();
    const next = begin(life.disk);
    expect([...(await readValues(open(next, 0, OTHER_ID))).values()]).toEqual(['of another topic']);
  });

  test.each(['deleted', 'lost'])(
    'does not come back when its own directory is %s while others need the journal',
    async (how) => {
      const life = await journalBacked();
      const log = life.directory.log('orders-0');
      if (log === undefined) throw new Error('the log must be open');
      await settled(log);
      await log.sync();
      await new Promise(setImmediate);
      if (how === 'deleted') await life.directory.delete('orders-0', uuid('A'.repeat(22)));
      die(life);
      if (how === 'lost') life.disk.port().removeTree('/data/orders-0');
      const next = begin(life.disk);
      expect(next.directory.partitions.map(({ name }) => name)).toEqual(['orders-1']);
      expect(kindOf(() => open(next, 0))).toBe(how === 'lost' ? 'corrupt' : 'no error');
      expect([...(await readValues(open(next, 1))).values()]).toEqual(['a', 'b']);
    },
  );

  test('goes offline if the journal cannot be synced, and is not trusted afterwards', async () => {
    const life = begin(newDisk());
    const log = open(life, 0);
    appendValues(log, ['a']);
    life.disk.fail({ operation: 'datasync', path: /young-logs/ });
    await expect(log.sync()).rejects.toThrow(/a sync failed/);
    expect(log.state).toBe('offline');
    const later = open(life, 1);
    appendValues(later, ['b']);
    await later.sync();
    await new Promise(setImmediate);
    die(life);
    const next = begin(life.disk);
    expect(kindOf(() => open(next, 0))).toBe('corrupt');
    expect(kindOf(() => open(next, 1))).toBe('no error');
    die(next);
    acceptLogDataLoss(life.disk.port(), '/data', ['orders-0']);
    expect([...(await readValues(open(begin(life.disk), 0))).values()]).toEqual(['a']);
  });

  test('rejects a record when the disk is full and accepts the next one', async () => {
    const life = begin(newDisk());
    const log = open(life, 0);
    appendValues(log, ['a']);
    await log.sync();
    life.disk.fail({ operation: 'write', path: /young-logs/, code: 'FULL' });
    expect(kindOf(() => appendValues(log, ['b']))).toBe('diskFull');
    appendValues(log, ['c']);
    await log.sync();
    die(life);
    life.disk.crash();
    expect([...(await readValues(open(begin(life.disk), 0))).values()]).toEqual(['a', 'c']);
  });
});

test('incomplete files of a log are deleted immediately when the disk is full', async () => {
  const life = await journalBacked();
  const log = life.directory.log('orders-0');
  life.disk.fail({ operation: 'write', path: /orders-0.*tmp/, code: 'FULL', times: 2 });
  await log?.flush();
  expect(log?.isInJournal).toBe(true);
  expect(directories(life.disk)).toEqual([]);
  life.disk.clearFaults();
  await log?.flush();
  expect(directories(life.disk)).toEqual(['orders-0']);
});

test('durable-logs can be updated if its changes file is missing', async () => {
  const life = begin(newDisk());
  const log = open(life, 0);
  appendValues(log, ['a']);
  await log.sync();
  die(life);
  const port = life.disk.port();
  port.remove('/data/durable-logs.changes');
  port.syncDirectoryNow('/data');
  const next = begin(life.disk);
  const other = open(next, 1);
  appendValues(other, ['b']);
  await other.sync();
  expect(other.state).toBe('online');
});

test('a missing first segment is noticed as soon as there is a second one', async () => {
  const life = begin(newDisk());
  const log = open(life, 0, undefined, 100);
  for (const value of ['a', 'b', 'c']) appendValues(log, [value.padEnd(80, value)]);
  await log.sync();
  expect(log.segments.length).toBeGreaterThan(1);
  await new Promise(setImmediate);
  die(life);
  life.disk.crash();
  const port = life.disk.port();
  port.remove('/data/orders-0/00000000000000000000.log');
  port.syncDirectoryNow('/data/orders-0');
  expect(kindOf(() => open(begin(life.disk), 0))).toBe('corrupt');
});

describe('missing or damaged journal data', () => {
  const flipped = (life: Life, position: number): void => {
    const file = life.disk.port().open(JOURNAL, 'existing');
    const byte = new Uint8Array(1);
    file.readSync(byte, position);
    file.write(
      byte.map((value) => value ^ 4),
      position,
    );
    file.datasyncNow();
    file.close();
  };

  test('only damages the log that it belongs to', async () => {
    const life = await journalBacked();
    const bytes = life.disk.contents(JOURNAL);
    die(life);
    flipped(life, Math.floor(bytes.length / 8));
    const next = begin(life.disk);
    expect(kindOf(() => open(next, 0))).toBe('corrupt');
    expect([...(await readValues(open(next, 1))).values()]).toEqual(['a', 'b']);
    await next.directory.forget('orders-0');
    expect(open(next, 0).logEndOffset).toBe(0);
  });

  test('does not affect a log that begins later, even if it is unknown whose it was', async () => {
    const life = await journalBacked();
    die(life);
    flipped(life, life.disk.contents(JOURNAL).length - 5);
    const next = begin(life.disk);
    const later = open(next, 2);
    appendValues(later, ['c']);
    await later.sync();
    die(next);
    const last = begin(life.disk);
    expect([0, 2].map((n) => kindOf(() => open(last, n)))).toEqual(['corrupt', 'no error']);
  });

  test('is damage if the whole journal is missing, even for new logs', async () => {
    const life = await journalBacked();
    die(life);
    life.disk.port().remove(JOURNAL);
    const next = begin(life.disk);
    expect(next.directory.lost.map(({ name }) => name)).toEqual(['orders-0', 'orders-1']);
    expect(kindOf(() => open(next, 0))).toBe('corrupt');
  });

  test('is damage below the recovery point, even if it looks like a power cut', async () => {
    const life = await journalBacked();
    await life.directory.checkpoint(new Map([0, 1].map((n) => [`orders-${n}`, at(2)])));
    die(life);
    const file = life.disk.port().open(JOURNAL, 'existing');
    file.truncate(file.size() - 30);
    file.datasyncNow();
    const next = begin(life.disk);
    expect(kindOf(() => open(next, 0))).toBe('no error');
    expect(kindOf(() => open(next, 1))).toBe('corrupt');
  });

  test('marks all logs as cut that may have lost records in a power cut', async () => {
    const life = await journalBacked();
    die(life);
    const size = life.disk.contents(JOURNAL).length;
    life.disk.shorten(JOURNAL, size - 30);
    const owner = uuid('A'.repeat(22));
    const next = begin(life.disk);
    open(next, 0);
    open(next, 1);
    expect([0, 1].map((n) => next.directory.wasTruncated(`orders-${n}`, owner))).toEqual([
      true,
      true,
    ]);
  });
});

test('after a restart on a full disk, a journal-backed log waits for space and then has its records', async () => {
  const life = await journalBacked();
  die(life);
  life.disk.fail({ operation: 'write', path: /young-logs/, code: 'FULL' });
  const next = begin(life.disk);
  life.disk.fail({ operation: 'write', path: /orders-0/, code: 'FULL' });
  expect(kindOf(() => open(next, 0))).toBe('diskFull');
  life.disk.clearFaults();
  expect([...(await readValues(open(next, 0))).values()]).toEqual(['a', 'b']);
});
