/**
 * Random operations on a log on the simulated disk, with power cuts, and with gaps as a follower of
 * a compacted leader gets them. Afterwards all synced records must exist, no others, and epochs and
 * producer state must match the records.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { bytesEqual } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { DEFAULT_LOG_CONFIG } from '#compiled/files/log-config';
import { encodeProducerSnapshot } from '#compiled/producers/producer-snapshot';
import { ProducerState } from '#compiled/producers/producer-state';
import { offsetAfterBatchAt, readBatchHeader } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedEventOwner } from '@relevo/simulation/scheduler';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  NOW_MS,
  at,
  batch,
  config,
  epoch,
  newDisk,
  openLog,
  readAll,
  recordingLogger,
} from './support.ts';

type Step =
  | { readonly do: 'append'; readonly records: number; readonly valueBytes: number }
  | { readonly do: 'appendAfterGap'; readonly offsets: number; readonly valueBytes: number }
  | { readonly do: 'newEpoch' }
  | { readonly do: 'sync' }
  | { readonly do: 'startSync' }
  | { readonly do: 'hang' }
  | { readonly do: 'checkpoint' }
  | { readonly do: 'truncate' | 'truncateBelow'; readonly share: number }
  | { readonly do: 'restartAt'; readonly ahead: number }
  | { readonly do: 'retain'; readonly share: number }
  | { readonly do: 'reopen' }
  | { readonly do: 'kill' }
  | { readonly do: 'powerCut' };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 120,
    arbitrary: fc.record({
      do: fc.constant('append' as const),
      records: fc.integer({ min: 1, max: 4 }),
      valueBytes: fc.integer({ min: 1, max: 900 }),
    }),
  },
  {
    weight: 10,
    arbitrary: fc.record({
      do: fc.constant('appendAfterGap' as const),
      offsets: fc.integer({ min: 1, max: 9 }),
      valueBytes: fc.integer({ min: 1, max: 900 }),
    }),
  },
  { weight: 10, arbitrary: fc.constant({ do: 'newEpoch' as const }) },
  { weight: 30, arbitrary: fc.constant({ do: 'sync' as const }) },
  { weight: 10, arbitrary: fc.constant({ do: 'startSync' as const }) },
  { weight: 10, arbitrary: fc.constant({ do: 'hang' as const }) },
  { weight: 10, arbitrary: fc.constant({ do: 'checkpoint' as const }) },
  {
    weight: 10,
    arbitrary: fc.record({
      do: fc.constantFrom('truncate', 'truncate', 'truncate', 'truncateBelow'),
      share: fc.double({ min: 0, max: 1, noNaN: true }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('restartAt' as const),
      ahead: fc.integer({ min: 0, max: 20 }),
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({
      do: fc.constant('retain' as const),
      share: fc.double({ min: 0, max: 1, noNaN: true }),
    }),
  },
  { weight: 5, arbitrary: fc.constant({ do: 'reopen' as const }) },
  { weight: 5, arbitrary: fc.constant({ do: 'kill' as const }) },
  { weight: 20, arbitrary: fc.constant({ do: 'powerCut' as const }) },
);

interface Kept {
  readonly base: number;
  readonly next: number;
  readonly bytes: Uint8Array;
}

/** A model of the log: what was appended, and what must still exist. */
class History {
  readonly disk: SimulatedDisk;
  process: SimulatedEventOwner = {
    name: 'none',
    host: 'none',
    alive: false,
    paused: false,
    held: [],
  };
  log: PartitionLog;
  batches: Kept[] = [];
  /** The states before truncations that a power cut may still undo. */
  before: Kept[][] = [];
  synced = 0;
  highWatermark = 0;
  /** False after a truncation below the high watermark, which may lose producer state. */
  knowsProducers = true;
  recoveryPoint = 0;
  epoch = 0;
  logger = recordingLogger();
  sequence = 0;
  hung = false;

  constructor(seed: number) {
    this.disk = newDisk(seed);
    this.log = this.open(false);
  }

  /** Opens the log in a new process, so that late disk results of the old one are ignored. */
  open(cleanShutdown: boolean): PartitionLog {
    this.process.alive = false;
    this.process = { name: 'broker', host: 'broker', alive: true, paused: false, held: [] };
    this.logger = recordingLogger();
    return openLog(
      this.disk.port(this.process),
      {
        cleanShutdown,
        recoveryPoint: at(this.recoveryPoint),
        config: config({ segmentBytes: 4000, indexIntervalBytes: 300, retentionMs: -1 }),
      },
      { logger: this.logger, beginsAt: () => Promise.resolve() },
    );
  }

