/**
 * One segment: a file of batches and its two indexes. The last segment of a log is *active*: it
 * grows, and its indexes are only in memory. The others are *sealed*: their indexes are in files,
 * loaded when needed, and rebuilt from the batches if missing or wrong.
 */
import { assert, defined } from '@relevo/base/assert';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk, DiskFile } from '@relevo/base/ports';
import { scanBatches, scanBatchesSteps } from './batch-scan.ts';
import type { BatchScanEnd } from './batch-scan.ts';
import { replaceFile, replaceFileDurablyBlocking } from '../files/checkpoint-file.ts';
import type { CompactedSegmentWriter } from './compacted-segment-writer.ts';
import {
  DELETED_SUFFIX,
  LOG_SUFFIX,
  OFFSET_INDEX_SUFFIX,
  TIME_INDEX_SUFFIX,
  offsetFileName,
} from '../files/file-names.ts';
import type { CompactionGaps } from '../files/gaps.ts';
import { LogError, isDiskError } from '../files/log-error.ts';
import { WriteBufferedFile } from '../journal/write-buffered-file.ts';
import type { WriteBufferOwningLog } from '../journal/write-buffered-file.ts';
import type { TransactionMarker } from './markers.ts';
import { OffsetIndex } from './offset-index.ts';
import { ReadPositionCache } from './position-hints.ts';
import { recoveryStartLeaderEpoch } from '../files/recovery-start.ts';
import type { CrashRecoveryStartPoint } from '../files/recovery-start.ts';
import type { OpenSegmentFileCache } from './open-segment-file-cache.ts';
import { SegmentIndexes } from './segment-indexes.ts';
import type { IndexedBatchFields, BatchPosition } from './segment-indexes.ts';
import {
  YIELD_STEP,
  readRebuildableFileSteps,
  runStepsBlocking,
  fsyncOpenFileStep,
} from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import { TimeIndex } from './time-index.ts';
import type { TimeIndexEntry } from './time-index.ts';

/** Offsets in a segment are stored as 31-bit numbers relative to its base offset. */
const RELATIVE_OFFSET_MAX = 2 ** 31 - 1;

export interface SegmentOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly baseOffset: Offset;
  readonly indexIntervalBytes: number;
  readonly cache: OpenSegmentFileCache;
  readonly gaps: CompactionGaps;
}

export type ScannedBatchCallback = (
  header: BatchHeader,
  marker: TransactionMarker | undefined,
) => boolean;

interface Resumed {
  readonly end: BatchScanEnd;
  /** The leader epoch of the last valid batch that the scan has read. */
  readonly epoch: LeaderEpoch;
}

export class Segment {
  readonly baseOffset: Offset;
  readonly gaps: CompactionGaps;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #indexIntervalBytes: number;
  readonly #cache: OpenSegmentFileCache;
  #hints: ReadPositionCache | undefined;
  #file: DiskFile | undefined;
  #indexes: SegmentIndexes | undefined;
  #sizeBytes = 0;
  #nextOffset: Offset;
  #firstTimestamp: number | undefined;
  /** The times of the first and the last write, which stand in for missing timestamps. */
  #firstWriteMs: number | undefined;
  #lastWriteMs: number | undefined;
  #state: 'active' | 'sealed' | 'removed' = 'active';
  /** The indexes in memory are newer than their files. */
  #indexesChanged = false;
  /** Whether the segment has unsynced writes, so that its file must stay open. */
  #pinned = false;
  /** Whether the log is idle, so that this segment's file may be closed even if it is the active segment. */
  #isQuiet = false;
  /** The value of `lastIndexedPosition` while the indexes are not loaded. */
  #lastIndexedPosition = 0;

