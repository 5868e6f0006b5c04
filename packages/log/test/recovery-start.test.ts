import { describe, expect, test } from 'vitest';
import { bytesEqual } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { runStepsInTimeSlices } from '#compiled/files/steps';
import { PartitionLog } from '#compiled/partition/partition-log';
import { CompactionGaps } from '#compiled/files/gaps';
import { classifyInvalidTailSteps } from '#compiled/recovery/torn-tail';
import { crc32c } from '@relevo/record/crc32c';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  TOPIC_ID,
  at,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
  readAll,
  recordingLogger,
  value,
} from './support.ts';

const SEGMENT_BYTES = 256 * 1024;
const SETTINGS = config({ segmentBytes: SEGMENT_BYTES, indexIntervalBytes: 1024 });

const files = (disk: SimulatedDisk, suffix: string): string[] =>
  disk
    .port()
    .list(DIRECTORY)
    .map(({ name }) => name)
    .filter((name) => name.endsWith(suffix));

/** Appends about this many bytes, in batches of one producer. */
function grow(log: PartitionLog, bytes: number, leader = 0): void {
  const until = log.sizeBytes + bytes;
  while (log.sizeBytes < until) {
    const sequence = log.logEndOffset;
    const one = batch({ valueBytes: 900, producer: 5, sequence, timestampMs: NOW_MS + sequence });
    log.appendAsLeader(one, epoch(leader), NOW_MS);
  }
}

/** A log with a recovery start that covers most of it, below the recovery point. */
async function grown(disk: SimulatedDisk): Promise<{ readonly log: PartitionLog; at: Offset }> {
  const log = openLog(disk, { config: SETTINGS });
  grow(log, 100_000);
  await log.advanceRecoveryPoint(log.logEndOffset);
  grow(log, 50_000, 1);
  await log.advanceRecoveryPoint(log.logEndOffset);
  grow(log, 5_000, 2);
  await log.advanceRecoveryPoint(log.logEndOffset);
  await log.sync();
  return { log, at: log.recoveryPoint };
}

