import { describe, expect, test } from 'vitest';
import { LogError } from '#compiled/files/log-error';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import type { LogErrorKind } from '#compiled/files/log-error';
import {
  at,
  appendValues,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
  readAll,
  readValues,
  NOW_MS,
  DIRECTORY,
  OTHER_TOPIC_ID,
} from './support.ts';

const failsWith = (kind: LogErrorKind): unknown => expect.objectContaining({ kind });

describe('appending and reading', () => {
  test('appended records are read in order, with offsets from 0 (L1)', async () => {
    const log = openLog(newDisk());
    expect(appendValues(log, ['a', 'b', 'c'])).toEqual([0, 1, 2]);
    expect(log.logEndOffset).toBe(3);
    expect([...(await readValues(log))]).toEqual([
      [0, 'a'],
      [1, 'b'],
      [2, 'c'],
    ]);
  });

  test('batches are stored unchanged except for base offset and epoch', async () => {
    const log = openLog(newDisk());
    const original = batch({ count: 3 });
    appendValues(log, ['first'], 4);
    const result = log.appendAsLeader(original.slice(), epoch(5), NOW_MS);
    expect(result).toEqual({
      kind: 'appended',
      baseOffset: 1,
      nextOffset: 4,
      bytes: original.length,
    });
    const [, stored] = await readAll(log);
    expect(stored?.subarray(16)).toEqual(original.subarray(16));
    expect([...(stored?.subarray(0, 8) ?? [])]).toEqual([0, 0, 0, 0, 0, 0, 0, 1]);
    expect([...(stored?.subarray(12, 16) ?? [])]).toEqual([0, 0, 0, 5]);
  });

  test('a read starts with the batch that contains its offset and returns complete batches', async () => {
    const log = openLog(newDisk());
    const sizes: number[] = [];
    for (let index = 0; index < 10; index++) {
      const result = log.appendAsLeader(batch({ count: 5, valueBytes: 100 }), epoch(0), NOW_MS);
      if (result.kind === 'appended') sizes.push(result.bytes);
    }
    const size = sizes[0] ?? 0;
    for (let from = 0; from < 50; from++) {
      const first = Math.floor(from / 5);
      for (const [maxBytes, atLeastOne, count] of [
        [size * 3, true, 3],
        [size * 3 + 10, true, 3],
        [size, false, 1],
        [size - 1, false, 0],
        [size - 1, true, 1],
        [0, true, 1],
        [0, false, 0],
        [2 ** 20, false, 10],
      ] as const) {
        const slice = await log.read(at(from), maxBytes, log.logEndOffset, atLeastOne);
        expect(slice.length).toBe(size * Math.min(count, 10 - first));
        if (slice.length > 0) expect(slice[7]).toBe(first * 5);
      }
    }
  });

  test('batches that reach above the limit are not read', async () => {
    const log = openLog(newDisk());
    for (let index = 0; index < 3; index++)
      log.appendAsLeader(batch({ count: 5 }), epoch(0), NOW_MS);
    const until = async (upTo: number): Promise<number> =>
      (await readAll(log, 0, 2 ** 20, at(upTo))).length;
    expect(await until(0)).toBe(0);
    expect(await until(4)).toBe(0);
    expect(await until(5)).toBe(1);
    expect(await until(14)).toBe(2);
    expect(await until(15)).toBe(3);
    expect(await until(99)).toBe(3);
  });

  test('a read outside the log throws, a read at its end returns nothing', async () => {
    const log = openLog(newDisk());
    appendValues(log, ['a', 'b']);
    expect(await log.read(at(2), 100, at(2), true)).toEqual(new Uint8Array(0));
    expect(() => log.read(at(3), 100, at(2), true)).toThrow(LogError);
    log.deleteRecordsBefore(at(1));
    expect(() => log.read(at(0), 100, at(2), true)).toThrowError(/has offsets 1 to 2, not 0/);
  });

  test('reads are synchronous for recent writes and asynchronous for data from disk', async () => {
    const disk = newDisk();
    const log = openLog(disk);
    appendValues(log, ['a']);
    expect(log.read(at(0), 100, at(1), true)).toBeInstanceOf(Uint8Array);
    await log.close();
    const again = openLog(disk, { cleanShutdown: true });
    expect(again.read(at(0), 100, at(1), true)).toBeInstanceOf(Promise);
    appendValues(again, ['b']);
    expect(again.read(at(1), 100, at(2), true)).toBeInstanceOf(Uint8Array);
    expect([...(await readValues(again))]).toEqual([
      [0, 'a'],
      [1, 'b'],
    ]);
  });

  test.each<[string, () => Uint8Array, LogErrorKind]>([
    ['too large', () => batch({ valueBytes: 2000 }), 'tooLarge'],
    ['cut off', () => batch().subarray(0, 70), 'badBatch'],
    ['too long', () => Uint8Array.from([...batch(), 1]), 'badBatch'],
    ['empty', () => new Uint8Array(0), 'badBatch'],
  ])('a batch that is %s is rejected and the log is unchanged', (_, make, kind) => {
    const limits = { maxMessageBytes: 1000 };
    const log = openLog(newDisk(), { config: config(limits) });
    appendValues(log, ['a']);
    expect(() => log.appendAsLeader(make(), epoch(0), NOW_MS)).toThrowError(
      failsWith(kind) as Error,
    );
    expect(log.logEndOffset).toBe(1);
    expect(appendValues(log, ['b'])).toEqual([1]);
  });

  test('with LogAppendTime the leader’s clock is used', async () => {
    const log = openLog(newDisk(), { config: config({ timestampType: 'LogAppendTime' }) });
    log.appendAsLeader(batch({ timestampMs: 5 }), epoch(0), NOW_MS);
    expect(log.latestTimestamp).toBe(NOW_MS);
    expect(await log.offsetForTimestamp(NOW_MS, at(1))).toMatchObject({
      offset: 0,
      timestamp: NOW_MS,
    });
    const follower = openLog(newDisk());
    const [bytes] = await readAll(log);
    expect(follower.appendAsFollower(bytes ?? new Uint8Array(0), NOW_MS).nextOffset).toBe(1);
  });

  test('the directory of another topic is rejected', async () => {
    const disk = newDisk();
    await openLog(disk).close();
    expect(() => openLog(disk, { topicId: OTHER_TOPIC_ID })).toThrowError(
      failsWith('foreign') as Error,
    );
    expect(disk.port().list(DIRECTORY).length).toBeGreaterThan(0);
  });
});