  constructor(options: SegmentOptions) {
    this.baseOffset = options.baseOffset;
    this.#disk = options.disk;
    this.#directory = options.directory;
    this.#indexIntervalBytes = options.indexIntervalBytes;
    this.#cache = options.cache;
    this.gaps = options.gaps;
    this.#nextOffset = options.baseOffset;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }
  /** The offset after the last batch. */
  get nextOffset(): Offset {
    return this.#nextOffset;
  }
  get isActive(): boolean {
    return this.#state === 'active';
  }
  get isQuiet(): boolean {
    return this.#isQuiet;
  }
  get isRemoved(): boolean {
    return this.#state === 'removed';
  }
  /** The segment's open file, if it has been wrapped to buffer appends in memory. */
  get bufferedFile(): WriteBufferedFile | undefined {
    return this.#file instanceof WriteBufferedFile ? this.#file : undefined;
  }
  get indexesChanged(): boolean {
    return this.#indexesChanged;
  }
  get indexes(): SegmentIndexes {
    if (this.#indexes === undefined) runStepsBlocking(this.prepareIndexes());
    if (this.#state === 'sealed') this.#cache.touch(this);
    return defined(this.#indexes, 'the indexes of a segment');
  }
  /** The byte position of the last batch in the offset index. Getting it needs no disk access. */
  get lastIndexedPosition(): number {
    return this.#indexes?.scanStartOf(this.#nextOffset - 1).position ?? this.#lastIndexedPosition;
  }

  /** The index files exist and are up to date. */
  get hasIndexFiles(): boolean {
    return this.#state === 'sealed' && !this.#indexesChanged;
  }
  /**
   * The segment's largest timestamp, as a time index entry. The entry's offset is the last offset
   * of the earliest batch with that timestamp.
   */
  get latest(): TimeIndexEntry | undefined {
    return this.indexes.latest;
  }
  /** The latest timestamp of the first batch, if known. */
  get firstTimestamp(): number | undefined {
    return this.#firstTimestamp;
  }

  /**
   * Returns the maximum timestamp of the segment's first batch, reading it from disk if necessary.
   * If that batch has no timestamp, returns the time of the first write to the segment.
   */
  firstBatchTimestampMs(nowMs: number): number {
    if (this.#firstTimestamp === undefined)
      runStepsBlocking(this.#readFirstTimestamp(this.#sizeBytes));
    const timestamp = this.#firstTimestamp ?? NO_TIMESTAMP;
    return timestamp > NO_TIMESTAMP ? timestamp : (this.#firstWriteMs ??= this.writtenMs(nowMs));
  }

  /**
   * Returns the segment's maximum timestamp. As in Kafka, falls back to the time of the last write
   * if no record has a non-negative timestamp.
   */
  maxTimestampMs(nowMs: number): number {
    return this.latest?.timestamp ?? this.writtenMs(nowMs);
  }

  /** The time of the last write to the segment. After a restart, it is the file's modification time. */
  writtenMs(nowMs: number): number {
    return (this.#lastWriteMs ??= this.file().modifiedMs?.() ?? nowMs);
  }

  /**
   * The time of the last write, for a segment that may be damaged. Undefined if the time is not in
   * memory and the file cannot tell it, for example because the file is lost.
   */
  writtenMsIfKnown(): number | undefined {
    try {
      return this.#lastWriteMs ?? this.file().modifiedMs?.();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return undefined;
    }
  }

  path(suffix: string): string {
    return `${this.#directory}/${offsetFileName(this.baseOffset, suffix)}`;
  }

  /** The file. Opens it if necessary. */
  file(): DiskFile {
    assert(this.#state !== 'removed', 'a deleted segment must not be used', {
      base: this.baseOffset,
    });
    this.#file ??= this.#disk.open(this.path(LOG_SUFFIX), 'existing');
    if (this.#state === 'sealed' || this.#isQuiet) this.#cache.touch(this);
    return this.#file;
  }

  // --------------------------------------------------------------------------------------- opening

  create(): void {
    this.#disk.open(this.path(LOG_SUFFIX), 'create').close();
    this.begin();
  }

  /** Initialises a new, empty segment without creating its file. The caller must create that before using it. */
  begin(): void {
    this.#indexes = this.emptyIndexes();
  }

  /** Starts a new segment in the given file. */
  beginIn(file: DiskFile): void {
    this.#file = file;
    this.begin();
  }

  /** Opens a sealed segment without checks. Its indexes are loaded when needed. */
  adoptSealed(nextOffset: Offset): void {
    this.#state = 'sealed';
    this.#sizeBytes = this.file().size();
    this.#nextOffset = nextOffset;
  }

  /**
   * Opens the last segment after a clean shutdown, reading only its indexes and its last few batch
   * headers. Returns false if the indexes do not match the file; the caller must then `scan` it.
   */
  *adoptClosed(): DiskIoSteps<boolean> {
    const fileBytes = this.file().size();
    if (fileBytes === 0) {
      this.#indexes = this.emptyIndexes();
      return true;
    }
    this.#sizeBytes = fileBytes;
    this.#indexes = yield* this.storedIndexes();
    if (this.#indexes === undefined) return false;
    const { end } = yield* this.#recomputeEndState(this.#indexes, Infinity, fileBytes);
    this.#indexesChanged = false;
    return end.position === fileBytes && this.#nextOffset > this.baseOffset;
  }

  /**
   * Reads all batches and rebuilds the indexes. Stops at a batch that is invalid, has unexpected
   * offsets, or makes `visit` return false. `this.nextOffset` advances only after each call of
   * `visit`.
   */
  *scan(crc32c: Crc32c, visit: ScannedBatchCallback): DiskIoSteps<BatchScanEnd> {
    this.#reset();
    return yield* this.scanRest(crc32c, visit);
  }

  /** Verifies and indexes the batches in the part of the file that has not been loaded yet. */
  *scanRest(crc32c: Crc32c, visit: ScannedBatchCallback): DiskIoSteps<BatchScanEnd> {
    const file = this.file();
    const { indexes } = this;
    const from = this.#sizeBytes;
    return yield* scanBatchesSteps(
      { file, from, to: file.size(), crc32c },
      (header, position, marker) => {
        if (!this.#continues(this.#nextOffset, header) || !visit(header, marker)) return false;
        this.#trackBatch(indexes, header, position);
        return true;
      },
    );
  }

  /**
   * Loads the segment's indexes from the content of a `.recovery` file, so that crash recovery can
   * skip the batches before `start.offset`. Returns false if that content does not match the
   * segment. The caller must then scan the whole segment.
   */
  *resumeAt(start: CrashRecoveryStartPoint): DiskIoSteps<boolean> {
    const { position, offset } = start;
    const { baseOffset } = this;
    if (start.baseOffset !== baseOffset || position > this.file().size()) return false;
    const offsets = OffsetIndex.decode(baseOffset, start.offsetIndex, position);
    yield YIELD_STEP;
    const times = TimeIndex.decode(baseOffset, start.timeIndex);
    if (offsets === undefined || times === undefined) return false;
    const indexes = new SegmentIndexes(baseOffset, this.#indexIntervalBytes, { offsets, times });
    const { end, epoch } = yield* this.#recomputeEndState(indexes, Infinity, position);
    const leads = end.position === position && this.#nextOffset === offset;
    if (!leads || epoch !== recoveryStartLeaderEpoch(start)) return false;
    this.#indexes = indexes;
    this.#indexesChanged = true;
    return true;
  }

  /**
   * The content of a `.recovery` file that lets recovery start at the current end of the segment.
   */
  recoveryStart(): Omit<CrashRecoveryStartPoint, 'epochs'> {
    const { offsets, times } = this.indexes;
    return {
      offset: this.#nextOffset,
      baseOffset: this.baseOffset,
      position: this.#sizeBytes,
      offsetIndex: offsets.encoded(),
      timeIndex: times.encoded(),
    };
  }

  /** Opens the file that compaction has written. It has the records up to `nextOffset`. */
  adoptCompacted(file: CompactedSegmentWriter, nextOffset: Offset): void {
    this.#state = 'sealed';
    this.#sizeBytes = file.sizeBytes;
    this.#nextOffset = nextOffset;
    this.#firstTimestamp = file.firstTimestamp;
    this.#lastWriteMs = file.writtenMs;
    this.#indexes = file.indexes;
    this.#indexesChanged = true;
  }

  /** Deletes the index files before compaction replaces the segment file. The indexes stay in memory. */
  dropIndexFiles(): void {
    assert(
      this.#state === 'sealed' && this.indexes !== undefined,
      'only a sealed segment is compacted',
    );
    this.#indexesChanged = true;
    for (const suffix of [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX]) {
      this.#disk.remove(this.path(suffix));
    }
  }

  /**
   * Closes the segment and marks it as removed, as when another segment has taken over its records.
   * The file stays until `markDeleted`.
   */
  retire(): void {
    this.close();
    this.#state = 'removed';
  }

  // ------------------------------------------------------------------------------------- appending

  /** Whether a batch of `bytes` that ends at `lastOffset` still fits. */
  hasRoomFor(bytes: number, lastOffset: number, segmentBytes: number): boolean {
    if (lastOffset - this.baseOffset > RELATIVE_OFFSET_MAX) return false;
    return this.#sizeBytes + bytes <= segmentBytes && !this.indexes.offsets.isFull;
  }

  /**
   * Appends complete batches: to the file or, if `owner` is given, to a buffer in memory
   * (`WriteBufferedFile`). Then call `note` for each batch.
   */
  write(bytes: Uint8Array, nowMs: number, owner?: WriteBufferOwningLog): void {
    assert(this.#state === 'active', 'only the active segment is written to', {
      base: this.baseOffset,
    });
    this.#pinned = true;
    if (owner === undefined) this.file().write(bytes, this.#sizeBytes);
    else {
      const tailed = this.bufferedFile ?? new WriteBufferedFile(this.file(), owner);
      this.#file = tailed;
      tailed.bufferAppend(bytes, this.#sizeBytes);
    }
    if (this.#sizeBytes === 0) this.#firstWriteMs = nowMs;
    this.#lastWriteMs = nowMs;
  }

  note(batch: IndexedBatchFields): void {
    this.#trackBatch(this.indexes, batch, this.#sizeBytes);
  }

  /** Removes what a failed write may have left after the last batch. */
  discardTornWrite(): void {
    this.file().truncate(this.#sizeBytes);
  }

  /** Lets the segment cache close the file again. Call it when all writes are synced. */
  unpin(): void {
    this.#pinned = false;
    this.#setFileModifiedTime();
    if (this.#state === 'sealed') this.#cache.touch(this);
  }

  /** Ends appends. Writes the index files, or keeps the indexes in memory if the disk is full. */
  seal(): void {
    assert(this.#state === 'active', 'only an active segment can be sealed', {
      base: this.baseOffset,
    });
    this.#state = 'sealed';
    this.#cache.touch(this);
    try {
      this.writeIndexes();
    } catch (error) {
      if (!isDiskError(error, 'FULL')) throw error;
    }
  }

  writeIndexes(): void {
    if (!this.#indexesChanged) return;
    this.indexes.complete();
    this.#indexesChanged = true;
    replaceFile(this.#disk, this.path(OFFSET_INDEX_SUFFIX), this.indexes.offsets.encoded());
    replaceFile(this.#disk, this.path(TIME_INDEX_SUFFIX), this.indexes.times.encoded());
    this.#indexesChanged = false;
  }

  /**
   * Truncates the segment before the batch that contains `offset`, and makes it active. Returns its
   * new end offset.
   */
  truncateTo(offset: Offset): Offset {
    const { indexes } = this;
    this.#state = 'active';
    this.#isQuiet = false;
    this.#cache.forget(this);
    this.#hints = undefined;
    const { end } = runStepsBlocking(this.#recomputeEndState(indexes, offset, this.#sizeBytes));
    const { position, error } = end;
    if (error !== undefined) throw this.#truncationError(offset, position, error.message);
    this.#indexesChanged = true;
    this.#pinned = true;
    this.file().truncate(position);
    this.#sizeBytes = position;
    return this.#nextOffset;
  }

  /** Truncates the file after the last batch that `scan` has accepted. */
  cutTail(): void {
    this.file().truncate(this.#sizeBytes);
  }

  // --------------------------------------------------------------------------------------- reading

  /**
   * Where to start searching for the batch with `offset`: at the batch itself (`exact`) or before
   * it.
   */
  locate(offset: Offset): BatchPosition {
    const { baseOffset } = this;
    if (offset === baseOffset) return { position: 0, exact: true, base: baseOffset };
    const hint = this.#hints?.find(offset);
    if (hint !== undefined) return { position: hint, exact: true, base: offset };
    return this.indexes.scanStartOf(offset);
  }

  /**
   * Durably removes any batches of this segment that overlap the next segment. A power cut during a
   * truncation or compaction can leave such batches behind. Returns false if no batch ends exactly
   * where the next segment starts.
   */
  *cutToNext(): DiskIoSteps<boolean> {
    yield* this.prepareIndexes();
    let end = yield* this.#endPosition();
    if (end === undefined) {
      yield* this.#rebuildSteps();
      end = yield* this.#endPosition();
    }
    if (end === undefined) return false;
    if (end < this.#sizeBytes) {
      this.file().truncate(end);
      yield fsyncOpenFileStep(this.file());
      this.#sizeBytes = end;
      yield* this.#rebuildSteps();
      this.writeIndexes();
    }
    return true;
  }

  /**
   * Returns the end offset that the segment would have after a truncation to `offset`, which keeps
   * only whole batches. Throws a LogError if a batch near `offset` is damaged.
   */
  endBelow(offset: Offset, crc32c: Crc32c): Offset {
    // Start the scan at a batch that lies wholly below `offset`, so that it is sure to see the last
    // batch that the truncation keeps.
    const { position: from, base, last } = this.indexes.scanStartOf(offset - 1);
    let end = base;
    let isReached = false;
    const options = { file: this.file(), from, to: this.#sizeBytes, crc32c };
    const { position, error } = scanBatches(options, (header) => {
      // The CRC does not cover the base offset, so check the offsets separately. The first batch
      // must match its index entry, and each later batch must follow the previous batch.
      const isNext = end === undefined ? header.lastOffset === last : this.#continues(end, header);
      if (!isNext) return false;
      if (header.nextOffset <= offset) end = header.nextOffset;
      isReached = header.nextOffset >= offset;
      return !isReached;
    });
    if (isReached && end !== undefined) return end;
    throw this.#truncationError(offset, position, error?.message ?? 'unexpected offsets');
  }

  /** Remembers that a read from `offset` can start at the byte `position`, without a search. */
  addPositionHint(offset: Offset, position: number): void {
    (this.#hints ??= new ReadPositionCache()).add(offset, position);
  }

  /** Rebuilds wrong indexes from the batches, unless a header is damaged. */
  rebuildIndexes(): void {
    runStepsBlocking(this.#rebuildSteps());
  }

  /** Reads the indexes from their files. Undefined if those are missing or invalid. */
  *storedIndexes(): DiskIoSteps<SegmentIndexes | undefined> {
    const offsetBytes = yield* readRebuildableFileSteps(this.#disk, this.path(OFFSET_INDEX_SUFFIX));
    if (offsetBytes === undefined) return undefined;
    const timeBytes = yield* readRebuildableFileSteps(this.#disk, this.path(TIME_INDEX_SUFFIX));
    if (timeBytes === undefined) return undefined;
    const offsets = OffsetIndex.decode(this.baseOffset, offsetBytes, this.sizeBytes);
    yield YIELD_STEP;
    const times = TimeIndex.decode(this.baseOffset, timeBytes);
    if (offsets === undefined || times === undefined) return undefined;
    // Treat an empty time index as invalid, because its file may have lost its content. This causes
    // a needless rebuild for a segment without timestamps, but those are rare.
    if (times.entries === 0 && this.sizeBytes > 0) return undefined;
    return new SegmentIndexes(this.baseOffset, this.#indexIntervalBytes, { offsets, times });
  }

  /** Replaces the indexes of a sealed segment and their files. */
  replaceIndexes(indexes: SegmentIndexes): void {
    this.#indexes = this.#writeIndexesIfSealed(indexes);
  }

  *#rebuildSteps(): DiskIoSteps<void> {
    this.#hints = undefined;
    const { indexes, end } = yield* this.#buildSteps();
    // Keep the old indexes if a damaged batch has stopped the rebuild. The new time index would
    // lack the later timestamps, so the segment would look older and retention would delete it too
    // early.
    if (end < this.#nextOffset && this.#indexes !== undefined) return;
    this.#indexes = indexes;
    this.#indexesChanged = true;
  }

  // -------------------------------------------------------------------------- closing and deleting

  release(): void {
    if (this.#pinned || (this.isActive && !this.#isQuiet)) return;
    this.#close();
    if (!this.hasIndexFiles) return;
    this.#lastIndexedPosition = this.lastIndexedPosition;
    this.#indexes = undefined;
  }

  /** Closes the segment's file because the log is idle. A read reopens it, subject to the limit on open segments. */
  quiesce(): void {
    this.#isQuiet = true;
    this.#cache.evict(this);
  }

  /** Reopens the segment's file after the log was idle, and keeps it open for appends. */
  reopen(): void {
    this.#cache.evict(this);
    this.#file ??= this.#disk.open(this.path(LOG_SUFFIX), 'existing');
    this.#isQuiet = false;
  }

  close(): void {
    this.#cache.forget(this);
    this.#close();
  }

  /** Renames the file for deletion. `purge` deletes it once that is durable. */
  markDeleted(): void {
    this.retire();
    for (const suffix of [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX]) {
      this.#disk.remove(this.path(suffix));
    }
    try {
      this.#disk.rename(this.path(LOG_SUFFIX), this.path(LOG_SUFFIX) + DELETED_SUFFIX);
    } catch (error) {
      // A file that was lost need not be deleted.
      if (!isDiskError(error, 'NOT_FOUND')) throw error;
    }
  }

  purge(): void {
    this.#disk.remove(this.path(LOG_SUFFIX) + DELETED_SUFFIX);
  }

  // --------------------------------------------------------------------------------------- helpers

  #continues(end: Offset, { baseOffset, nextOffset }: BatchHeader): boolean {
    return this.gaps.allow(end, baseOffset, nextOffset);
  }

  #truncationError(offset: Offset, position: number, why: string): LogError {
    const where = `${this.path(LOG_SUFFIX)} at byte ${position}`;
    return new LogError('corrupt', `cannot truncate to offset ${offset}: ${where}: ${why}`);
  }

  /**
   * A segment without timestamps is as old as its file after a restart. The machine's clock dates
   * that file, and may be wrong, so this gives it the time that the writer has named.
   */
  #setFileModifiedTime(): void {
    const isUntimed = this.#indexes !== undefined && this.#indexes.latest === undefined;
    if (isUntimed && this.#lastWriteMs !== undefined)
      this.#file?.setModifiedMs?.(this.#lastWriteMs);
  }

  #close(): void {
    this.#setFileModifiedTime();
    this.#file?.close();
    this.#file = undefined;
  }

  /**
   * Finds the byte position in the file at which the batches reach the next segment's base offset.
   * Undefined if no batch ends at that offset.
   */
  *#endPosition(): DiskIoSteps<number | undefined> {
    const { offsets } = this.indexes;
    const entry = offsets.floor(this.#nextOffset - 1);
    const from = entry === -1 ? 0 : offsets.positionAt(entry);
    let end: number | undefined;
    yield* scanBatchesSteps(
      { file: this.file(), from, to: this.#sizeBytes },
      (header, position) => {
        if (header.nextOffset === this.#nextOffset) end = position + header.sizeInBytes;
        return header.nextOffset < this.#nextOffset;
      },
    );
    return end;
  }

  #trackBatch(indexes: SegmentIndexes, batch: IndexedBatchFields, position: number): void {
    indexes.note(batch, position);
    if (position === 0) this.#firstTimestamp = batch.maxTimestamp;
    this.#sizeBytes = position + batch.sizeInBytes;
    this.#nextOffset = batch.nextOffset;
    this.#indexesChanged = true;
  }

  #reset(): void {
    this.#sizeBytes = 0;
    this.#nextOffset = this.baseOffset;
    this.#hints = undefined;
    this.#indexes = this.emptyIndexes();
    this.#indexesChanged = true;
  }

  /**
   * Recomputes the segment's size, end offset and last index entries. Reads the batch headers from
   * the last index entry below `endOffset`, and stops at that offset or at byte position `to`.
   */
  *#recomputeEndState(
    indexes: SegmentIndexes,
    endOffset: number,
    to: number,
  ): DiskIoSteps<Resumed> {
    const from = indexes.rewind(endOffset);
    let expected: Offset | undefined;
    let epoch = NO_LEADER_EPOCH;
    if (from > 0) yield* this.#readFirstTimestamp(to);
    else {
      this.#firstTimestamp = undefined;
      this.#nextOffset = this.baseOffset;
      expected = this.baseOffset;
    }
    const end = yield* scanBatchesSteps({ file: this.file(), from, to }, (header, position) => {
      if (header.nextOffset > endOffset) return false;
      if (expected !== undefined && !this.#continues(expected, header)) return false;
      this.#trackBatch(indexes, header, position);
      expected = header.nextOffset;
      epoch = header.partitionLeaderEpoch;
      return true;
    });
    return { end, epoch };
  }

  *#readFirstTimestamp(to: number): DiskIoSteps<void> {
    yield* scanBatchesSteps({ file: this.file(), from: 0, to }, (header, position) => {
      if (position > 0) return false;
      this.#firstTimestamp = header.maxTimestamp;
      return true;
    });
  }

  /** Returns another segment of the same log. Its file is not opened or created. */
  sibling(baseOffset: Offset): Segment {
    return new Segment({
      baseOffset,
      disk: this.#disk,
      directory: this.#directory,
      indexIntervalBytes: this.#indexIntervalBytes,
      cache: this.#cache,
      gaps: this.gaps,
    });
  }

  emptyIndexes(): SegmentIndexes {
    return new SegmentIndexes(this.baseOffset, this.#indexIntervalBytes);
  }

  /** Loads the indexes. If their files are missing or invalid, rebuilds them from the batches. */
  *prepareIndexes(): DiskIoSteps<void> {
    this.#indexes ??= yield* this.storedIndexes();
    this.#indexes ??= this.#writeIndexesIfSealed((yield* this.#buildSteps()).indexes);
  }

  /**
   * Writes `indexes` to the index files if the segment is sealed, and returns them. If the write
   * fails, the indexes stay in memory.
   */
  #writeIndexesIfSealed(indexes: SegmentIndexes): SegmentIndexes {
    if (this.#state !== 'sealed') return indexes;
    try {
      const [offsets, times] = [this.path(OFFSET_INDEX_SUFFIX), this.path(TIME_INDEX_SUFFIX)];
      replaceFileDurablyBlocking(this.#disk, offsets, indexes.offsets.encoded());
      replaceFileDurablyBlocking(this.#disk, times, indexes.times.encoded());
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#indexesChanged = true;
    }
    return indexes;
  }

  /**
   * Builds the indexes from the segment's batches. Stops at a batch that is unreadable, or whose
   * offsets do not follow those of the previous batch. `end` is the offset after the last indexed
   * batch.
   */
  *#buildSteps(): DiskIoSteps<{ indexes: SegmentIndexes; end: Offset }> {
    const indexes = this.emptyIndexes();
    const to = this.#sizeBytes;
    let expected: Offset = this.baseOffset;
    yield* scanBatchesSteps({ file: this.file(), from: 0, to }, (header, position) => {
      if (!this.#continues(expected, header)) return false;
      indexes.note(header, position);
      expected = header.nextOffset;
      return true;
    });
    if (this.#state === 'sealed') indexes.complete();
    return { indexes, end: expected };
  }
}
