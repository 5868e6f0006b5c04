/**
 * A scrub pass finds damage anywhere in a log, reports nothing for an intact one, and repairs wrong
 * indexes.
 */
import { describe, expect, test } from 'vitest';
import type { LogError } from '#compiled/files/log-error';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
  recordingLogger,
} from './support.ts';
import type { LogLine } from './support.ts';

const SETTINGS = config({ indexIntervalBytes: 150, segmentBytes: 1000 });
const PIECE = 400;

interface Made {
  readonly disk: SimulatedDisk;
  readonly log: PartitionLog;
  readonly lines: LogLine[];
}

/** A log of several segments and epochs, synced. */
async function made(continuesAfterDamage?: (damage: LogError) => boolean): Promise<Made> {
  const disk = newDisk();
  const logger = recordingLogger();
  const deps = { logger, ...(continuesAfterDamage === undefined ? {} : { continuesAfterDamage }) };
  const log = openLog(disk, { config: SETTINGS }, deps);
  for (let index = 0; index < 30; index++) append(log, index);
  await log.sync();
  logger.lines.length = 0;
  return { disk, log, lines: logger.lines };
}

function append(log: PartitionLog, index: number): void {
  const timestampMs = NOW_MS + index * 1000;
  const spec = { count: 1 + (index % 3), valueBytes: 10 + (index % 40), timestampMs };
  log.appendAsLeader(batch(spec), epoch(Math.floor(index / 8)), timestampMs);
}

/** Runs a whole pass and returns what it found. */
async function pass(log: PartitionLog, startAt = 0): Promise<{ bytes: number; found: LogError[] }> {
  const scrub = log.scrub(startAt);
  const found: LogError[] = [];
  let bytes = 0;
  while (!scrub.isDone) {
    const piece = await scrub.next(PIECE);
    bytes += piece.bytes;
    if (piece.damage !== undefined) found.push(piece.damage);
  }
  return { bytes, found };
}

const filesOf = ({ disk }: Made, suffix: string): string[] =>
  disk
    .port()
    .list(DIRECTORY)
    .map(({ name }) => `${DIRECTORY}/${name}`)
    .filter((path) => path.endsWith(suffix))
    .sort();

test.each([0, 0.5, 0.99])(
  'an intact log is read once, whichever segment is first (%d)',
  async (startAt) => {
    const all = await made();
    const { bytes, found } = await pass(all.log, startAt);
    expect(found).toEqual([]);
    expect(bytes).toBeGreaterThanOrEqual(all.log.sizeBytes);
    // A batch that is cut off at the end of a piece is read again.
    expect(bytes).toBeLessThan(all.log.sizeBytes * 1.8);
    expect(filesOf(all, '.log').length).toBeGreaterThan(3);
    expect(all.lines.filter(({ level }) => level !== 'debug')).toEqual([]);
  },
);

test('a flipped bit in any batch is found', async () => {
  const files = filesOf(await made(), '.log');
  const missed: string[] = [];
  for (const [number, file] of files.entries()) {
    const { length } = (await made()).disk.contents(file);
    for (let place = number % 3; place < length; place += 3) {
      const { disk, log } = await made();
      disk.flipBit(file, place, place % 8);
      const { found } = await pass(log, 0.3);
      if (found.length !== 1 || log.state !== 'offline' || log.offlineReason?.kind !== 'corrupt') {
        missed.push(`${file}, byte ${place}: ${found.length} found, ${log.state}`);
      }
    }
  }
  expect(missed).toEqual([]);
});

describe('problems with files', () => {
  test('a missing file is found, even if it is still open', async () => {
    const all = await made();
    const [, second = ''] = filesOf(all, '.log');
    all.disk.port().remove(second);
    const { found } = await pass(all.log);
    expect(found.map(({ kind, message }) => ({ kind, message }))).toMatchObject([
      { kind: 'corrupt', message: expect.stringContaining('is missing') as string },
    ]);
  });

  test('a truncated file is found', async () => {
    const all = await made();
    const [, second = ''] = filesOf(all, '.log');
    const file = all.disk.port().open(second, 'existing');
    file.truncate(file.size() - 1);
    const { found } = await pass(all.log);
    expect(found).toHaveLength(1);
  });

  test('a failed read takes the log offline', async () => {
    const all = await made();
    all.disk.fail({ operation: 'read', path: /\.log$/ });
    const { found } = await pass(all.log);
    expect(found.map(({ kind }) => kind)).toEqual(['offline']);
  });
});

