/**
 * Opens a log from its directory, in steps (`steps.ts`).
 *
 * After a clean shutdown everything is used as it is. Otherwise, data below the *recovery point* is
 * used without checks, because it was synced. Reading starts in the segment that holds the last
 * record below the recovery point, at the latest position saved for this purpose
 * (`recovery-start.ts`). From there on all batches are read and their CRCs checked. If a batch is
 * invalid and below the recovery point, the log is corrupt and does not open. Above the recovery
 * point, `torn-tail.ts` tells an interrupted write, which is truncated, from damage, which is
 * corruption too. Everything that is kept is synced before it is used. `required-range.ts` defines
 * what the log must contain. Batches that no producer snapshot covers are always checked.
 */
import type { Offset } from '@relevo/base/ids';
import type { Clock, Crc32c, Disk, DiskFile, Logger } from '@relevo/base/ports';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { BatchScanEnd } from '../segment/batch-scan.ts';
import { parentDirectoryOf, readFileIfReadable } from '../files/checkpoint-file.ts';
import {
  ARRIVALS_FILE,
  DELETED_SUFFIX,
  EPOCH_FILE,
  LOG_SUFFIX,
  PARTITION_METADATA_FILE,
  OFFSET_INDEX_SUFFIX,
  RECOVERY_START_FILE_SUFFIX,
  LOG_REWIND_CHECKPOINT_FILE,
  PRODUCER_SNAPSHOT_FILE_SUFFIX,
  SYNCED_MARKER_FILE_SUFFIX,
  TEMPORARY_SUFFIX,
  TIME_INDEX_SUFFIX,
  TRANSACTION_INDEX_SUFFIX,
  TRUNCATION_CHECKPOINT_FILE,
  offsetFileName,
  parseOffsetFileName,
} from '../files/file-names.ts';
import { CompactionGaps, readCompactionGaps } from '../files/gaps.ts';
import { requiredOffsetRange } from './required-range.ts';
import type { RequiredOffsetRange } from './required-range.ts';
import { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import { LogError } from '../files/log-error.ts';
import type { LogRecoveryOptions } from '../segment/log-types.ts';
import { readTopicIdOfDirectory, writePartitionMetadataFile } from '../files/partition-metadata.ts';
import type { OffsetWriteTimeSamples } from '../producers/offset-write-time-samples.ts';
import { ProducerSnapshots } from '../producers/producer-snapshots.ts';
import { ProducerState, FULL_PRODUCER_REPLAY_OFFSETS } from '../producers/producer-state.ts';
import type {
  ProducerStateMemoryLimits,
  ProducerReplayOffsets,
} from '../producers/producer-state.ts';
import { OpenSegmentFileCache } from '../segment/open-segment-file-cache.ts';
import { CrashRecoveryStartFiles } from '../files/recovery-start.ts';
import { readTruncationCheckpoint } from './recovery-point.ts';
import type { UncheckpointedTruncation } from './recovery-point.ts';
import { Arrivals } from '../segment/arrivals.ts';
import { Segment } from '../segment/segment.ts';
import type { ScannedBatchCallback } from '../segment/segment.ts';
import { corruptionError, walkBatchHeaders } from '../segment/segment-walk.ts';
import { syncDirectoryStep, syncFileStep, fsyncOpenFileStep } from '../files/steps.ts';
import type { DiskIoStep, DiskIoSteps } from '../files/steps.ts';
import { classifyInvalidTailSteps } from './torn-tail.ts';
import { toStoredTransactionMarker } from '../producers/partition-transaction-state.ts';
import { NO_LOG_REWIND, readLogRewindFile } from '../files/rewind-file.ts';
import type { LogRewindProgress } from '../files/rewind-file.ts';

export interface LogRecoveryDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  readonly cache?: OpenSegmentFileCache;
  /** Limits the producer state of all logs of a broker. Default: no limit. */
  readonly producerLimits?: ProducerStateMemoryLimits | undefined;
  readonly producerHistory?: OffsetWriteTimeSamples | undefined;
  /** The clock by which idempotent producers expire. Default: they never expire. */
  readonly clock?: Pick<Clock, 'monotonicMs'>;
  /**
   * Called before recovery truncates invalid data, to record that durably; see `PartitionLogDeps`.
   */
  beforeTruncation?(): DiskIoStep;
  /** Syncs the log directory's parent. Concurrent calls from different logs share one fsync. */
  readonly syncParent?: () => Promise<void>;
}

