/**
 * Logs with the gaps that compaction leaves. All readers must accept them, and nothing else may
 * look like one.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { requiredOffsetRange } from '#compiled/recovery/required-range';
import { bytesEqual } from '@relevo/base/bytes';
import type { LogConfig } from '#compiled/files/log-config';
import type { PartitionLogOptions } from '#compiled/segment/log-types';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { verifyLog } from '#compiled/tools/verify-log';
import { baseOffsetAt, offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { batchesOf } from '@relevo/record/validate';
import { simulateCompactionOfClosedLog } from '@relevo/simulation/compaction';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  config,
  epoch,
  kindOf,
  newDisk,
  openLog,
  readAll,
  readValues,
} from './support.ts';

const SETTINGS = config({ segmentBytes: 800, indexIntervalBytes: 150, retentionMs: -1 });
const BATCHES = 30;
const RECORDS = 3;
const END = BATCHES * RECORDS;

type Keeps = (offset: number) => boolean;

/** Leaves gaps of different sizes, batches with holes, and some without records. */
const SOME: Keeps = (offset) => offset % 7 === 1 || (offset > 40 && offset < 52);

const open = (
  disk: SimulatedDisk,
  options: Partial<PartitionLogOptions> = {},
  settings: LogConfig = SETTINGS,
): PartitionLog => openLog(disk, { config: settings, ...options });

/** A log with 90 records, whose values are their offsets. Every seventh batch begins an epoch. */
function filled(disk: SimulatedDisk, settings?: LogConfig): PartitionLog {
  const log = open(disk, {}, settings);
  for (let index = 0; index < BATCHES; index++) {
    const offsets = Array.from({ length: RECORDS }, (_, record) => index * RECORDS + record);
    const timestamps = offsets.map((offset) => NOW_MS + 10 * offset);
    const bytes = batch({ values: offsets.map(String), timestamps });
    log.appendAsLeader(bytes, epoch(Math.floor(index / 7)), NOW_MS + 10 * index);
  }
  return log;
}

/** Closes and compacts the log. Returns the offsets of the records that are left. */
async function compacted(
  { disk, log }: { readonly disk: SimulatedDisk; readonly log: PartitionLog },
  keeps: Keeps,
  merged = 1,
): Promise<number[]> {
  const before = [...(await readValues(log)).keys()];
  const upTo = at(log.segments.at(-1)?.baseOffset ?? 0);
  await log.allowGapsBelow(upTo);
  expect(await log.close()).toBe(true);
  simulateCompactionOfClosedLog({ disk: disk.port(), directory: DIRECTORY, keeps, merged });
  return before.filter((offset) => offset >= upTo || keeps(offset));
}

async function compactedDisk(
  keeps: Keeps = SOME,
  merged = 1,
): Promise<{ readonly disk: SimulatedDisk; readonly left: number[] }> {
  const disk = newDisk();
  return { disk, left: await compacted({ disk, log: filled(disk) }, keeps, merged) };
}

const offsetsFrom = async (log: PartitionLog, from: number): Promise<number[]> =>
  [...(await readValues(log, from)).keys()].filter((offset) => offset >= from);

/** The number of damages that `relevo log verify` finds. Everything below `synced` was synced. */
function damages(disk: SimulatedDisk, synced = END): number {
  const unknown = { logStart: undefined, syncedSegment: undefined, truncation: undefined };
  const known = requiredOffsetRange({
    ...unknown,
    recoveryPoint: at(synced),
    highWatermark: undefined,
  });
  return verifyLog({ directory: DIRECTORY, known }, { disk: disk.port(), crc32c }).damages;
}

/** Copies a log as a follower does. */
async function copy(leader: PartitionLog, follower: PartitionLog, to?: number): Promise<void> {
  const end = to ?? leader.logEndOffset;
  await follower.allowGapsBelow(leader.gapsBelow);
  while (follower.logEndOffset < end) {
    const from = follower.logEndOffset;
    const bytes = await leader.read(from, 500, leader.logEndOffset, true);
    expect(bytes.length).toBeGreaterThan(0);
    follower.appendAsFollower(bytes, NOW_MS);
  }
}

/** Reads the whole log as the scrubber does. */
async function scrub(log: PartitionLog): Promise<void> {
  const pass = log.scrub(0);
  while (!pass.isDone) expect((await pass.next(400)).damage).toBeUndefined();
}

