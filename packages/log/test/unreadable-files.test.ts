/**
 * Unreadable files that can be rebuilt never take a log offline, and a failure in one log does not
 * affect others.
 */
import { describe, expect, test } from 'vitest';
import { DiskError } from '@relevo/base/ports';
import { DiskSpaceReserveGuard } from '#compiled/files/disk-space-reserve-guard';
import { LogError } from '#compiled/files/log-error';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { OpenSegmentFileCache } from '#compiled/segment/open-segment-file-cache';
import { TimeIndex } from '#compiled/segment/time-index';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  appendValues,
  at,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
  readValues,
} from './support.ts';

const settings = config({ segmentBytes: 230, indexIntervalBytes: 50, retentionMs: 1000 });

/**
 * Creates a log with ten records in about four segments and closes it cleanly. `open` opens it
 * again, with no index in memory.
 */
async function reopened(): Promise<{ disk: SimulatedDisk; open: () => PartitionLog }> {
  const disk = newDisk();
  const log = openLog(disk, { config: settings });
  for (let index = 0; index < 10; index++) {
    const bytes = batch({ values: [`value ${index}`], timestampMs: NOW_MS + index });
    log.appendAsLeader(bytes, epoch(0), NOW_MS);
  }
  await log.sync();
  await log.advanceRecoveryPoint(at(10));
  await log.close();
  const options = { config: settings, cleanShutdown: true, recoveryPoint: at(10) };
  // Only one old segment is kept open, so the indexes are loaded from their files.
  return { disk, open: () => openLog(disk, options, { cache: new OpenSegmentFileCache(1) }) };
}

/** Makes matching files impossible to open or read. */
const unreadable = (disk: SimulatedDisk, path: RegExp): void => {
  for (const operation of ['open', 'read'] as const) disk.fail({ operation, path, times: 10_000 });
};

describe.each([/\.index$/, /\.timeindex$/, /\.(time)?index$/])('unreadable indexes', (path) => {
  test.each<[string, (log: PartitionLog) => unknown]>([
    ['retention', (log) => expect(log.applyRetention(NOW_MS + 1005, at(10))).toBeGreaterThan(0)],
    ['the latest timestamp', (log) => expect(log.latestTimestamp).toBe(NOW_MS + 9)],
    [
      'a look-up by time',
      async (log) =>
        expect(await log.offsetForTimestamp(NOW_MS + 4, at(10))).toMatchObject({ offset: 4 }),
    ],
    ['reads', async (log) => expect((await readValues(log)).size).toBe(10)],
    ['truncation', (log) => expect(log.truncateTo(at(5))).toBe(5)],
  ])(`do not prevent %s (${path.source})`, async (_, use) => {
    const { disk, open } = await reopened();
    unreadable(disk, path);
    const log = open();
    await use(log);
    expect(log.state).toBe('online');
  });

  test(`do not prevent opening the log after a crash (${path.source})`, async () => {
    const { disk } = await reopened();
    unreadable(disk, path);
    const log = openLog(disk, { config: settings, recoveryPoint: at(10) });
    expect((await readValues(log)).size).toBe(10);
  });

  test(`are replaced (${path.source})`, async () => {
    const { disk, open } = await reopened();
    unreadable(disk, path);
    open().applyRetention(NOW_MS, at(10));
    disk.clearFaults();
    const before = disk.contents(`${DIRECTORY}/00000000000000000000.timeindex`);
    expect(before.length).toBeGreaterThan(0);
  });
});

test.each([/leader-epoch-checkpoint$/, /\.snapshot$/])(
  'an unreadable file that can be rebuilt from the log is rebuilt (%s)',
  async (path) => {
    const { disk } = await reopened();
    unreadable(disk, path);
    const log = openLog(disk, { config: settings, recoveryPoint: at(10) });
    expect((await readValues(log)).size).toBe(10);
    expect(log.epochEntries).toEqual([{ epoch: 0, startOffset: 0 }]);
  },
);

test('an unreadable segment takes its log offline and throws a LogError', async () => {
  for (const use of [
    (log: PartitionLog): unknown => log.applyRetention(NOW_MS + 1005, at(10)),
    (log: PartitionLog): unknown => log.latestTimestamp,
    (log: PartitionLog): unknown => log.truncateTo(at(2)),
  ]) {
    const { disk, open } = await reopened();
    const log = open();
    unreadable(disk, /\.(log|index|timeindex)$/);
    expect(() => use(log)).toThrowError(LogError);
    expect(log.state).toBe('offline');
  }
});

test('retention deletes nothing because of a wrong time index', async () => {
  const { disk, open } = await reopened();
  const path = `${DIRECTORY}/00000000000000000000.timeindex`;
  const index = new TimeIndex(at(0));
  index.append(NOW_MS - 10 ** 9, at(1));
  const file = disk.port().open(path, 'existing');
  file.truncate(0);
  file.write(index.encoded(), 0);
  const log = open();
  expect(log.applyRetention(NOW_MS + 500, at(10))).toBe(0);
  expect(log.applyRetention(NOW_MS + 1005, at(10))).toBeGreaterThan(0);
});

test('appends work if free space cannot be measured', () => {
  const disk = newDisk();
  const port = disk.port();
  let fails = false;
  port.freeBytes = () => {
    if (fails) throw new DiskError('IO', '/data', 'cannot stat');
    return 2 ** 30;
  };
  const space = new DiskSpaceReserveGuard(port, '/data', 0);
  const log = openLog(port, {}, { space });
  fails = true;
  expect(appendValues(log, ['a'])).toEqual([0]);
});