  async run(steps: readonly Step[]): Promise<void> {
    for (const one of steps) {
      await this.take(one);
      if (!/append|sync|newEpoch|hang/i.test(one.do)) await this.check();
    }
    await this.check();
  }

  async take(one: Step): Promise<void> {
    const { log } = this;
    if (/sync|checkpoint|reopen|kill|Gap/.test(one.do)) this.unhang();
    switch (one.do) {
      case 'append': {
        const bytes = batch({
          count: one.records,
          valueBytes: one.valueBytes,
          producer: 7,
          producerEpoch: this.epoch,
          sequence: this.sequence,
          timestampMs: NOW_MS + this.batches.length,
        });
        const result = log.appendAsLeader(bytes, epoch(this.epoch), NOW_MS);
        expect(result.kind).toBe('appended');
        this.sequence += one.records;
        this.batches.push({ base: result.baseOffset, next: result.nextOffset, bytes });
        return;
      }
      case 'appendAfterGap': {
        const base = log.logEndOffset + one.offsets;
        const producer = { producer: 7, producerEpoch: this.epoch, sequence: this.sequence };
        const { valueBytes } = one;
        const bytes = batch({ ...producer, valueBytes, baseOffset: base, leaderEpoch: this.epoch });
        await log.allowGapsBelow(at(base + 1));
        log.appendAsFollower(bytes, NOW_MS);
        this.sequence++;
        this.batches.push({ base, next: base + 1, bytes });
        return;
      }
      case 'newEpoch':
        this.epoch++;
        this.sequence = 0;
        log.beginEpoch(epoch(this.epoch));
        return;
      case 'sync':
        // If everything is synced already, the call does not sync a truncation either.
        if (log.syncedEndOffset < log.logEndOffset) this.before = [];
        await log.sync();
        this.synced = log.syncedEndOffset;
        return;
      case 'startSync':
        log.sync().catch(() => undefined);
        return;
      case 'hang':
        // From now on syncs hang until a step waits for one.
        this.disk.hang();
        this.hung = true;
        return;
      case 'checkpoint':
        await log.advanceRecoveryPoint(log.logEndOffset);
        this.synced = Math.max(this.synced, log.syncedEndOffset);
        this.highWatermark = log.logEndOffset;
        this.recoveryPoint = log.recoveryPoint;
        log.checkpoint().written();
        return;
      case 'truncate':
      case 'truncateBelow':
        return this.truncate(one.share, one.do === 'truncateBelow');
      case 'restartAt': {
        const start = at(log.logEndOffset + one.ahead);
        log.truncateFullyAndStartAt(start);
        this.batches = [];
        this.before = [];
        this.synced = start;
        this.highWatermark = start;
        this.knowsProducers = true;
        return this.beginProducer();
      }
      case 'retain': {
        const start = at(Math.floor(this.highWatermark * one.share));
        log.deleteRecordsBefore(start);
        log.applyRetention(NOW_MS, at(this.highWatermark));
        return;
      }
      case 'reopen':
        expect(await log.close()).toBe(true);
        this.recoveryPoint = log.recoveryPoint;
        this.synced = log.logEndOffset;
        return await this.reopened(true);
      case 'kill':
        return await this.reopened(false);
      case 'powerCut':
        this.process.alive = false;
        this.disk.crash();
        // Pending results now reach a dead process.
        this.unhang();
        await new Promise(setImmediate);
        return await this.reopened(false);
    }
  }

  unhang(): void {
    this.hung = false;
    this.disk.unhang();
  }

  /**
   * Truncates to the high watermark or above. With `below`, also below it, as after an unclean
   * election.
   */
  truncate(share: number, below: boolean): void {
    const { log } = this;
    const from = below
      ? log.localLogStartOffset
      : Math.max(log.localLogStartOffset, this.highWatermark);
    if (below) this.knowsProducers = false;
    const offset = at(from + Math.floor((log.logEndOffset - from) * share));
    const end = log.truncateTo(offset);
    this.before.push(this.batches);
    this.batches = this.batches.filter(({ next }) => next <= end);
    this.synced = Math.min(this.synced, end);
    this.highWatermark = Math.min(this.highWatermark, end);
    this.beginProducer();
  }

  async reopened(clean: boolean): Promise<void> {
    const before = this.log.logEndOffset;
    const start = this.log.localLogStartOffset;
    this.log = this.open(clean);
    const end = this.log.logEndOffset;
    expect(end).toBeGreaterThanOrEqual(this.synced);
    expect(this.log.syncedEndOffset).toBe(end);
    const found = await readAll(this.log);
    this.batches = [this.batches, ...this.before].find((one) => beginsWith(one, found)) ?? [];
    this.before = [];
    if (clean) expect(end).toBe(before);
    if (clean) expect(this.logger.lines.filter(({ level }) => level === 'warn')).toEqual([]);
    this.batches = this.batches.filter(({ next }) => next <= end);
    if (this.log.localLogStartOffset < start)
      this.log.deleteRecordsBefore(at(Math.min(start, end)));
    this.synced = Math.max(this.synced, this.log.syncedEndOffset);
    this.beginProducer();
  }