describe('a compacted log', () => {
  test.each<[string, Partial<PartitionLogOptions>]>([
    ['a clean shutdown', { cleanShutdown: true, recoveryPoint: at(END) }],
    ['a crash', { recoveryPoint: at(END) }],
    ['a crash with an old checkpoint', { recoveryPoint: at(33) }],
    ['a crash without a checkpoint', {}],
  ])('is read from any offset after %s', async (_, options) => {
    const { disk, left } = await compactedDisk();
    const log = open(disk, options);
    expect([log.localLogStartOffset, log.logEndOffset]).toEqual([0, END]);
    for (let from = 0; from <= END; from++) {
      expect(await offsetsFrom(log, from)).toEqual(left.filter((offset) => offset >= from));
    }
    await scrub(log);
    expect(log.state).toBe('online');
  });

  test('has the same leader epochs, also if they are rebuilt from the batches', async () => {
    const original = filled(newDisk()).epochEntries;
    const { disk } = await compactedDisk(() => false);
    expect(open(disk, { cleanShutdown: true }).epochEntries).toEqual(original);
    disk.port().remove(`${DIRECTORY}/leader-epoch-checkpoint`);
    expect(open(disk, { cleanShutdown: true }).epochEntries).toEqual(original);
    expect(open(disk).epochEntries).toEqual(original);
  });

  test('continues without a gap when a leader appends', async () => {
    const { disk } = await compactedDisk(() => false);
    const log = open(disk);
    expect(log.appendAsLeader(batch(), epoch(9), NOW_MS)).toMatchObject({ baseOffset: END });
  });

  test('is found by time: the first record that is left', async () => {
    for (const timestampType of ['CreateTime', 'LogAppendTime'] as const) {
      const disk = newDisk();
      const settings = { ...SETTINGS, timestampType };
      const left = await compacted({ disk, log: filled(disk, settings) }, SOME);
      const log = open(disk, { cleanShutdown: true }, settings);
      const timeOf = (offset: number): number =>
        NOW_MS + 10 * (timestampType === 'CreateTime' ? offset : Math.floor(offset / RECORDS));
      for (let offset = 0; offset < END; offset++) {
        const wanted = timeOf(offset);
        const found = await log.offsetForTimestamp(wanted, log.logEndOffset);
        expect(found?.offset).toBe(left.find((each) => timeOf(each) >= wanted));
      }
    }
  });

  test('has no damage, whatever was merged', async () => {
    for (const merged of [1, 2, 5]) {
      const { disk } = await compactedDisk(SOME, merged);
      expect(damages(disk)).toBe(0);
    }
  });
});

describe('a follower of a compacted leader', () => {
  test.each([0, 24, 31])('has the same log if it had copied up to %i before', async (from) => {
    const leaderDisk = newDisk();
    const original = filled(leaderDisk);
    const disk = newDisk();
    let log = open(disk);
    await copy(original, log, from);
    const had = log.logEndOffset;
    const left = await compacted({ disk: leaderDisk, log: original }, SOME);
    const leader = open(leaderDisk);
    await copy(leader, log);
    const expected = [
      ...Array.from({ length: had }, (_, offset) => offset),
      ...left.filter((offset) => offset >= had),
    ];
    for (const powerCut of [false, true]) {
      expect(await offsetsFrom(log, 0)).toEqual(expected);
      expect(log.logEndOffset).toBe(END);
      expect(log.epochEntries).toEqual(leader.epochEntries);
      expect(damages(disk)).toBe(0);
      await log.sync();
      if (powerCut) disk.crash();
      log = open(disk);
    }
  });

  test('truncates a torn batch after a gap, wherever it is cut off', async () => {
    const disk = newDisk();
    const first = open(disk);
    await first.allowGapsBelow(at(20));
    first.appendAsFollower(batch({ baseOffset: 0, leaderEpoch: 0 }), NOW_MS);
    const whole = first.sizeBytes;
    first.appendAsFollower(batch({ baseOffset: 9, leaderEpoch: 0, valueBytes: 600 }), NOW_MS);
    await first.sync();
    const path = `${DIRECTORY}/${String(0).padStart(20, '0')}.log`;
    for (let size = first.sizeBytes - 1; size > whole; size--) {
      disk.shorten(path, size);
      const image = disk.snapshot();
      expect(open(disk).logEndOffset).toBe(1);
      disk.restore(image);
    }
  });

  test('refuses gaps that its log does not allow, and takes nothing of that message', async () => {
    const { disk } = await compactedDisk(() => false);
    const leader = open(disk);
    const bytes = await leader.read(at(0), 2 ** 20, leader.logEndOffset, true);
    const log = open(newDisk());
    expect(kindOf(() => log.appendAsFollower(bytes, NOW_MS))).toBe('notNext');
    expect(log.logEndOffset).toBe(0);
  });

  test('notes the gaps once, and again only for later ones', async () => {
    const disk = newDisk();
    const log = open(disk, { makeLater: true });
    await log.allowGapsBelow(at(0));
    expect(disk.port().exists(DIRECTORY)).toBe(false);
    await Promise.all([log.allowGapsBelow(at(20)), log.allowGapsBelow(at(30))]);
    expect(log.gapsBelow).toBe(30);
    disk.fail({ operation: 'write', code: 'FULL', path: /compaction-checkpoint/ });
    await log.allowGapsBelow(at(25));
    await expect(log.allowGapsBelow(at(31))).rejects.toMatchObject({ kind: 'diskFull' });
    expect([log.state, log.gapsBelow]).toEqual(['online', 30]);
    await log.allowGapsBelow(at(31));
    expect(log.gapsBelow).toBe(31);
  });
});