describe('a log whose files are created later', () => {
  const later = (disk: SimulatedDisk): PartitionLog => openLog(disk, { makeLater: true });

  test('has no files before its first append, and can be closed and deleted without', async () => {
    const disk = newDisk();
    const log = later(disk);
    log.beginEpoch(epoch(1));
    await log.sync();
    await log.advanceRecoveryPoint(at(0));
    expect(await log.read(at(0), 100, at(0), true)).toHaveLength(0);
    expect(await log.close()).toBe(true);
    await later(disk).delete();
    expect(disk.port().exists(DIRECTORY)).toBe(false);
  });

  test('gets its files from make, or from an append that does not wait for make', async () => {
    const disk = newDisk();
    const log = later(disk);
    disk.hang();
    const made = log.prepareForAppends();
    appendValues(log, ['a']);
    expect(log.acceptsNow(1)).toBe(true);
    disk.unhang();
    await made;
    appendValues(log, ['b']);
    await log.sync();
    disk.crash();
    expect(await readAll(openLog(disk))).toHaveLength(2);
  });

  test('leaves no files if it is deleted while they are created', async () => {
    const disk = newDisk();
    const log = later(disk);
    disk.hang();
    void log.prepareForAppends();
    const deleted = log.delete();
    disk.unhang();
    await deleted;
    expect(disk.port().exists(DIRECTORY)).toBe(false);
  });

  test('make can be repeated after diskFull; any other error takes the log offline', async () => {
    const disk = newDisk();
    const log = later(disk);
    disk.fail({ operation: 'write', code: 'FULL', path: /partition.metadata/ });
    await expect(log.prepareForAppends()).rejects.toMatchObject({ kind: 'diskFull' });
    expect(log.state).toBe('online');
    disk.fail({ operation: 'open', path: /\.log$/ });
    await expect(log.prepareForAppends()).rejects.toMatchObject({ kind: 'offline' });
    expect(log.state).toBe('offline');
  });
});
