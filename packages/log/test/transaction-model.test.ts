/**
 * Random interleaved transactions with truncations, power cuts, damaged files, retention and compaction,
 * compared with a list of what was appended. `RELEVO_HISTORIES=2000` runs more seeds.
 */
import { expect, test } from 'vitest';
import type { PartitionLog } from '#compiled/partition/partition-log';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { batchesOf, endOffsetOf } from '@relevo/record/validate';
import { Prng } from '@relevo/simulation/prng';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { historySeeds } from '../../../test/lib/history-seeds.ts';
import {
  DIRECTORY,
  NOW_MS,
  at,
  batch,
  compact,
  config,
  epoch,
  markerBatch,
  newDisk,
  openLog,
  readAll,
} from './support.ts';

const STEPS = 200;
const DAY_MS = 86_400_000;
const SETTINGS = config({
  segmentBytes: 700,
  indexIntervalBytes: 200,
  retentionMs: -1,
  isCompacted: true,
  minCleanableDirtyRatio: 0,
});

/** What is at one offset. A record without a producer is not in a transaction. */
interface Entry {
  readonly kind: 'record' | 'commit' | 'abort';
  readonly producer?: number;
  readonly key?: string;
}

class History {
  readonly #random: Prng;
  readonly #disk: SimulatedDisk;
  readonly #entries: Entry[] = [];
  #log: PartitionLog;
  #highWatermark = 0;
  #recoveryPoint = 0;
  #nowMs = NOW_MS;
  /** Compaction may have removed committed records below it. */
  #compactedTo = 0;

  constructor(seed: number) {
    this.#random = new Prng(seed);
    this.#disk = newDisk(seed);
    this.#log = openLog(this.#disk, { config: SETTINGS });
  }

  async step(): Promise<void> {
    const roll = this.#below(100);
    if (roll < 75) return this.#append(roll);
    if (roll < 86) await this.#replicate();
    else if (roll < 89) await this.#truncate();
    else if (roll < 94) await this.#reopen();
    else if (roll < 95) await this.#deleteOldest();
    else await this.#compact();
    await this.#check(this.#log);
  }

  /** A new follower must come to the same result, from the leader's log start. */
  async checkCopy(): Promise<void> {
    const log = this.#log;
    const copy = openLog(newDisk(), { config: SETTINGS });
    copy.truncateFullyAndStartAt(
      log.localLogStartOffset,
      log.producersBelow(log.localLogStartOffset),
    );
    await copy.allowGapsBelow(log.gapsBelow);
    for (const bytes of await readAll(log)) copy.appendAsFollower(bytes, NOW_MS);
    await this.#check(copy);
  }

  #below(limit: number): number {
    return Math.floor(this.#random.float() * limit);
  }

