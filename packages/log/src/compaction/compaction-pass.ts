/**
 * One compaction run over a log. It yields every few milliseconds, so that the caller can throttle
 * it and let the event loop run. `log-compaction.ts` describes the algorithm.
 */
import { isFutureDate } from '@relevo/base/future-dates';
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import type { LogFsyncTracker } from '../segment/durability.ts';
import {
  COMPACTION_RECORDS_PER_STEP,
  CompactionDoubleBuffer,
  compactMarker,
  compactRecords,
  recordLatestOffsets,
  batchWithSurvivingRecords,
  batchWithHeaderOnly,
} from './compacted-batch.ts';
import type {
  CompactionRules,
  SurvivingRecords,
  DecompressedBatch,
  PartlySurvivingRecords,
  YieldingWork,
} from './compacted-batch.ts';
import { CompactedSegmentWriter } from '../segment/compacted-segment-writer.ts';
import { CompactedTransactions } from './compacted-transactions.ts';
import { groupSegmentsForCompaction } from './compaction-plan.ts';
import type { DirtyRange } from './compaction-plan.ts';
import { LOG_SUFFIX, TEMPORARY_SUFFIX } from '../files/file-names.ts';
import type { DiskSpaceReserveGuard } from '../files/disk-space-reserve-guard.ts';
import type { CompactionGapsFile } from './gaps-file.ts';
import { ProducerBatchesKeptByCompaction } from './last-batches.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError } from '../files/log-error.ts';
import type { LogOnlineStateTracker } from '../segment/log-online-state-tracker.ts';
import { OffsetMap } from './offset-map.ts';
import type { ProducerState } from '../producers/producer-state.ts';
import { SegmentReadFault } from '../segment/read-plan.ts';
import type { RecoveryPoint } from '../recovery/recovery-point.ts';
import type { CrashRecoveryStartFiles } from '../files/recovery-start.ts';
import type { ScrubbableLog } from '../segment/log-scrub.ts';
import { CompactionSegmentReader } from './compaction-segment-reader.ts';
import type { Segment } from '../segment/segment.ts';
import type { StoredBatchValidationContext } from '../segment/stored-batch.ts';
import type { SyncedSegmentMarkerFile } from '../files/synced-segment-marker-file.ts';

/** What compaction needs of its log. */
export interface CompactionHost extends ScrubbableLog {
  readonly health: LogOnlineStateTracker;
  readonly durability: LogFsyncTracker;
  readonly gapsFile: CompactionGapsFile;
  readonly producers: ProducerState;
  readonly starts: CrashRecoveryStartFiles;
  readonly recoveryPoint: RecoveryPoint;
  readonly syncedSegment: SyncedSegmentMarkerFile;
  readonly deps: ScrubbableLog['deps'] & { readonly space?: DiskSpaceReserveGuard };
  readonly config: () => LogConfig;
  sync(): Promise<void>;
  roll(): void;
  /** Tells the log that compaction has replaced segments, so that reads in progress start again. */
  replaced(): void;
  /** Trims the index of aborted transactions, once compaction has removed the aborted records below `offset`. */
  dropAbortedBelow(offset: Offset): void;
}

export interface CompactionPassOptions {
  readonly codecs: CompressionCodecs;
  /** The secret for the digests of record keys: 16 random bytes, different for each pass. */
  readonly secret: Uint8Array;
  /** The memory limit for the map from keys to their latest offsets. */
  readonly mapBytes: number;
  readonly nowMs: number;
  /** Only tombstones and markers that have expired by this time are removed. Default: `nowMs`. */
  readonly expiryMs?: number;
  /**
   * Whether expired tombstones and transaction markers may be removed. False while a replica is out
   * of sync, because it may not have fetched them yet. It would then keep a deleted key, or an open
   * transaction, forever.
   */
  readonly dropsTombstones: boolean;
}

/** The I/O that a compaction pass has done since it last yielded. */
export interface CompactionStepIo {
  readonly bytesRead: number;
  readonly bytesWritten: number;
}

export type CompactionPassOutcome =
  /**
   * Compaction is complete up to offset `upTo`. That is lower than planned if the in-memory map
   * from keys to their latest offsets ran out of space.
   */
  | { readonly kind: 'done'; readonly upTo: Offset; readonly bytes: number; readonly left: number }
  /** Compaction stopped early, for example because the log was truncated. Finished segments stay compacted. */
  | { readonly kind: 'interrupted' }
  /** Compaction stopped because of an error. Segments that it had finished stay compacted. */
  | { readonly kind: 'failed'; readonly why: string };