test('a truncation in a gap, or at its edge, leaves the batches before it', async () => {
  const { disk } = await compactedDisk((offset) => offset < 12 || offset > 60);
  const image = disk.snapshot();
  for (let offset = 0; offset < END; offset++) {
    disk.restore(image);
    const log = open(disk);
    const ends = (await readAll(log)).map((bytes) => offsetAfterBatchAt(bytes));
    const end = Math.max(0, ...ends.filter((each) => each <= offset));
    expect(log.truncateTo(at(offset))).toBe(end);
    expect(log.appendAsLeader(batch(), epoch(9), NOW_MS)).toMatchObject({ baseOffset: end });
    await log.sync();
    disk.crash();
    const again = open(disk);
    expect(again.logEndOffset).toBe(end + 1);
    expect(await offsetsFrom(again, 0)).toEqual(await offsetsFrom(log, 0));
  }
});

describe('damage of a compacted log is noticed:', () => {
  const pathOf = (log: PartitionLog, index: number): string =>
    `${DIRECTORY}/${String(log.segments.at(index)?.baseOffset).padStart(20, '0')}.log`;

  /** Removes the batch with this index from a segment. */
  const cutOut = (disk: SimulatedDisk, path: string, index: number): void => {
    const bytes = disk.contents(path);
    let from = 0;
    for (let each = 0; each < index; each++) from += batchSizeAt(bytes, from);
    disk.overwrite(path, bytes.subarray(from + batchSizeAt(bytes, from)), from);
    disk.shorten(path, bytes.length - batchSizeAt(bytes, from));
  };

  const EARLY: Keeps = (offset) => offset % 4 === 0;

  test.each<[string, (disk: SimulatedDisk, log: PartitionLog) => void]>([
    ['a missing segment', (disk, log) => disk.port().remove(pathOf(log, 2))],
    ['an empty segment', (disk, log) => disk.shorten(pathOf(log, 2), 0)],
    [
      'a missing end of a segment',
      (disk, log) => {
        const path = pathOf(log, 2);
        cutOut(disk, path, [...batchesOf(disk.contents(path))].length - 1);
      },
    ],
    ['a gap after the compacted part', (disk, log) => cutOut(disk, pathOf(log, -1), 0)],
    [
      'a lost note that there are gaps',
      (disk) => disk.port().remove(`${DIRECTORY}/compaction-checkpoint`),
    ],
  ])('%s', async (_, spoil) => {
    const { disk } = await compactedDisk(EARLY);
    spoil(disk, open(disk));
    expect(damages(disk)).toBeGreaterThan(0);
    for (const cleanShutdown of [true, false]) {
      const read = async (): Promise<number[]> =>
        offsetsFrom(open(disk, { cleanShutdown, recoveryPoint: at(END) }), 0);
      await expect(read()).rejects.toMatchObject({ kind: 'corrupt' });
    }
  });

  test('a wrong base offset, unless it still lies between its neighbours', async () => {
    const { disk } = await compactedDisk(EARLY);
    const path = pathOf(open(disk), 1);
    const original = disk.contents(path);
    const [second = 0, third = 0] = [...batchesOf(original)].slice(1).map((slice) => slice.at);
    const end = offsetAfterBatchAt(original);
    const time = NOW_MS + 10 * baseOffsetAt(original, second);
    for (let wrong = 0; wrong < 128; wrong++) {
      disk.overwrite(path, Uint8Array.of(wrong), second + 7);
      const read = async (from: number, log: PartitionLog): Promise<unknown> =>
        log.read(at(from), 1, log.logEndOffset, true);
      const readers: ((log: PartitionLog) => Promise<unknown>)[] = [
        // From the second read on, the position is known, and no more is read than needed.
        async (log) => (await read(baseOffsetAt(original), log), read(end, log)),
        (log) => log.offsetForTimestamp(time, log.logEndOffset),
      ];
      const isBetween = wrong >= end && wrong + RECORDS <= baseOffsetAt(original, third);
      for (const reader of readers) {
        const reading = reader(open(disk, { cleanShutdown: true }));
        if (isBetween) await reading;
        else await expect(reading, `offset ${wrong}`).rejects.toMatchObject({ kind: 'corrupt' });
      }
    }
  });

  test('a damaged note allows any gap', async () => {
    const { disk, left } = await compactedDisk();
    disk.flipBit(`${DIRECTORY}/compaction-checkpoint`, 18, 0);
    expect(damages(disk)).toBe(0);
    const log = open(disk);
    expect(await offsetsFrom(log, 0)).toEqual(left);
    expect(log.gapsBelow).toBe(END);
  });
});