  /** The next sequence is unknown now, so start a new producer epoch at sequence 0. */
  beginProducer(): void {
    this.epoch++;
    this.sequence = 0;
  }

  async check(): Promise<void> {
    const { log } = this;
    if (this.hung) return;
    const expected = this.batches.filter(({ next }) => next > log.localLogStartOffset);
    expect(log.logEndOffset).toBe(expected.at(-1)?.next ?? log.logEndOffset);
    const found = await readAll(log, log.localLogStartOffset, 1500);
    expect(found.length).toBe(expected.length);
    for (const [index, bytes] of found.entries()) {
      const wanted = expected[index];
      expect(offsetAfterBatchAt(bytes)).toBe(wanted?.next);
      expect(bytesEqual(bytes, wanted?.bytes ?? new Uint8Array(0))).toBe(true);
    }
    this.checkEpochs(log.localLogStartOffset);
    this.checkProducers();
  }

  /** Includes batches that retention has deleted. */
  checkProducers(): void {
    if (!this.knowsProducers) return;
    const state = new ProducerState(DEFAULT_LOG_CONFIG.producerIdExpirationMs);
    for (const { bytes } of this.batches) state.note(readBatchHeader(bytes));
    expect(this.log.producerSnapshot()).toEqual(encodeProducerSnapshot(state.entries(), crc32c));
  }

  checkEpochs(start: Offset): void {
    for (const { epoch: number, startOffset } of this.log.epochEntries) {
      const index = this.batches.findIndex(({ base }) => base >= startOffset);
      const first = this.batches[index];
      if (first === undefined || startOffset <= start) continue;
      // Where the batch before ends, even if there is a gap.
      expect(this.batches[index - 1]?.next ?? first.base).toBe(startOffset);
      expect(new DataView(first.bytes.buffer, first.bytes.byteOffset).getInt32(12)).toBe(number);
    }
  }
}

/** Whether `batches` start with `found`. The oldest ones may be missing in `found`. */
function beginsWith(batches: readonly Kept[], found: readonly Uint8Array[]): boolean {
  const [first] = found;
  if (first === undefined) return true;
  const from = batches.findIndex(({ next }) => next === offsetAfterBatchAt(first));
  return (
    from !== -1 &&
    found.every((bytes, at) => bytesEqual(bytes, batches[from + at]?.bytes ?? new Uint8Array(0)))
  );
}

describe('power cuts', () => {
  test('epochs survive if the recovery point is where the second segment starts', async () => {
    for (let seed = 0; seed < 20; seed++) {
      await new History(seed).run([
        { do: 'append', records: 1, valueBytes: 900 },
        { do: 'reopen' },
        { do: 'append', records: 3, valueBytes: 900 },
        { do: 'checkpoint' },
        { do: 'append', records: 3, valueBytes: 900 },
        { do: 'sync' },
        { do: 'powerCut' },
      ]);
    }
  });

  test('producer state survives if a segment starts at the recovery point', async () => {
    for (let seed = 0; seed < 40; seed++) {
      await new History(seed).run([
        { do: 'append', records: 2, valueBytes: 829 },
        { do: 'append', records: 4, valueBytes: 542 },
        { do: 'checkpoint' },
        { do: 'append', records: 3, valueBytes: 550 },
        { do: 'hang' },
        { do: 'retain', share: seed % 2 === 0 ? 1 / 3 : 1 },
        { do: 'powerCut' },
      ]);
    }
  });

  test('a lost truncation may leave a batch that reaches into the next segment', async () => {
    for (let seed = 0; seed < 200; seed++) {
      await new History(seed).run([
        { do: 'append', records: 1, valueBytes: 443 },
        { do: 'checkpoint' },
        { do: 'append', records: 4, valueBytes: 1 },
        { do: 'sync' },
        { do: 'hang' },
        { do: 'truncate', share: 0 },
        { do: 'append', records: 3, valueBytes: 283 },
        { do: 'append', records: 4, valueBytes: 742 },
        { do: 'powerCut' },
      ]);
    }
  });

  test('synced records survive unchanged, and no others appear', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 0, max: 2 ** 30 }),
        fc.array(step, { maxLength: 80, size: 'max' }),
        async (seed, steps) => {
          await new History(seed).run(steps);
        },
      ),
      { numRuns: Number(process.env['CRASH_RUNS'] ?? 150) },
    );
  }, 600_000);
});
