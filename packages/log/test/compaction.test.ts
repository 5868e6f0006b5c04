/**
 * Compaction: the latest record of each key stays, byte for byte, whatever happens during a pass.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Offset } from '@relevo/base/ids';
import { utf8Decode } from '@relevo/base/bytes';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import { requiredOffsetRange } from '#compiled/recovery/required-range';
import type { LogConfig } from '#compiled/files/log-config';
import type { PartitionLogOptions } from '#compiled/segment/log-types';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { verifyLog } from '#compiled/tools/verify-log';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';
import { crc32c } from '@relevo/record/crc32c';
import { decompressRecords } from '@relevo/record/records';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  compact,
  config,
  epoch,
  newDisk,
  openLog,
  readAll,
  settle,
} from './support.ts';
import type { BatchSpec } from './support.ts';
import { WatchedDisk } from './watched-disk.ts';

const DAY_MS = 86_400_000;
const SETTINGS = config({
  segmentBytes: 900,
  indexIntervalBytes: 200,
  retentionMs: -1,
  isCompacted: true,
  minCleanableDirtyRatio: 0,
});

const open = (
  disk: SimulatedDisk | Disk,
  options: Partial<PartitionLogOptions> = {},
  settings: LogConfig = SETTINGS,
): PartitionLog => openLog(disk, { config: settings, ...options });

interface Found {
  readonly offset: number;
  readonly key: string | null;
  /** Null: the key was deleted. */
  readonly value: string | null;
  readonly timestamp: number;
}

const textOf = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : utf8Decode(bytes);

async function readRecords(log: PartitionLog): Promise<Found[]> {
  const found: Found[] = [];
  for (const bytes of await readAll(log)) {
    for (const record of await decompressRecords(bytes, 0, simulatedCodecs, 2 ** 20)) {
      const { offset, key, value, timestamp } = record;
      found.push({ offset, key: textOf(key), value: textOf(value), timestamp });
    }
  }
  return found;
}

/** The last record of each key, by key. */
const latestOf = (records: readonly Found[]): Map<string | null, Found> =>
  new Map(records.map((record) => [record.key, record]));

/** Default: the epoch of the last batch. */
const append = (log: PartitionLog, spec: BatchSpec, leader = 0): number =>
  log.appendAsLeader(batch(spec), epoch(Math.max(leader, log.latestEpoch)), NOW_MS).baseOffset;

/** Appends records `key=value`, or `key=` to delete it, one batch each. */
function put(log: PartitionLog, ...records: readonly string[]): void {
  for (const record of records) {
    const [key = '', value = ''] = record.split('=');
    append(log, { keys: [key], values: [value === '' ? null : value] });
  }
}

/** Appends until the log has a new segment, so that everything before can be compacted. */
function fillUp(log: PartitionLog): void {
  const { length } = log.segments;
  while (log.segments.length === length)
    append(log, { keys: ['filler'], values: ['x'.repeat(300)] });
}

const textsOf = (records: readonly Found[]): string[] =>
  records.filter(({ key }) => key !== 'filler').map(({ key, value }) => `${key}=${value ?? ''}`);

const damages = (disk: SimulatedDisk, synced: Offset): number => {
  const unknown = { logStart: undefined, syncedSegment: undefined, truncation: undefined };
  const known = requiredOffsetRange({
    ...unknown,
    recoveryPoint: synced,
    highWatermark: undefined,
  });
  return verifyLog({ directory: DIRECTORY, known }, { disk: disk.port(), crc32c }).damages;
};

test('the latest record of each key stays, with its offset and time', async () => {
  const disk = newDisk();
  const log = open(disk);
  put(log, 'a=1', 'b=1', 'a=2', 'c=1', 'b=2', 'a=3');
  fillUp(log);
  const before = await readRecords(log);
  expect(await compact(log)).toMatchObject({ kind: 'done', upTo: log.segments.at(-1)?.baseOffset });
  const after = await readRecords(log);
  expect(textsOf(after)).toEqual(['c=1', 'b=2', 'a=3']);
  expect(latestOf(after)).toEqual(latestOf(before));
  expect(await compact(log)).toBeUndefined();
  expect(damages(disk, log.logEndOffset)).toBe(0);
});