  #append(roll: number): void {
    const producer = this.#below(3);
    const known = this.#log.producers.entryOf(producer);
    const producerEpoch = known?.epoch ?? 0;
    const key = `k${this.#below(8)}`;
    const add = (entry: Entry, bytes: Uint8Array): void => {
      expect(this.#log.appendAsLeader(bytes, epoch(0), NOW_MS).baseOffset).toBe(
        this.#entries.length,
      );
      this.#entries.push(entry);
    };
    if (roll < 10) add({ kind: 'record', key }, batch({ keys: [key] }));
    else if (roll < 50) {
      // Producer 0 writes like a coordinator, 1 with transaction version 1, and 2 with version 2.
      const sequence = producer === 0 ? -1 : (known?.batches.at(-1)?.lastSequence ?? -1) + 1;
      const spec = { keys: [key], producer, producerEpoch, sequence, isTransactional: true };
      add({ kind: 'record', producer, key }, batch(spec));
    } else {
      const kind = roll % 2 === 0 ? 'commit' : 'abort';
      add(
        { kind, producer },
        markerBatch(kind, producer, producerEpoch + (producer === 2 ? 1 : 0)),
      );
    }
  }

  async #replicate(): Promise<void> {
    await this.#log.sync();
    this.#highWatermark = Math.max(this.#highWatermark, this.#entries.length - this.#below(6));
    await this.#log.advanceRecoveryPoint(at(this.#highWatermark));
    this.#checkpoint();
  }

  #checkpoint(): void {
    const { recoveryPoint, written } = this.#log.checkpoint();
    this.#recoveryPoint = recoveryPoint;
    written();
  }

  async #truncate(): Promise<void> {
    const to = Math.max(this.#highWatermark, this.#entries.length - this.#below(12));
    this.#entries.length = this.#log.truncateTo(at(to));
    await untilIdle();
  }

  async #deleteOldest(): Promise<void> {
    this.#log.deleteRecordsBefore(at(this.#below(this.#highWatermark + 1)));
    this.#log.applyRetention(NOW_MS, at(this.#highWatermark));
    await untilIdle();
  }

  async #compact(): Promise<void> {
    this.#nowMs += DAY_MS;
    const end = await compact(this.#log, { nowMs: this.#nowMs, stable: at(this.#highWatermark) });
    expect(end?.kind ?? 'done').toBe('done');
    if (end?.kind === 'done') this.#compactedTo = Math.max(this.#compactedTo, end.upTo);
    this.#checkpoint();
  }

  async #reopen(): Promise<void> {
    const { localLogStartOffset } = this.#log;
    const cleanShutdown = this.#below(2) === 0 && (await this.#log.close());
    if (cleanShutdown) this.#checkpoint();
    await untilIdle();
    this.#disk.crash();
    if (this.#highWatermark > 0) this.#damageFiles();
    const recoveryPoint = at(this.#recoveryPoint);
    this.#log = openLog(this.#disk, {
      config: SETTINGS,
      cleanShutdown,
      recoveryPoint,
      localLogStartOffset,
    });
    expect(this.#log.logEndOffset).toBeGreaterThanOrEqual(this.#highWatermark);
    this.#entries.length = this.#log.logEndOffset;
  }

  #damageFiles(): void {
    const disk = this.#disk;
    for (const { name } of disk.list(DIRECTORY)) {
      if (!/\.(txnindex|snapshot)$/.test(name)) continue;
      const path = `${DIRECTORY}/${name}`;
      const size = disk.contents(path).length;
      const roll = this.#below(12);
      if (roll === 0) disk.port().remove(path);
      if (roll === 1) disk.shorten(path, this.#below(size));
      if (roll === 2 && size > 0) disk.flipBit(path, this.#below(size), this.#below(8));
    }
  }

  /** What has become of the record at an offset, as far as it is below the high watermark. */
  #outcomeOf(offset: number): string {
    const { kind, producer } = this.#entries[offset] ?? {};
    if (kind !== 'record') return 'marker';
    if (producer === undefined) return 'commit';
    const later = this.#entries.slice(offset, this.#highWatermark);
    return (
      later.find((next) => next.producer === producer && next.kind !== 'record')?.kind ?? 'open'
    );
  }

  async #check(log: PartitionLog): Promise<void> {
    const start = log.localLogStartOffset;
    const stable = Math.max(start, log.transactions.lastStableOffset(at(this.#highWatermark)));
    const offsets = Array.from({ length: this.#highWatermark }, (_, offset) => offset);
    const open = [
      ...offsets.filter((offset) => this.#outcomeOf(offset) === 'open'),
      this.#highWatermark,
    ];
    // A log may forget the deleted records of an open transaction.
    expect(stable).toBeGreaterThanOrEqual(Math.min(...open));
    expect(stable).toBeLessThanOrEqual(Math.min(...open.filter((offset) => offset >= start)));

    const committed = offsets.filter((offset) => this.#outcomeOf(offset) === 'commit');
    const latest = new Set(
      new Map(
        committed
          .filter((offset) => offset < this.#compactedTo)
          .map((offset) => [this.#entries[offset]?.key, offset]),
      ).values(),
    );
    const seen = await readCommitted(log, stable, 1 + this.#below(700));
    const mustStay = (offset: number): boolean => offset >= this.#compactedTo || latest.has(offset);
    const expected = committed
      .filter((offset) => offset >= start && offset < stable)
      .filter((offset) => mustStay(offset) || seen.includes(offset));
    expect(seen).toEqual(expected);
  }
}

/** Background syncs of the simulated disk take no time. */
const untilIdle = (): Promise<unknown> => new Promise(setImmediate);

/** The visible offsets. Kafka's consumers, which only get first offsets, must see the same. */
async function readCommitted(
  log: PartitionLog,
  stable: number,
  maxBytes: number,
): Promise<number[]> {
  const ours: number[] = [];
  const kafkas: number[] = [];
  for (let from: number = log.localLogStartOffset; from < stable;) {
    const bytes = await log.read(at(from), maxBytes, at(stable), true);
    const to = endOffsetOf(bytes) ?? stable;
    let aborted = log.transactions.aborted.between(from, to);
    const filter = new ReadBatchFilter(aborted);
    for (const place of batchesOf(bytes)) {
      const header = readBatchHeader(bytes, place.at);
      const { baseOffset, producerId, isControl, recordCount } = header;
      const others = aborted.filter(
        (one) => one.producerId !== producerId || one.firstOffset > baseOffset,
      );
      if (recordCount === 0) continue;
      if (filter.isVisible(header)) ours.push(baseOffset);
      if (!isControl && others.length === aborted.length) kafkas.push(baseOffset);
      if (isControl && decodeControlBatch(bytes, place.at).type === 'abort') aborted = others;
    }
    from = to;
  }
  expect(kafkas).toEqual(ours);
  return ours;
}

test.each(historySeeds(20, 0))(
  'read_committed sees the committed records and no others (T2), seed %i',
  async (seed) => {
    const history = new History(seed);
    for (let step = 0; step < STEPS; step++) await history.step();
    await history.checkCopy();
  },
);