/** The callbacks through which a compaction pass hands its results to the log. */
interface PassResults {
  /**
   * Replaces the `old` segments with the compacted file. Returns the new value of the counter that
   * tracks the log's truncations and segment replacements, or undefined if nothing was replaced.
   */
  replace(old: readonly Segment[], by: CompactedSegmentWriter): Promise<number | undefined>;
  /** Called when compaction has finished. `horizonMs` is when the next tombstone expires, or Infinity. */
  done(horizonMs: number): void;
}

/** What compaction writes if it cannot drop an obsolete batch: just the header, or a whole transaction marker. */
interface Remnant {
  readonly header: BatchHeader;
  readonly bytes: Uint8Array;
}

type Pieces<Result> = AsyncGenerator<CompactionStepIo, Result, void>;

const NOTHING: CompactionStepIo = { bytesRead: 0, bytesWritten: 0 };

/** Thrown to abort a compaction if the log was truncated, closed or otherwise changed meanwhile. */
class CompactionInterrupted extends Error {}

export class CompactionPass {
  readonly #host: CompactionHost;
  readonly #dirt: DirtyRange;
  readonly #tools: CompactionPassOptions;
  readonly #results: PassResults;
  readonly #check: StoredBatchValidationContext;
  readonly #map: OffsetMap;
  readonly #lastBatches: ProducerBatchesKeptByCompaction;
  readonly #transactions: CompactedTransactions;
  readonly #scratch: CompactionDoubleBuffer = new CompactionDoubleBuffer();
  #generation: number;
  #reading: Segment | undefined;
  readonly #removed = { markersRemovedBelow: 0, tombstonesRemovedBelow: 0 };

  constructor(
    host: CompactionHost,
    dirt: DirtyRange,
    tools: CompactionPassOptions,
    results: PassResults,
  ) {
    this.#host = host;
    this.#dirt = dirt;
    this.#tools = tools;
    this.#results = results;
    this.#check = { crc32c: host.deps.crc32c, epochAt: (offset) => host.epochAt(offset) };
    const keysMax = dirt.upTo - dirt.from;
    const bytes = Math.min(tools.mapBytes, OffsetMap.bytesFor(keysMax));
    this.#map = new OffsetMap(bytes, tools.secret);
    this.#lastBatches = new ProducerBatchesKeptByCompaction(host.producers, dirt.upTo);
    this.#transactions = new CompactedTransactions(host.producers.transactions.aborted);
    this.#generation = host.generation();
  }

  /** How full the map from record keys to their latest offsets is, from 0 to 1. */
  get mapUtilization(): number {
    return this.#map.size / this.#map.capacity;
  }

  async *run(): Pieces<CompactionPassOutcome> {
    try {
      return yield* this.#run();
    } catch (error) {
      return this.#endAfter(error);
    }
  }

  #endAfter(error: unknown): CompactionPassOutcome {
    // If the log has changed during compaction, the error is not reported: a segment that was
    // truncated meanwhile would look damaged.
    if (error instanceof CompactionInterrupted || !this.#isCurrent())
      return { kind: 'interrupted' };
    if (error instanceof SegmentReadFault) {
      const damage = this.#host.damaged(
        'the log is damaged',
        error,
        defined(this.#reading, 'a segment'),
      );
      return { kind: 'failed', why: damage.message };
    }
    // These errors fail the compaction without marking the log as damaged. For instance, a batch
    // that matches its CRC but cannot be decompressed is not a fault of the disk.
    const isExpected = [DiskError, LogError, BatchError].some((kind) => error instanceof kind);
    if (!isExpected) throw error;
    return { kind: 'failed', why: errorMessageOf(error) };
  }