test('records below the last pass are removed by later ones', async () => {
  const log = open(newDisk());
  put(log, 'a=1', 'b=1');
  fillUp(log);
  await compact(log);
  put(log, 'a=2');
  fillUp(log);
  await compact(log);
  expect(textsOf(await readRecords(log))).toEqual(['b=1', 'a=2']);
});

test('small segments become one', async () => {
  const log = open(newDisk());
  for (let round = 0; round < 8; round++) {
    put(log, `a=${round}`);
    fillUp(log);
  }
  await compact(log);
  const { length } = log.segments;
  put(log, 'a=8');
  fillUp(log);
  await compact(log);
  expect(log.segments.length).toBeLessThan(length / 2);
  expect(textsOf(await readRecords(log))).toEqual(['a=8']);
});

test('a log with more keys than the map holds needs several passes', async () => {
  const log = open(newDisk(), {}, { ...SETTINGS, segmentBytes: 20_000 });
  const keys = Array.from({ length: 150 }, (_, index) => `k${index}`);
  for (const round of [1, 2, 3]) put(log, ...keys.map((key) => `${key}=${round}`));
  fillUp(log);
  let passes = 0;
  while ((await compact(log, { mapBytes: 1024 })) !== undefined) passes++;
  expect(passes).toBeGreaterThan(3);
  const after = await readRecords(log);
  expect(textsOf(after)).toEqual(keys.map((key) => `${key}=3`));
});

test('compressed batches stay compressed', async () => {
  const log = open(newDisk());
  const keys = ['a', 'b', 'c', 'd'];
  for (const round of [1, 2]) {
    const plain = batch({ keys, values: keys.map((key) => `${key}${round}`.repeat(50)) });
    const records = await simulatedCodecs.compress('gzip', plain.subarray(BATCH_OVERHEAD));
    const bytes = new Uint8Array(BATCH_OVERHEAD + records.length);
    bytes.set(plain.subarray(0, BATCH_OVERHEAD));
    bytes.set(records, BATCH_OVERHEAD);
    const view = new DataView(bytes.buffer);
    view.setInt32(8, bytes.length - 12);
    view.setInt16(21, 1);
    view.setUint32(17, crc32c(bytes.subarray(21)));
    log.appendAsLeader(bytes, epoch(0), NOW_MS);
    put(log, 'a=x');
  }
  fillUp(log);
  await compact(log);
  const after = await readRecords(log);
  expect(after.map(({ offset, key }) => `${offset} ${key}`).slice(0, 4)).toEqual([
    '6 b',
    '7 c',
    '8 d',
    '9 a',
  ]);
  const headers = (await readAll(log)).map((bytes) => readBatchHeader(bytes));
  expect(headers.find(({ baseOffset }) => baseOffset === 5)).toMatchObject({
    compression: 'gzip',
    recordCount: 3,
  });
});