describe('indexes', () => {
  test.each(['.index', '.timeindex'])(
    'a flipped bit in %s is repaired and logged',
    async (suffix) => {
      const wrong: string[] = [];
      const whole = await made();
      const [file = ''] = filesOf(whole, suffix);
      const wanted = whole.disk.contents(file);
      for (let place = 0; place < wanted.length; place++) {
        const { disk, log, lines } = await made();
        disk.flipBit(file, place, place % 8);
        const { found } = await pass(log);
        const same = Buffer.compare(disk.contents(file), wanted) === 0;
        const logged = lines.filter(({ level }) => level === 'warn').length;
        if (!same || logged !== 1 || found.length > 0)
          wrong.push(`byte ${place}: ${same}, ${logged} lines`);
      }
      expect(wanted.length).toBeGreaterThan(10);
      expect(wrong).toEqual([]);
    },
  );

  test('are not checked if the end of the segment is not synced yet', async () => {
    for (let synced = 0; synced < 10; synced++) {
      const { log, lines } = await made();
      for (let index = 0; index < 40; index++) {
        append(log, 100 + index);
        if (index === synced) await log.sync();
        expect((await pass(log)).found).toEqual([]);
      }
      expect(lines.filter(({ level }) => level === 'warn')).toEqual([]);
    }
  });

  test('a missing one is rebuilt', async () => {
    const all = await made();
    const [file = ''] = filesOf(all, '.index');
    const wanted = all.disk.contents(file);
    all.disk.port().remove(file);
    await pass(all.log);
    expect(all.disk.contents(file)).toEqual(wanted);
  });
});

describe('while the log changes', () => {
  test('appends, truncations and retention do not disturb a pass', async () => {
    for (let at = 0; at < 60; at++) {
      const { log, lines } = await made();
      const scrub = log.scrub((at % 10) / 10);
      for (let step = 0; !scrub.isDone; step++) {
        const reading = scrub.next(PIECE);
        if (step === at % 12)
          log.truncateTo((log.logEndOffset - (at % 25)) as typeof log.logEndOffset);
        if (step === at % 7)
          log.deleteRecordsBefore((log.localLogStartOffset + (at % 20)) as typeof log.logEndOffset);
        if (step === at % 5) log.applyRetention(NOW_MS, log.syncedEndOffset);
        append(log, 100 + step);
        const { damage } = await reading;
        expect(damage).toBeUndefined();
        await log.sync();
        expect(step).toBeLessThan(300);
      }
      expect(log.state).toBe('online');
      expect(lines.filter(({ level }) => level === 'warn' || level === 'error')).toEqual([]);
    }
  });

  test('damage below the log start is ignored', async () => {
    const { disk, log } = await made();
    log.deleteRecordsBefore(6 as typeof log.logEndOffset);
    disk.flipBit(`${DIRECTORY}/00000000000000000000.log`, 100, 1);
    expect((await pass(log)).found).toEqual([]);
  });

  test('a pass ends when its log is closed', async () => {
    const { log } = await made();
    const scrub = log.scrub(0);
    await scrub.next(PIECE);
    const reading = scrub.next(PIECE);
    await log.close();
    expect(await reading).toMatchObject({ damage: undefined });
    await scrub.next(PIECE);
    expect(scrub.isDone).toBe(true);
  });
});

test('if the owner keeps a damaged log online, all damage is found and the rest remains usable', async () => {
  const reported: LogError[] = [];
  const all = await made((damage) => reported.push(damage) > 0);
  const { disk, log } = all;
  const [first = '', second = ''] = filesOf(all, '.log');
  disk.flipBit(first, 30, 1);
  disk.flipBit(second, 100, 1);
  const { found } = await pass(log);
  expect(found).toHaveLength(2);
  expect(reported).toHaveLength(2);
  expect(log.state).toBe('online');
  expect(log.damage).toBe(reported[0]);
  const end = log.logEndOffset;
  append(log, 100);
  await log.sync();
  expect((await log.read(end, 1000, log.logEndOffset, true)).length).toBeGreaterThan(0);
  await expect(async () =>
    log.read(log.localLogStartOffset, 1000, end, true),
  ).rejects.toMatchObject({
    kind: 'corrupt',
  });
  log.goOfflineIfDamaged();
  expect(log.state).toBe('offline');
  expect(log.offlineReason?.kind).toBe('corrupt');
});