export interface RecoveredLog {
  /** The log's segments in order, at least one. The last one is active. */
  readonly segments: Segment[];
  readonly epochs: LeaderEpochCache;
  readonly producers: ProducerState;
  readonly snapshots: ProducerSnapshots;
  readonly starts: CrashRecoveryStartFiles;
  /** The log is new and has no files yet. */
  readonly hasNoFiles: boolean;
  /** Everything in the log is synced, including the directory entries. */
  readonly isDurable: boolean;
  /** The recovery point from the data directory's checkpoint, lowered by truncations. */
  readonly recoveryPoint: Offset;
  readonly startOffset: Offset;
  /** The truncation that `truncation-checkpoint` records, if that file exists. */
  readonly truncation: UncheckpointedTruncation | undefined;
  /**
   * The base offset of the segment that an `N.synced` file proves to exist; see
   * `synced-segment-marker-file.ts`.
   */
  readonly syncedSegment: Offset | undefined;
  readonly rewind: LogRewindProgress;
  readonly gaps: CompactionGaps;
  readonly arrivals: Arrivals;
}

const ZERO = 0 as Offset;

export const recoverLog = (
  options: LogRecoveryOptions,
  deps: LogRecoveryDeps,
): DiskIoSteps<RecoveredLog> => new Recovery(options, deps).run();

/**
 * Returns the highest offset at which a producer snapshot can be trusted after a crash. A snapshot
 * above the recovery point may describe records that were truncated since. But one at or below the
 * first segment's base offset is safe: retention deletes only committed records.
 */
export const highestTrustedProducerSnapshotOffset = (
  recoveryPoint: Offset,
  firstBase: Offset,
): Offset => Math.max(recoveryPoint, firstBase) as Offset;

class Recovery {
  readonly #options: LogRecoveryOptions;
  readonly #deps: LogRecoveryDeps;
  readonly #cache: OpenSegmentFileCache;
  readonly #producers: ProducerState;
  #epochs: LeaderEpochCache = new LeaderEpochCache();
  #snapshots: ProducerSnapshots;
  #starts: CrashRecoveryStartFiles;
  /** File names in the directory. Avoids the cost of opening files that do not exist. */
  readonly #names: Set<string> = new Set();
  /** The offsets from which batches must be applied to the state that was loaded from a producer snapshot. */
  #replay: ProducerReplayOffsets = FULL_PRODUCER_REPLAY_OFFSETS;
  #known: RequiredOffsetRange;
  #truncation: UncheckpointedTruncation | undefined;
  #gaps: CompactionGaps = new CompactionGaps();
  #arrivals: Arrivals = new Arrivals();
  /** Whether `.recovery` files were deleted, so that the directory must be synced. */
  #hasDropped = false;
  /** Whether the broker stopped while it was deliberately emptying this log, so that missing files are not damage. */
  #isEmptied = false;
  #rewind: LogRewindProgress = NO_LOG_REWIND;
  /** The base offsets of the segments that have a `.synced` marker file, which proves that they existed. Ascending. */
  #syncedSegments: Offset[] = [];
  /** Whether the scan has stopped short of the next segment, at an intact batch that reaches into it. */
  #hasOverlap = false;