describe('tombstones', () => {
  test('stay for delete.retention.ms after the pass that removes the older records', async () => {
    const log = open(newDisk());
    put(log, 'a=1', 'b=1', 'a=');
    fillUp(log);
    await compact(log);
    const after = await readRecords(log);
    expect(textsOf(after)).toEqual(['b=1', 'a=']);
    expect(after.every(({ timestamp }) => timestamp === NOW_MS)).toBe(true);
    const later = async (ms: number, dropsTombstones = true): Promise<string[]> => {
      put(log, 'c=1');
      fillUp(log);
      await compact(log, { nowMs: NOW_MS + ms, dropsTombstones });
      return textsOf(await readRecords(log));
    };
    expect(await later(DAY_MS - 1)).toEqual(['b=1', 'a=', 'c=1']);
    expect(await later(DAY_MS, false)).toEqual(['b=1', 'a=', 'c=1']);
    expect(await later(DAY_MS)).toEqual(['b=1', 'c=1']);
  });

  test.each([false, true])('go from an idle log, in one pass (restarted: %s)', async (restarts) => {
    const disk = newDisk();
    let log = open(disk);
    put(log, 'a=1', 'b=1', 'a=');
    fillUp(log);
    await compact(log);
    if (restarts) {
      await log.close();
      log = open(disk, { cleanShutdown: true });
    }
    expect(await compact(log)).toBeUndefined();
    expect(await compact(log, { nowMs: NOW_MS + DAY_MS - 1 })).toBeUndefined();
    expect(await compact(log, { nowMs: NOW_MS + DAY_MS, stable: at(1) })).toBeUndefined();
    await compact(log, { nowMs: NOW_MS + DAY_MS });
    expect(textsOf(await readRecords(log))).toEqual(['b=1']);
    expect(await compact(log, { nowMs: NOW_MS + 9 * DAY_MS })).toBeUndefined();
  });

  test('stay when the end of the last pass was forgotten or is wrong', async () => {
    const disk = newDisk();
    const log = open(disk);
    put(log, 'a=1', 'a=');
    fillUp(log);
    await settle(log);
    // As if everything had been compacted before.
    const path = `${DIRECTORY}/compaction-checkpoint`;
    await log.allowGapsBelow(at(1));
    const end = log.logEndOffset;
    await log.close();
    const lie = `1\n2\ngaps below 1\ncompacted to ${end}\n`;
    const crc = crc32c(new TextEncoder().encode(lie)).toString(16).padStart(8, '0');
    disk.port().remove(path);
    disk
      .port()
      .open(path, 'create')
      .write(new TextEncoder().encode(`${lie}crc32c ${crc}\n`), 0);
    const again = open(disk, { cleanShutdown: true });
    for (const days of [0, 2, 4]) {
      put(again, 'b=1');
      fillUp(again);
      await compact(again, { nowMs: NOW_MS + days * DAY_MS });
    }
    expect(latestOf(await readRecords(again)).get('a')?.value).toBeNull();
  });
});

test('control batches and records of transactions stay', async () => {
  const log = open(newDisk());
  put(log, 'a=1');
  const options = { producerId: 5, producerEpoch: 0, timestampMs: NOW_MS } as const;
  const marker = encodeControlBatch(
    { type: 'commit', coordinatorEpoch: 1 },
    options as unknown as Parameters<typeof encodeControlBatch>[1],
    crc32c,
  );
  log.appendAsLeader(marker, epoch(0), NOW_MS);
  put(log, 'a=2');
  fillUp(log);
  await compact(log);
  const [control] = await readAll(log);
  expect(readBatchHeader(control ?? new Uint8Array(0))).toMatchObject({ isControl: true });
});

test('only what is stable, synced and old enough is compacted', async () => {
  const log = open(newDisk(), {}, { ...SETTINGS, minCompactionLagMs: 1000 });
  put(log, 'a=1', 'a=2');
  fillUp(log);
  expect(await compact(log)).toBeUndefined();
  expect(await compact(log, { nowMs: NOW_MS + 2000, stable: at(2) })).toBeUndefined();
  expect(await compact(log, { nowMs: NOW_MS + 2000 })).toMatchObject({ kind: 'done' });
});