// ------------------------------------------------------------------------------------ any such log

interface Made {
  readonly timestamps: readonly number[];
  readonly beginsEpoch: boolean;
}

const logs = fc.record({
  batches: fc.array(
    fc.record({
      timestamps: fc.array(fc.integer({ min: 0, max: 300 }), { minLength: 1, maxLength: 4 }),
      beginsEpoch: fc.integer({ min: 0, max: 5 }).map((value) => value === 0),
    }),
    { minLength: 1, maxLength: 60, size: 'max' },
  ),
  /** The records that each compaction removes: those whose offset is divisible by one of these. */
  removed: fc.array(fc.array(fc.integer({ min: 1, max: 6 }), { maxLength: 3 }), {
    minLength: 1,
    maxLength: 2,
  }),
  merged: fc.integer({ min: 1, max: 4 }),
  maxBytes: fc.integer({ min: 0, max: 1500 }),
  share: fc.double({ min: 0, max: 1, noNaN: true }),
});

function append(log: PartitionLog, made: readonly Made[]): number[] {
  let leader = log.latestEpoch + 1;
  return made.flatMap(({ timestamps, beginsEpoch }) => {
    if (beginsEpoch) leader++;
    log.appendAsLeader(batch({ timestamps, count: timestamps.length }), epoch(leader), NOW_MS);
    return timestamps;
  });
}

test('all readers of a compacted log agree with a model', async () => {
  await fc.assert(
    fc.property(logs, async ({ batches, removed, merged, maxBytes, share }) => {
      const disk = newDisk();
      let log = open(disk);
      const times: number[] = [];
      let left: number[] = [];
      for (const divisors of removed) {
        times.push(...append(log, batches));
        const keeps: Keeps = (offset) => divisors.every((divisor) => offset % divisor !== 0);
        left = await compacted({ disk, log }, keeps, merged);
        log = open(disk, { cleanShutdown: share < 0.5 });
      }
      expect(log.logEndOffset).toBe(times.length);
      const all = await readAll(log);
      for (let from = 0; from <= times.length; from++) {
        const slice = await log.read(at(from), maxBytes, log.logEndOffset, true);
        const first = all.find((bytes) => offsetAfterBatchAt(bytes) > from) ?? new Uint8Array(0);
        expect(bytesEqual(slice.subarray(0, first.length), first)).toBe(true);
      }
      expect(await offsetsFrom(log, 0)).toEqual(left);
      for (let wanted = 0; wanted <= 310; wanted += 31) {
        const found = await log.offsetForTimestamp(wanted, log.logEndOffset);
        expect(found?.offset).toBe(left.find((offset) => (times[offset] ?? 0) >= wanted));
      }
      await scrub(log);
      expect(damages(disk, times.length)).toBe(0);

      const follower = open(newDisk());
      await copy(log, follower);
      expect(await offsetsFrom(follower, 0)).toEqual(left);
      expect(follower.epochEntries).toEqual(log.epochEntries);

      const end = follower.truncateTo(at(Math.floor(share * times.length)));
      await copy(log, follower);
      expect(await offsetsFrom(follower, end)).toEqual(left.filter((offset) => offset >= end));
      expect(await offsetsFrom(follower, 0)).toEqual(left);
    }),
    { numRuns: 60 },
  );
});