  constructor(options: LogRecoveryOptions, deps: LogRecoveryDeps) {
    this.#options = options;
    this.#deps = deps;
    this.#cache = deps.cache ?? new OpenSegmentFileCache();
    this.#producers = new ProducerState(
      options.config.producerIdExpirationMs,
      deps.clock,
      deps.producerLimits,
    );
    this.#producers.history = deps.producerHistory;
    this.#snapshots = new ProducerSnapshots(
      options.directory,
      { snapshots: [], indexes: [] },
      deps,
    );
    this.#starts = new CrashRecoveryStartFiles(options.directory, [], deps);
    this.#known = this.#extent();
  }

  *run(): DiskIoSteps<RecoveredLog> {
    try {
      const recovered = yield* this.#open();
      this.#producers.endsAt(recovered.segments.at(-1)?.nextOffset ?? ZERO);
      if (this.#producers.size > 0) this.#deps.producerLimits?.budget.opened();
      return recovered;
    } catch (error) {
      this.#producers.release();
      throw error;
    }
  }

  *#open(): DiskIoSteps<RecoveredLog> {
    const { directory, topicId, cleanShutdown, heldRecords, journalBacked } = this.#options;
    const { disk } = this.#deps;
    if (journalBacked !== undefined) return yield* this.#openJournalBacked(journalBacked);
    if (!disk.exists(directory)) {
      if (this.#hadSyncedRecords) throw this.#dataLossError('the directory is missing');
      return this.#options.makeLater === true ? this.#createLater() : this.#create();
    }
    this.#resumeEmptying();
    const bases = this.#listFiles();
    this.#known = this.#extent();
    const found = readTopicIdOfDirectory(disk, directory);
    if (found !== undefined && found !== topicId) {
      // The directory has another topic id than expected. If the expected topic is known to have
      // stored records here, the id is corrupt. Otherwise the directory belongs to another topic.
      const says = `partition.metadata has topic id ${found} instead of ${topicId}`;
      if (heldRecords === true) throw corruptionError(directory, says);
      const message = `${directory} belongs to topic id ${found}, not ${topicId}: move it away`;
      throw new LogError('foreign', message);
    }
    if (found === undefined && bases.length > 0 && this.#options.acceptsLoss === true) {
      writePartitionMetadataFile(disk, directory, topicId, this.#options.topic);
    } else if (found === undefined || bases.length === 0)
      return yield* this.#recreateEmptyLog(bases);
    this.#assertSegments(bases);
    this.#removeOldest(bases);
    const taken = cleanShutdown ? yield* this.#openAfterCleanShutdown(bases) : undefined;
    const recovered = taken ?? (yield* this.#scan(bases));
    const { aborted } = this.#producers.transactions;
    for (const path of this.#snapshots.indexFiles.write(aborted)) yield syncFileStep(disk, path);
    return recovered;
  }

  /** If the broker crashed while it was deleting all records of this log, finishes the deletion. */
  #resumeEmptying(): void {
    const { directory, topicId } = this.#options;
    const { disk } = this.#deps;
    if (disk.exists(`${directory}/${LOG_REWIND_CHECKPOINT_FILE}`))
      this.#rewind = readLogRewindFile(disk, directory);
    if (this.#rewind.isEmptying !== true) return;
    if ((readTopicIdOfDirectory(disk, directory) ?? topicId) !== topicId) return;
    this.#isEmptied = true;
    for (const { name } of disk.list(directory))
      if (name !== LOG_REWIND_CHECKPOINT_FILE && name !== PARTITION_METADATA_FILE)
        disk.remove(`${directory}/${name}`);
  }

  /**
   * Records in the file `failed-logs` that recovery is about to truncate the log. Skipped if an
   * operator has accepted data loss, because it would overwrite the record of that acceptance.
   */
  *#noteTruncation(): DiskIoSteps<void> {
    if (this.#deps.beforeTruncation !== undefined && this.#options.acceptsLoss !== true)
      yield this.#deps.beforeTruncation();
  }

  #extent(): RequiredOffsetRange {
    const { startProof, recoveryPoint, highWatermark } = this.#options;
    return requiredOffsetRange({
      logStart: startProof,
      recoveryPoint,
      highWatermark,
      syncedSegment: this.#syncedSegments.at(-1),
      truncation: this.#truncation,
    });
  }

  /** Checks that no segment is missing, before anything is changed. */
  #assertSegments(bases: readonly Offset[]): void {
    const { directory } = this.#options;
    const { start, segment } = this.#known;
    const first = bases[0] ?? ZERO;
    if (start !== undefined && first > start) {
      const what = `the log starts at offset ${start}, but its first segment at ${first}`;
      throw corruptionError(directory, `${what}: older segments are missing`);
    }
    if (segment !== undefined && !bases.includes(segment)) {
      const name = offsetFileName(segment, LOG_SUFFIX);
      throw corruptionError(directory, `${name} is missing, although it was synced`);
    }
  }

  /**
   * Deletes the segments below the log's recorded start, and removes them from `bases`. They were
   * deleted before, but a power cut has undone that.
   */
  #removeOldest(bases: Offset[]): void {
    const { directory } = this.#options;
    const start = this.#known.start ?? ZERO;
    while (bases[1] !== undefined && bases[1] <= start) {
      const base = bases.shift() ?? ZERO;
      for (const suffix of [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, LOG_SUFFIX]) {
        this.#deps.disk.remove(`${directory}/${offsetFileName(base, suffix)}`);
      }
    }
  }

  // ------------------------------------------------------------------------------------- a new log

  #createLater(): RecoveredLog {
    const { localLogStartOffset } = this.#options;
    const segment = this.#segment(localLogStartOffset ?? ZERO);
    segment.begin();
    return { ...this.#result([segment], false, localLogStartOffset ?? ZERO), hasNoFiles: true };
  }

  /**
   * Opens a new log that has no files yet, and is stored only in the shared journal. Half-written
   * journal entries were already dropped, so any invalid batch is reported as corruption.
   */
  *#openJournalBacked(file: DiskFile): DiskIoSteps<RecoveredLog> {
    const segment = this.#segment(ZERO);
    segment.beginIn(file);
    const end = yield* segment.scanRest(this.#deps.crc32c, this.#replayVisitor(segment, undefined));
    if (end.position < file.size()) {
      const what = end.error?.message ?? 'the batch does not continue the log';
      throw corruptionError(`${file.path} in the journal, at offset ${segment.nextOffset}`, what);
    }
    this.#assertEnd(segment.nextOffset);
    return { ...this.#result([segment], true, this.#known.recoveryPoint), hasNoFiles: true };
  }

  #create(): RecoveredLog {
    const { directory, topicId, topic, localLogStartOffset } = this.#options;
    this.#deps.disk.makeDirectory(directory);
    writePartitionMetadataFile(this.#deps.disk, directory, topicId, topic);
    const segment = this.#segment(localLogStartOffset ?? ZERO);
    segment.create();
    return this.#result([segment], false, localLogStartOffset ?? ZERO);
  }

  /**
   * Re-creates a log that has no `partition.metadata` or no segment, as happens after a crash
   * before its first sync. Throws instead if the log is known to have had synced records.
   */
  *#recreateEmptyLog(bases: readonly Offset[]): DiskIoSteps<RecoveredLog> {
    const { directory } = this.#options;
    const { disk, logger } = this.#deps;
    if (this.#hadSyncedRecords) {
      throw this.#dataLossError(
        bases.length === 0 ? 'it has no segment' : 'partition.metadata is missing or damaged',
      );
    }
    if (bases.length > 0) {
      yield* this.#noteTruncation();
      logger.warn('removed a log that was never synced', { directory });
    }
    for (const base of bases) disk.remove(`${directory}/${offsetFileName(base, LOG_SUFFIX)}`);
    disk.remove(`${directory}/${PARTITION_METADATA_FILE}`);
    this.#snapshots.clear();
    this.#starts.clear();
    // The removed files must not come back after new records are appended.
    disk.syncDirectoryNow(directory);
    return this.#create();
  }

  get #hadSyncedRecords(): boolean {
    if (this.#options.acceptsLoss === true || this.#isEmptied) return false;
    return this.#known.syncedEnd > ZERO || this.#options.heldRecords === true;
  }

  #dataLossError(what: string): LogError {
    const { syncedEnd } = this.#known;
    const held =
      syncedEnd > ZERO
        ? `all records below offset ${syncedEnd} were synced`
        : 'it had synced records';
    return new LogError(
      'corrupt',
      `${this.#options.directory} is lost: ${what}, but ${held}. It is not replaced with an empty log. If ` +
        'there is another in-sync replica, the log is copied again from there. If not, restore the ' +
        'directory and restart the broker',
    );
  }

  // ----------------------------------------------------------------------------- directory listing

  /**
   * Lists the files and returns the base offsets of the segments. Deletes files whose creation or
   * deletion was interrupted.
   */
  #listFiles(): Offset[] {
    const { directory } = this.#options;
    const { disk } = this.#deps;
    const bases: Offset[] = [];
    const snapshots: Offset[] = [];
    const starts: Offset[] = [];
    const indexes: Offset[] = [];
    for (const { name } of disk.list(directory)) {
      if (name.endsWith(DELETED_SUFFIX) || name.endsWith(TEMPORARY_SUFFIX)) {
        disk.remove(`${directory}/${name}`);
        continue;
      }
      this.#names.add(name);
      const parsed = parseOffsetFileName(name);
      if (parsed?.suffix === LOG_SUFFIX) bases.push(parsed.offset);
      if (parsed?.suffix === PRODUCER_SNAPSHOT_FILE_SUFFIX) snapshots.push(parsed.offset);
      if (parsed?.suffix === TRANSACTION_INDEX_SUFFIX) indexes.push(parsed.offset);
      if (parsed?.suffix === RECOVERY_START_FILE_SUFFIX) starts.push(parsed.offset);
      if (parsed?.suffix === SYNCED_MARKER_FILE_SUFFIX) this.#syncedSegments.push(parsed.offset);
    }
    this.#syncedSegments.sort(ascending);
    if (this.#names.has(TRUNCATION_CHECKPOINT_FILE))
      this.#truncation = readTruncationCheckpoint(disk, directory);
    this.#gaps = readCompactionGaps(disk, directory);
    if (this.#names.has(ARRIVALS_FILE))
      this.#arrivals = Arrivals.read(disk, directory, this.#deps.logger);
    const files = { snapshots: snapshots.sort(ascending), indexes: indexes.sort(ascending) };
    this.#snapshots = new ProducerSnapshots(directory, files, this.#deps);
    this.#starts = new CrashRecoveryStartFiles(directory, starts.sort(ascending), this.#deps);
    return bases.sort(ascending);
  }

  // ------------------------------------------------------------------------ after a clean shutdown

  /**
   * Opens the log without scanning it. Undefined if the log is not as a clean shutdown leaves it.
   */
  *#openAfterCleanShutdown(bases: readonly Offset[]): DiskIoSteps<RecoveredLog | undefined> {
    // Use the checkpointed recovery point as it is. A clean shutdown saves it after closing all
    // logs, so no truncation can have happened since.
    const { directory, recoveryPoint } = this.#options;
    const segments = bases.map((base) => this.#segment(base));
    const active = adoptSealed(segments, segments.length - 1);
    yield* this.#checkSealed(segments.slice(0, -1));
    const hasIndex = this.#names.has(offsetFileName(active.baseOffset, OFFSET_INDEX_SUFFIX));
    const whole = (hasIndex || active.file().size() === 0) && (yield* active.adoptClosed());
    const end = active.nextOffset;
    if (!whole || end !== (recoveryPoint ?? end)) {
      const facts = { directory, logEndOffset: end, recoveryPoint };
      // Do not warn if the index file is merely missing: shutdown may skip writing it for a small
      // log.
      if (whole || hasIndex)
        this.#deps.logger.warn(
          'log does not match its clean-shutdown checkpoint; scanning it',
          facts,
        );
      for (const segment of segments) segment.close();
      return undefined;
    }
    yield* this.#loadEpochs(segments);
    this.#epochs.truncateTo(end);
    yield* this.#snapshots.load(this.#producers, segments[0] ?? active, segments, end);
    this.#starts.truncateTo(end);
    this.#deleteSyncedFiles(end);
    return this.#result(segments, true, end);
  }

  // --------------------------------------------------------------------------------- after a crash

  *#scan(bases: readonly Offset[]): DiskIoSteps<RecoveredLog> {
    const { directory } = this.#options;
    const { logger } = this.#deps;
    const { recoveryPoint } = this.#known;
    const segments = bases.map((base) => this.#segment(base));
    const firstScanned = firstSegmentToRecover(bases, recoveryPoint);
    const below = segments.slice(0, firstScanned);
    const first = adoptSealed(segments, firstScanned);
    yield* this.#checkSealed(below);
    const resumed = yield* this.#resume(first, recoveryPoint);
    if (resumed) below.push(first);
    else {
      yield* this.#loadEpochs(below);
      this.#epochs.truncateTo(first.baseOffset);
    }
    const safe = highestTrustedProducerSnapshotOffset(recoveryPoint, bases[0] ?? ZERO);
    this.#replay = yield* this.#snapshots.load(this.#producers, segments[0] ?? first, below, safe);
    const kept = segments.slice(0, firstScanned);
    let foundBytes = 0;
    let keptBytes = 0;
    for (const segment of segments.slice(firstScanned)) {
      foundBytes += segment.file().size();
      const previous = kept.at(-1);
      const isTornBefore =
        kept.length > firstScanned && previous?.nextOffset !== segment.baseOffset;
      if (isTornBefore) continue;
      const next = segments[kept.length + 1];
      const take = this.#replayVisitor(segment, next);
      const { crc32c } = this.#deps;
      const end = yield* segment === first && resumed
        ? segment.scanRest(crc32c, take)
        : segment.scan(crc32c, take);
      yield* this.#examineInvalidTail(segment, end, next);
      if (next !== undefined) yield* this.#snapshotAt(segment.nextOffset);
      kept.push(segment);
      keptBytes += segment.sizeBytes;
    }
    const end = kept.at(-1)?.nextOffset ?? ZERO;
    this.#assertEnd(end);
    if (keptBytes < foundBytes) {
      const facts = { directory, fromBytes: foundBytes, toBytes: keptBytes, logEndOffset: end };
      yield* this.#noteTruncation();
      logger.warn('removed an incomplete write at the end of a log', facts);
    }
    yield* this.#makeDurable(segments, kept, firstScanned, recoveryPoint);
    this.#deleteSyncedFiles(end);
    if (end > recoveryPoint)
      logger.debug('recovered', { directory, logEndOffset: end, recoveryPoint });
    return this.#result(kept, end > ZERO, recoveryPoint);
  }

  /** Returns a visitor that adds the batches of `segment` to the epochs and the producer state. */
  #replayVisitor(segment: Segment, next: Segment | undefined): ScannedBatchCallback {
    return (header, marker) => {
      if (!this.#acceptBatch(header, segment.nextOffset, next)) return false;
      this.#producers.replay(
        header,
        toStoredTransactionMarker(segment.baseOffset, marker),
        this.#replay,
      );
      return true;
    };
  }

  /** Throws if a log that ends at `end` lacks synced records. */
  #assertEnd(end: Offset): void {
    const { syncedEnd } = this.#known;
    if (end >= syncedEnd) return;
    const message = `it ends at offset ${end}, but all records below ${syncedEnd} were synced`;
    throw corruptionError(this.#options.directory, message);
  }

  /**
   * Uses the latest `.recovery` file to skip ahead in `segment`, the first segment to read. False
   * if there is none: the whole segment must be read.
   */
  *#resume(segment: Segment, recoveryPoint: Offset): DiskIoSteps<boolean> {
    const start = yield* this.#starts.load(recoveryPoint);
    // Delete the `.recovery` files above the recovery point. They may describe records that have
    // since been truncated and replaced by others.
    this.#hasDropped = this.#starts.truncateTo(recoveryPoint);
    if (start === undefined || start.baseOffset !== segment.baseOffset) return false;
    if (!(yield* segment.resumeAt(start))) {
      const facts = { directory: this.#options.directory, offset: start.offset };
      this.#deps.logger.warn(
        'the log does not match its .recovery file; scanning the whole segment',
        facts,
      );
      return false;
    }
    this.#epochs = LeaderEpochCache.of(start.epochs);
    return true;
  }

  /**
   * Writes a producer snapshot at the end of a recovered segment, so that the state of the
   * segment's producers is not lost when retention deletes the segment.
   */
  *#snapshotAt(end: Offset): DiskIoSteps<void> {
    if (end < this.#replay.producers) return;
    const paths = yield* this.#snapshots.writeSteps(end, this.#producers);
    for (const path of paths) yield syncFileStep(this.#deps.disk, path);
  }

  /**
   * Deletes outdated `N.synced` files, each of which says that the segment with base offset N must
   * exist. Keeps only the newest, and only if N is at most the log end offset `end`.
   */
  #deleteSyncedFiles(end: Offset): void {
    const { directory } = this.#options;
    const latest = this.#known.segment;
    for (const at of this.#syncedSegments) {
      if (at === latest && at <= end) continue;
      this.#deps.disk.remove(`${directory}/${offsetFileName(at, SYNCED_MARKER_FILE_SUFFIX)}`);
    }
  }

  /**
   * Checks that each segment ends where the next one starts. Otherwise synced records are missing.
   */
  *#checkSealed(segments: readonly Segment[]): DiskIoSteps<void> {
    for (const segment of segments) {
      if (yield* segment.cutToNext()) continue;
      const message = `its batches do not end at offset ${segment.nextOffset}, where the next segment starts`;
      throw corruptionError(segment.path(LOG_SUFFIX), message);
    }
  }

  /** Checks a batch's last offset and leader epoch, and records the epoch. `after`: the log end offset so far. */
  #acceptBatch(header: BatchHeader, after: Offset, next: Segment | undefined): boolean {
    if (next !== undefined && header.nextOffset > next.baseOffset) {
      this.#hasOverlap = after < next.baseOffset;
      return false;
    }
    if (header.partitionLeaderEpoch < this.#epochs.latestEpoch) return false;
    this.#epochs.begin(header.partitionLeaderEpoch, after);
    return true;
  }

  /**
   * Examines the invalid bytes, if any, at which a segment's scan has stopped. Returns if they may
   * be truncated, as after an interrupted write. Throws if they are corruption.
   */
  *#examineInvalidTail(
    segment: Segment,
    end: BatchScanEnd,
    next: Segment | undefined,
  ): DiskIoSteps<void> {
    const fileBytes = segment.file().size();
    if (end.position === fileBytes) return;
    const expected = segment.nextOffset;
    // The valid batches end exactly where the next segment starts, so no record is missing. Extra
    // bytes can remain if this file was truncated, a new segment was started, and a power cut then
    // undid the truncation.
    if (expected === next?.baseOffset) return;
    const place = `${segment.path(LOG_SUFFIX)} at byte ${end.position} (offset ${expected})`;
    const what = end.error?.message ?? 'the batch does not continue the log';
    const { syncedEnd } = this.#known;
    if (this.#options.acceptsLoss === true) {
      const why = 'an operator has accepted the loss';
      this.#deps.logger.warn('removing damaged records and all after them', { place, what, why });
      return;
    }
    if (expected < syncedEnd) {
      throw corruptionError(
        place,
        `${what}, but all records below offset ${syncedEnd} were synced`,
      );
    }
    // A power cut has undone a truncation, and the writes after it. So the next segment was never synced.
    if (this.#hasOverlap) return;
    const { crc32c } = this.#deps;
    const bad = { file: segment.file(), position: end.position, fileBytes, expected, crc32c };
    if ((yield* classifyInvalidTailSteps({ ...bad, gaps: this.#gaps })) === 'damaged') {
      throw corruptionError(
        place,
        `${what}, and no disk sector is missing, so this is not a torn write`,
      );
    }
  }

  /**
   * Makes the result of recovery durable: deletes the `found` segments that are not in `kept`,
   * truncates invalid tails, and syncs the segments that recovery has scanned.
   */
  *#makeDurable(
    found: Segment[],
    kept: Segment[],
    firstScanned: number,
    recoveryPoint: Offset,
  ): DiskIoSteps<void> {
    const { directory } = this.#options;
    const dropped = found.slice(kept.length).reverse();
    for (const segment of dropped) segment.markDeleted();
    let changed = dropped.length > 0;
    for (const segment of kept.slice(firstScanned)) {
      const isCut = segment.file().size() > segment.sizeBytes;
      if (isCut) segment.cutTail();
      // Always sync: the previous process may have created or truncated the file without syncing
      // it.
      yield fsyncOpenFileStep(segment.file());
      changed ||= isCut || segment.nextOffset > recoveryPoint || segment.sizeBytes === 0;
      if (segment === kept.at(-1)) continue;
      segment.seal();
      for (const suffix of [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX]) {
        yield syncFileStep(this.#deps.disk, segment.path(suffix));
      }
    }
    if (changed) {
      // With recovery point 0 the log may never have been synced, so sync its `partition.metadata`
      // file too.
      const { disk, syncParent } = this.#deps;
      if (recoveryPoint === ZERO)
        yield syncFileStep(disk, `${directory}/${PARTITION_METADATA_FILE}`);
      yield syncDirectoryStep(disk, directory);
      yield {
        ...syncDirectoryStep(disk, parentDirectoryOf(directory)),
        ...(syncParent && { later: syncParent }),
      };
    } else if (this.#hasDropped || this.#snapshots.hasDropped) {
      yield syncDirectoryStep(this.#deps.disk, directory);
    }
    for (const segment of dropped) segment.purge();
  }

  // ---------------------------------------------------------------------------- epochs and results

  /** Reads the epochs from the file. If it is missing or damaged, reads them from the batch headers. */
  *#loadEpochs(segments: readonly Segment[]): DiskIoSteps<void> {
    const { disk, logger } = this.#deps;
    const { directory } = this.#options;
    const hasFile = this.#names.has(EPOCH_FILE);
    const bytes = hasFile ? readFileIfReadable(disk, `${directory}/${EPOCH_FILE}`) : undefined;
    const decoded = bytes === undefined ? undefined : LeaderEpochCache.decode(bytes);
    this.#epochs = decoded ?? new LeaderEpochCache();
    if (decoded !== undefined) return;
    if (hasFile) logger.warn('rebuilding a damaged leader epoch checkpoint', { directory });
    const epochs = this.#epochs;
    for (const segment of segments) {
      let end = segment.baseOffset;
      yield* walkBatchHeaders(
        segment,
        0,
        ({ partitionLeaderEpoch: epoch, baseOffset, nextOffset }) => {
          if (epoch < epochs.latestEpoch) {
            const what = `the leader epoch decreases at offset ${baseOffset}`;
            throw corruptionError(segment.path(LOG_SUFFIX), what);
          }
          epochs.begin(epoch, end);
          end = nextOffset;
        },
      );
    }
  }

  /**
   * Returns the local log start offset: the checkpointed value, but at least the first segment's
   * base offset. If a truncation has emptied the log, the checkpoint is outdated and is ignored.
   */
  #startOffset(segments: readonly Segment[]): Offset {
    const first = segments[0]?.baseOffset ?? ZERO;
    if (this.#truncation?.isEmptied === true) return first;
    return Math.max(this.#options.localLogStartOffset ?? first, first) as Offset;
  }

  #segment(baseOffset: Offset): Segment {
    const { directory, config } = this.#options;
    const { disk } = this.#deps;
    const { indexIntervalBytes } = config;
    const gaps = this.#gaps;
    return new Segment({
      disk,
      directory,
      baseOffset,
      indexIntervalBytes,
      cache: this.#cache,
      gaps,
    });
  }

  #result(segments: Segment[], isDurable: boolean, recoveryPoint: Offset): RecoveredLog {
    this.#gaps.limitTo(segments.at(-1)?.nextOffset ?? ZERO);
    return {
      segments,
      gaps: this.#gaps,
      arrivals: this.#arrivals,
      epochs: this.#epochs,
      producers: this.#producers,
      snapshots: this.#snapshots,
      starts: this.#starts,
      hasNoFiles: false,
      isDurable,
      recoveryPoint,
      startOffset: this.#startOffset(segments),
      truncation: this.#truncation,
      syncedSegment: this.#known.segment,
      rewind: this.#rewind,
    };
  }
}

const ascending = (a: number, b: number): number => a - b;

/**
 * Returns the index of the first segment that crash recovery reads, which is the segment with the
 * last record below the recovery point. It is read even if it lies wholly below that point:
 * `leader-epoch-checkpoint` may lack the epochs from when the log had only one segment
 * (`leader-epoch-checkpoint-file.ts`), so they must be read from the batches.
 */
export function firstSegmentToRecover(bases: readonly Offset[], recoveryPoint: Offset): number {
  const last = bases.findLastIndex((base) => base < recoveryPoint);
  return Math.max(0, last);
}

/** Opens the first `count` segments without verifying their batches, and returns the segment after them. */
function adoptSealed(segments: readonly Segment[], count: number): Segment {
  for (let at = 0; at < count; at++) {
    const next = segments[at + 1];
    if (next !== undefined) segments[at]?.adoptSealed(next.baseOffset);
  }
  const rest = segments[count];
  if (rest === undefined) throw new RangeError(`no segment ${count} of ${segments.length}`);
  return rest;
}