test('the producer state can be rebuilt from the batches at any later offset', async () => {
  const disk = newDisk();
  const log = open(disk);
  let sequence = 0;
  for (let index = 0; index < 40; index++) {
    const producer = index < 12 ? 1 : 2;
    if (index === 12) sequence = 0;
    append(log, { keys: ['a'], valueBytes: 100, producer, sequence: sequence++ });
  }
  fillUp(log);
  const expected = log.producerSnapshot();
  await compact(log);
  await settle(log);
  const follower = open(newDisk());
  await follower.allowGapsBelow(log.gapsBelow);
  for (const bytes of await readAll(log)) follower.appendAsFollower(bytes, NOW_MS);
  expect(follower.producerSnapshot()).toEqual(expected);
  expect(follower.epochEntries).toEqual(log.epochEntries);
});

describe('during a pass', () => {
  const filled = (disk: SimulatedDisk | Disk): PartitionLog => {
    const log = open(disk);
    for (let round = 0; round < 8; round++) {
      put(log, `a=${round}`, `b${round % 3}=${round}`);
      if (round % 4 === 3) append(log, { keys: ['c'], values: [`${round}`] }, round);
      append(log, { keys: ['filler'], values: ['x'.repeat(300)] });
    }
    return log;
  };

  test('readers get the latest records, and appends go on', async () => {
    const log = open(newDisk());
    for (let round = 0; round < 30; round++) put(log, `a=${round}`, `b=${round}`);
    fillUp(log);
    let appended = 0;
    const meanwhile = async (): Promise<void> => {
      put(log, `c=${appended++}`);
      const latest = latestOf(await readRecords(log));
      expect([latest.get('a')?.value, latest.get('b')?.value]).toEqual(['29', '29']);
      expect(latest.get('c')?.value).toBe(String(appended - 1));
      const { localLogStartOffset, logEndOffset } = log;
      for (let from = localLogStartOffset; from < logEndOffset; from = at(from + 1)) {
        expect((await log.read(from, 1, logEndOffset, true)).length).toBeGreaterThan(0);
      }
    };
    expect(await compact(log, { meanwhile })).toMatchObject({ kind: 'done' });
    await meanwhile();
  });

  test.each([
    ['in its file', false],
    ['still in memory', true],
  ])('an uncommitted record replaces none, if it is %s', async (_, buffersAppends) => {
    const log = openLog(
      newDisk(),
      { config: { ...SETTINGS, maxCompactionLagMs: 1 } },
      { buffersAppends },
    );
    put(log, 'a=old', 'a=committed');
    log.compaction.rollIfOld(NOW_MS + DAY_MS);
    const highWatermark = log.logEndOffset;
    expect(log.segments.at(-1)?.baseOffset).toBe(highWatermark);

    const meanwhile = (piece: number): void => {
      if (piece === 0) put(log, 'a=uncommitted');
    };
    expect(await compact(log, { meanwhile })).toMatchObject({ kind: 'done', upTo: highWatermark });
    expect(log.logEndOffset).toBe(highWatermark + 1);
    log.truncateTo(highWatermark);
    expect(textsOf(await readRecords(log))).toEqual(['a=committed']);
  });

  test('what is truncated does not come back, even after a power cut', async () => {
    let interrupted = 0;
    for (let change = 0, isDone = false; !isDone; change++) {
      const disk = newDisk(change);
      const watched = new WatchedDisk(disk.port());
      const log = open(watched);
      for (let round = 0; round < 4; round++) {
        for (let each = 0; each < 4; each++) put(log, `a=${round}${each}`);
        fillUp(log);
      }
      await compact(log);
      const { baseOffset } = log.segments[2] ?? { baseOffset: at(0) };
      put(log, 'b=1');
      fillUp(log);
      await settle(log);
      /** What would be on the disk if the power failed when the next record is synced. */
      let durable: Promise<ReturnType<SimulatedDisk['snapshot']>> | undefined;
      const truncate = async (): Promise<ReturnType<SimulatedDisk['snapshot']>> => {
        await Promise.resolve();
        expect(log.truncateTo(baseOffset)).toBe(baseOffset);
        put(log, 'c=1');
        await log.sync();
        return disk.snapshot();
      };
      watched.at(change, () => {
        durable ??= truncate();
      });
      const result = await compact(log);
      isDone = durable === undefined;
      if (durable === undefined) continue;
      if (result?.kind === 'interrupted') interrupted++;
      disk.restore(await durable);
      const again = open(disk);
      const found = [log.state, again.logEndOffset, textsOf(await readRecords(again)).at(-1)];
      expect(found, `change ${change}`).toEqual(['online', baseOffset + 1, 'c=1']);
    }
    expect(interrupted).toBeGreaterThan(5);
  });

  test('a power cut at any moment loses nothing', async () => {
    const first = newDisk();
    const original = filled(first);
    const expected = latestOf(await readRecords(original));
    const [end, epochs] = [original.logEndOffset, original.epochEntries];
    let changes = 0;
    for (let isDone = false; !isDone; changes++) {
      const disk = newDisk();
      const watched = new WatchedDisk(disk.port());
      const log = filled(watched);
      await settle(log);
      watched.at(changes, (path) => {
        throw new DiskError('IO', path, 'the power is gone');
      });
      isDone = (await compact(log).catch(() => undefined))?.kind === 'done';
      // None, all, or some of the names that were changed last survive.
      const names = [0, -1, 0b0110_0110, 0b1001_1001][changes % 4] ?? 0;
      disk.crashKeeping((change) => ((names >> change) & 1) === 1, 'loseAll');
      const place = `after ${changes} changes`;
      expect(damages(disk, end), place).toBe(0);
      const again = open(disk, { recoveryPoint: end });
      expect(latestOf(await readRecords(again)), place).toEqual(expected);
      expect([again.logEndOffset, again.epochEntries], place).toEqual([end, epochs]);
      expect(await compact(again), place).not.toMatchObject({ kind: 'failed' });
      expect(latestOf(await readRecords(again)), place).toEqual(expected);
    }
    expect(changes).toBeGreaterThan(50);
  });
});