  async *#run(): Pieces<CompactionPassOutcome> {
    const { gapsFile, segments } = this.#host;
    const { from, upTo: end } = this.#dirt;
    // An empty active segment also ends at `end`, but it may get records during the pass. Those are
    // not committed yet, so they must not replace earlier records with their keys.
    const all = segments.all.filter(({ isActive, nextOffset }) => !isActive && nextOffset <= end);
    const upTo = yield* this.#buildOffsetMap(all.filter(({ nextOffset }) => nextOffset > from));
    await gapsFile.raiseLimits({ below: end });
    this.#assertCurrent();
    const { nowMs, expiryMs = nowMs, dropsTombstones } = this.#tools;
    const { deleteRetentionMs, segmentBytes } = this.#host.config();
    // While expiry is paused, `nowMs` may be wrong, and so its horizons need another look afterwards.
    const reviewMs = isFutureDate(nowMs, expiryMs) ? expiryMs + deleteRetentionMs + 1 : Infinity;
    let firstHorizonMs = Infinity;
    const rules: CompactionRules = {
      map: this.#map,
      from,
      upTo,
      nowMs,
      expiryMs,
      deleteRetentionMs,
      dropsTombstones,
      onTombstonesKept: (horizonMs) => {
        firstHorizonMs = Math.min(firstHorizonMs, horizonMs, reviewMs);
      },
      onTombstoneExpired: (offset) => {
        this.#removed.tombstonesRemovedBelow = offset + 1;
      },
    };
    let bytes = 0;
    let left = 0;
    for (const group of groupSegmentsForCompaction(
      all.filter(({ baseOffset }) => baseOffset < upTo),
      segmentBytes,
    )) {
      bytes += sizeOf(group);
      left += yield* this.#rewrite(group, rules);
    }
    this.#assertCurrent();
    await gapsFile.noteCompacted(upTo);
    this.#assertCurrent();
    this.#host.dropAbortedBelow(upTo);
    this.#results.done(firstHorizonMs);
    return { kind: 'done', upTo, bytes, left };
  }

  /** Whether the log is still online, and nobody else has truncated it or replaced segments during compaction. */
  #isCurrent(): boolean {
    const { health } = this.#host;
    return health.state === 'online' && this.#host.generation() === this.#generation;
  }

  #assertCurrent(): void {
    if (!this.#isCurrent()) throw new CompactionInterrupted();
  }

  #beginPiece(segment: Segment, piece: readonly { readonly header: BatchHeader }[]): void {
    this.#assertCurrent();
    // Stop if retention has deleted the segment meanwhile. Its aborted transactions are then no
    // longer indexed, so aborted records would be mistaken for committed ones.
    if (segment.isRemoved) throw new CompactionInterrupted();
    this.#transactions.prepare(piece);
  }

  // ------------------------------------------------------------------------------ the keys

  /**
   * Fills the map with the latest offset of each key. Returns the offset up to which all keys are
   * in the map.
   */
  async *#buildOffsetMap(segments: readonly Segment[]): Pieces<Offset> {
    const { from, upTo } = this.#dirt;
    let end = from;
    const isNew = ({ nextOffset }: BatchHeader): boolean => nextOffset > from;
    for (const segment of segments) {
      const stored = this.#read(segment, (header) => isNew(header) && !header.isControl);
      try {
        for (let piece = await stored.next(); piece.length > 0; piece = await stored.next()) {
          this.#beginPiece(segment, piece);
          let records = 0;
          for (const [at, { header }] of piece.entries()) {
            if (!isNew(header)) continue;
            this.#lastBatches.note(header);
            records += header.recordCount;
            if (!header.isControl && !this.#transactions.isAborted(header)) {
              const work = recordLatestOffsets(await stored.open(at), from, this.#map);
              let next = work.next();
              for (; next.done !== true; next = work.next()) yield NOTHING;
              // The key-to-offset map filled up within this batch, so compact only up to the
              // batch's start. If that would make no progress, compact up to the first record whose
              // key did not fit.
              if (next.value !== undefined) return end > from ? end : next.value;
            }
            end = header.nextOffset;
            if (records < COMPACTION_RECORDS_PER_STEP) continue;
            records = 0;
            yield NOTHING;
          }
          stored.release();
          yield { bytesRead: stored.pieceBytes, bytesWritten: 0 };
        }
      } finally {
        stored.close();
      }
    }
    return upTo;
  }

  // -------------------------------------------------------------------------- the segments

  /** Compacts a group of adjacent segments into one new segment, and returns its size in bytes. */
  async *#rewrite(group: readonly Segment[], rules: CompactionRules): Pieces<number> {
    const first = defined(group[0], 'a segment to compact');
    const { deps } = this.#host;
    const replacedBytes = sizeOf(group);
    if (deps.space?.hasRoomFor(replacedBytes, this.#host.config().usesReserve) === false) {
      throw new LogError('diskFull', `no room to compact ${replacedBytes} bytes`);
    }
    const file = new CompactedSegmentWriter({
      disk: deps.disk,
      path: `${first.path(LOG_SUFFIX)}.compacted${TEMPORARY_SUFFIX}`,
      baseOffset: first.baseOffset,
      indexIntervalBytes: this.#host.config().indexIntervalBytes,
      replacedBytes,
    });
    try {
      for (const segment of group) yield* this.#copy(segment, rules, file);
      if (file.indexes.latest === undefined) {
        if (group.some(({ isRemoved }) => isRemoved)) throw new CompactionInterrupted();
        file.backdate(Math.max(...group.map((segment) => segment.writtenMs(rules.nowMs))));
      }
      await file.sync();
      await this.#host.gapsFile.raiseLimits(this.#removed);
      this.#assertCurrent();
      const generation = await this.#results.replace(group, file);
      if (generation === undefined) throw new CompactionInterrupted();
      this.#generation = generation;
      return file.sizeBytes;
    } finally {
      this.#discard(file);
    }
  }

  /** Removes the temporary file. Ignores disk errors: the next start removes the file too. */
  #discard(file: CompactedSegmentWriter): void {
    try {
      file.discard();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  async *#copy(
    segment: Segment,
    rules: CompactionRules,
    file: CompactedSegmentWriter,
  ): Pieces<void> {
    const { crc32c } = this.#host.deps;
    const isCompacted = (header: BatchHeader): boolean =>
      (!header.isControl || header.isTransactional) && header.baseOffset < rules.upTo;
    const keep = ({ header, bytes }: Remnant): void => {
      file.add(bytes);
      this.#transactions.noteKeptBatch(header);
    };
    /**
     * The previous batch, if compaction has removed all its records. It is written to the new
     * segment only if it turns out to be the last batch of its leader epoch or of the segment.
     */
    let dropped: Remnant | undefined;
    const stored = this.#read(segment, isCompacted);
    try {
      for (let piece = await stored.next(); piece.length > 0; piece = await stored.next()) {
        this.#beginPiece(segment, piece);
        const before = file.sizeBytes;
        let records = 0;
        for (const [at, { header, bytes }] of piece.entries()) {
          const { partitionLeaderEpoch: epoch } = header;
          // Keep the last batch of each leader epoch even if it is empty, so that the logs of
          // replicas can still be compared.
          if (dropped !== undefined && dropped.header.partitionLeaderEpoch !== epoch) keep(dropped);
          dropped = undefined;
          if (!isCompacted(header)) {
            file.add(bytes);
            continue;
          }
          const work = this.#compact(await stored.open(at), rules);
          let next = work.next();
          for (; next.done !== true; next = work.next()) yield NOTHING;
          const left = next.value;
          if (left.kind === 'all') keep({ header, bytes });
          else if (left.kind === 'some') {
            await file.addChanged(bytes, this.#rebuildBatch(bytes, header, left));
            this.#transactions.noteKeptBatch(header);
          } else {
            const rest = header.isControl
              ? Uint8Array.from(bytes)
              : batchWithHeaderOnly(bytes, header, crc32c);
            if (this.#lastBatches.has(header)) keep({ header, bytes: rest });
            else dropped = { header, bytes: rest };
          }
          records += header.recordCount;
          if (records < COMPACTION_RECORDS_PER_STEP) continue;
          records = 0;
          yield NOTHING;
        }
        stored.release();
        await file.drain();
        await file.syncSome();
        yield { bytesRead: stored.pieceBytes, bytesWritten: file.sizeBytes - before };
      }
      // Keep the segment's last batch even if it is empty, so that the segment still ends where the
      // next one starts.
      if (dropped !== undefined) keep(dropped);
    } finally {
      stored.close();
    }
  }

  *#compact(batch: DecompressedBatch, rules: CompactionRules): YieldingWork<SurvivingRecords> {
    const { header } = batch;
    const isAborted = this.#transactions.isAborted(header);
    if (!header.isControl) {
      return isAborted ? { kind: 'none' } : yield* compactRecords(batch, rules, this.#scratch);
    }
    if (this.#transactions.end(header)) return { kind: 'all' };
    const left = yield* compactMarker(batch, rules, isAborted);
    if (left.kind === 'none') this.#removed.markersRemovedBelow = header.nextOffset;
    return left;
  }

  /** Rebuilds a batch from the records that survive compaction, with its original compression. */
  #rebuildBatch(
    bytes: Uint8Array,
    { compression }: BatchHeader,
    left: PartlySurvivingRecords,
  ): Uint8Array | Promise<Uint8Array> {
    const { crc32c } = this.#host.deps;
    if (compression === 'none') return batchWithSurvivingRecords(bytes, left, crc32c);
    const records = left.batch.subarray(BATCH_OVERHEAD);
    const compressing = this.#tools.codecs.compress(compression, records);
    return compressing.then((compressed) =>
      batchWithSurvivingRecords(bytes, left, crc32c, compressed),
    );
  }

  #read(segment: Segment, isOpened: (header: BatchHeader) => boolean): CompactionSegmentReader {
    // Retention may have deleted the segment since the pass began.
    if (segment.isRemoved) throw new CompactionInterrupted();
    this.#reading = segment;
    const { disk } = this.#host.deps;
    return new CompactionSegmentReader(segment, {
      ...this.#check,
      disk,
      codecs: this.#tools.codecs,
      isOpened,
    });
  }
}

const sizeOf = (segments: readonly Segment[]): number =>
  segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