/** Counts the bytes that are read from segment files. */
function counting(disk: Disk): { readonly disk: Disk; readonly bytes: () => number } {
  let bytes = 0;
  const open = (path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile => {
    const file = disk.open(path, mode);
    if (!path.endsWith('.log')) return file;
    return new Proxy(file, {
      get: (target, name) => {
        if (name === 'readSync') {
          return (into: Uint8Array, position: number) => {
            const length = target.readSync(into, position);
            bytes += length;
            return length;
          };
        }
        const found: unknown = Reflect.get(target, name);
        return typeof found === 'function' ? found.bind(target) : found;
      },
    });
  };
  const counted = new Proxy(disk, {
    get: (target, name) => {
      if (name === 'open') return open;
      const found: unknown = Reflect.get(target, name);
      return typeof found === 'function' ? found.bind(target) : found;
    },
  });
  return { disk: counted, bytes: () => bytes };
}

async function expectSame(found: PartitionLog, log: PartitionLog): Promise<void> {
  expect(found.logEndOffset).toBe(log.logEndOffset);
  expect(found.epochEntries).toEqual(log.epochEntries);
  expect(bytesEqual(found.producerSnapshot(), log.producerSnapshot())).toBe(true);
  const [is, was] = [await readAll(found), await readAll(log)];
  expect(is.length).toBe(was.length);
  for (const [index, bytes] of is.entries())
    expect(bytesEqual(bytes, was[index] ?? value(1))).toBe(true);
}

describe('a recovery start', () => {
  test('lets recovery skip everything below it', async () => {
    const disk = newDisk();
    const { log, at: recoveryPoint } = await grown(disk);
    expect(files(disk, '.recovery').length).toBeGreaterThan(0);
    const { disk: counted, bytes } = counting(disk.port());
    const found = openLog(counted, { config: SETTINGS, recoveryPoint });
    // Only the start of the file, for the first timestamp, and what follows the last recovery
    // start.
    expect(bytes()).toBeLessThan(100_000);
    await expectSame(found, log);
    for (const timestamp of [NOW_MS, NOW_MS + 40, NOW_MS + 120]) {
      const actual = await found.offsetForTimestamp(timestamp, found.logEndOffset);
      expect(actual).toEqual(await log.offsetForTimestamp(timestamp, log.logEndOffset));
    }
  });

  test('is optional: if it is damaged or missing, the whole segment is read', async () => {
    const disk = newDisk();
    const { log, at: recoveryPoint } = await grown(disk);
    for (const name of files(disk, '.recovery').slice(0, -1))
      disk.port().remove(`${DIRECTORY}/${name}`);
    const [name = ''] = files(disk, '.recovery');
    const path = `${DIRECTORY}/${name}`;
    const { length } = disk.contents(path);
    for (let place = 0; place < length; place += 37) {
      disk.flipBit(path, place, 3);
      const logger = recordingLogger();
      const found = openLog(disk, { config: SETTINGS, recoveryPoint }, { logger });
      expect(found.logEndOffset).toBe(log.logEndOffset);
      expect(logger.lines.map(({ event }) => event)).toContain('ignored a damaged .recovery file');
      disk.flipBit(path, place, 3);
    }
    disk.port().remove(path);
    await expectSame(openLog(disk, { config: SETTINGS, recoveryPoint }), log);
  });

  test('is ignored if it does not match the log', async () => {
    const disk = newDisk();
    const { log, at: recoveryPoint } = await grown(disk);
    const other = newDisk(2);
    const otherLog = openLog(other, { config: SETTINGS });
    grow(otherLog, 155_000, 7);
    await otherLog.advanceRecoveryPoint(otherLog.logEndOffset);
    for (const name of files(disk, '.recovery')) disk.port().remove(`${DIRECTORY}/${name}`);
    const [name = ''] = files(other, '.recovery');
    const file = disk.port().open(`${DIRECTORY}/${name}`, 'create');
    file.write(other.contents(`${DIRECTORY}/${name}`), 0);
    const logger = recordingLogger();
    const found = openLog(disk, { config: SETTINGS, recoveryPoint }, { logger });
    await expectSame(found, log);
  });

  test('is deleted if it is above the recovery point', async () => {
    const disk = newDisk();
    const log = openLog(disk, { config: SETTINGS });
    grow(log, 60_000);
    await log.sync();
    const synced = log.logEndOffset;
    grow(log, 60_000);
    await log.advanceRecoveryPoint(synced);
    const [name] = files(disk, '.recovery');
    expect(name).toBe(`${String(log.logEndOffset).padStart(20, '0')}.recovery`);
    disk.crashKeeping(() => true, 'loseAll');
    const found = openLog(disk, { config: SETTINGS, recoveryPoint: synced });
    expect(found.logEndOffset).toBe(synced);
    expect(files(disk, '.recovery')).toEqual([]);
  });

  test('is deleted by a truncation below it, even while it is being written', async () => {
    const disk = newDisk();
    const { log } = await grown(disk);
    grow(log, 60_000, 2);
    const end = log.logEndOffset;
    const advancing = log.advanceRecoveryPoint(at(end - 1));
    await Promise.resolve();
    log.truncateTo(at(20));
    await advancing;
    await log.sync();
    expect(files(disk, '.recovery')).toEqual([]);
    grow(log, 120_000, 3);
    await log.advanceRecoveryPoint(log.logEndOffset);
    await expectSame(openLog(disk, { config: SETTINGS, recoveryPoint: log.recoveryPoint }), log);
  });
});

describe('the recovery point', () => {
  test('is not raised above the log end at the time of the call', async () => {
    const disk = newDisk();
    const log = openLog(disk, { config: config({ segmentBytes: 3_000 }) });
    grow(log, 4_000);
    await log.sync();
    disk.hang();
    grow(log, 1_000);
    const upTo = log.logEndOffset;
    // A follower may know a high watermark above its own log end.
    const advancing = log.advanceRecoveryPoint(at(1_000));
    await Promise.resolve();
    grow(log, 9_000, 4);
    const syncing = log.sync();
    disk.unhang();
    await Promise.all([advancing, syncing]);
    expect(log.recoveryPoint).toBe(upTo);
    // Epochs that are missing in the epoch file come from the log.
    disk.crash();
    const found = openLog(disk, { config: config({ segmentBytes: 3_000 }), recoveryPoint: upTo });
    expect(found.epochEntries).toEqual(log.epochEntries);
  });

  test('is not raised if the log is truncated in the meantime', async () => {
    const disk = newDisk();
    const log = openLog(disk, { config: config({ segmentBytes: 3_000 }) });
    grow(log, 9_000);
    disk.hang();
    const advancing = log.advanceRecoveryPoint(log.logEndOffset);
    await Promise.resolve();
    log.truncateTo(at(2));
    grow(log, 9_000, 4);
    const syncing = log.sync();
    disk.unhang();
    await Promise.allSettled([advancing, syncing]);
    expect(log.recoveryPoint).toBeLessThanOrEqual(2);
    await log.advanceRecoveryPoint(log.logEndOffset);
    expect(log.recoveryPoint).toBe(log.logEndOffset);
  });
});

describe('work in steps', () => {
  test('a recovery pauses regularly and has the same result', async () => {
    const disk = newDisk();
    const log = openLog(disk, { config: config({ segmentBytes: 2 ** 24 }) });
    const one = batch({ valueBytes: 1 });
    for (let count = 0; count < 12_000; count++) {
      log.appendAsLeader(one.slice(), epoch(0), NOW_MS);
    }
    await log.sync();
    let turns = 0;
    const steps = PartitionLog.openSteps(
      {
        directory: DIRECTORY,
        topicId: TOPIC_ID,
        config: config(),
        cleanShutdown: false,
        nowMs: NOW_MS,
      },
      { disk: disk.port(), crc32c, logger: recordingLogger() },
    );
    const pace = {
      yieldIfDue: (): undefined => {
        turns++;
      },
    };
    const found = await runStepsInTimeSlices(steps, pace);
    expect(turns).toBeGreaterThan(12);
    expect(found.logEndOffset).toBe(log.logEndOffset);
    expect(bytesEqual(found.producerSnapshot(), log.producerSnapshot())).toBe(true);
  });

  test('a torn tail is checked in pieces, without reading the file many times', () => {
    const disk = newDisk();
    disk.port().makeDirectory(DIRECTORY);
    const path = `${DIRECTORY}/00000000000000000000.log`;
    const { disk: counted, bytes } = counting(disk.port());
    const file = counted.open(path, 'create');
    const size = 3 * 2 ** 20;
    // Every second byte looks like the start of a batch.
    file.write(
      Uint8Array.from({ length: size }, (_, place) => 1 + (place % 2)),
      0,
    );
    let steps = 0;
    const judging = classifyInvalidTailSteps({
      file,
      position: 0,
      fileBytes: size,
      expected: at(0),
      gaps: new CompactionGaps(),
      crc32c,
    });
    for (let next = judging.next(); next.done !== true; next = judging.next()) {
      next.value.now();
      steps++;
    }
    expect(steps).toBeGreaterThan(12);
    expect(bytes()).toBeLessThan(10 * size);
  });
});