test('any log has the same latest records after any number of passes', async () => {
  const rounds = fc.array(
    fc.record({
      batches: fc.array(
        fc.array(fc.record({ key: fc.integer({ min: 0, max: 12 }), isDeleted: fc.boolean() }), {
          minLength: 1,
          maxLength: 5,
        }),
        { minLength: 1, maxLength: 25, size: 'max' },
      ),
      days: fc.integer({ min: 0, max: 2 }),
      beginsEpoch: fc.boolean(),
      mapBytes: fc.constantFrom(1024, 2 ** 16),
    }),
    { minLength: 1, maxLength: 4 },
  );
  await fc.assert(
    fc.property(rounds, async (all) => {
      const disk = newDisk();
      const log = open(disk);
      const model = new Map<string, string>();
      let leader = 0;
      let nowMs = NOW_MS;
      for (const { batches, days, beginsEpoch, mapBytes } of all) {
        if (beginsEpoch) leader++;
        nowMs += days * DAY_MS;
        for (const records of batches) {
          const base = log.logEndOffset;
          const keys = records.map(({ key }) => `k${key}`);
          const values = records.map(({ isDeleted }, index) =>
            isDeleted ? null : `${base + index}`.repeat(8),
          );
          append(log, { keys, values }, leader);
          for (const [index, key] of keys.entries()) {
            const value = values[index];
            if (typeof value === 'string') model.set(key, value);
            else model.delete(key);
          }
        }
        const end = await compact(log, { nowMs, mapBytes });
        expect(end === undefined || end.kind === 'done').toBe(true);
        const latest = [...latestOf(await readRecords(log))].filter(
          ([, { value }]) => value !== null,
        );
        expect(new Map(latest.map(([key, { value }]) => [key, value]))).toEqual(model);
      }
      expect(damages(disk, log.logEndOffset)).toBe(0);
      const pass = log.scrub(0);
      while (!pass.isDone) expect((await pass.next(400)).damage).toBeUndefined();
    }),
    { numRuns: 50 },
  );
});
