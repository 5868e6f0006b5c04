/**
 * The log of one partition replica: segments in a directory, with their indexes, leader epochs and
 * producer state.
 *
 *     log start ≤ … ≤ synced end ≤ log end
 *
 * Appends can be read immediately, and count as *synced* after `sync`. If an operation
 * fails and leaves the state of a file unknown, the log goes offline (L3). It must then be opened
 * again and recovered, or rebuilt from another replica.
 *
 * The owner of a log sees only this class. `LogSharedState` is the shared state, which the components
 * get as a read-only `LogSharedStateView`. Through `LogBounds`, `SegmentWriter` moves the end forward,
 * `LogTruncator` moves it back, and `LogRetention` moves the start. `LogRecoveryCheckpointWriter` moves the
 * recovery point.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { SemaphorePriority } from '@relevo/base/semaphore';
import type { PerLogJournalEntryTracker } from '../journal/per-log-journal-entry-tracker.ts';
import type { JournalSyncRound } from '../journal/journal-round.ts';
import type { Segment } from '../segment/segment.ts';
import { ARRIVAL_TOLERANCE_MAX_MS } from '../segment/arrivals.ts';
import type { Arrival, Arrivals } from '../segment/arrivals.ts';
import { checkFollowerBatches, splitBatchesBySegment } from './follower-batches.ts';
import { prepareBatchForLeaderAppend } from './leader-batch.ts';
import type { EpochEntry, LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import type { LogConfig } from '../files/log-config.ts';
import { cannotOpenLogError, isDiskError, type LogError } from '../files/log-error.ts';
import { LogCompaction } from '../compaction/log-compaction.ts';
import { DeletedRecordsEraser } from '../compaction/deleted-records-eraser.ts';
import type { LogOnlineState } from '../segment/log-online-state-tracker.ts';
import { LogRepair } from '../repair/log-repair.ts';
import { LogScrub } from '../segment/log-scrub.ts';
import { appendedBatchResult } from '../segment/log-types.ts';
import type {
  AppendResult,
  AppendedBatchResult,
  FilesSavedOnLogClose,
  LogCheckpoint,
  PartitionLogDeps,
  PartitionLogOptions,
  SegmentInfo,
} from '../segment/log-types.ts';
import {
  encodeProducerSnapshot,
  producerSnapshotBelowOffset,
} from '../producers/producer-snapshot.ts';
import { duplicateAppendResult } from '../producers/producer-state.ts';
import type { LogProducerStateView } from '../producers/producer-state.ts';
import { recoverLog } from '../recovery/recovery.ts';
import type { RecoveredLog, LogRecoveryDeps } from '../recovery/recovery.ts';
import { IdleLogFileCloser } from './quiet-files.ts';
import type { RetentionConfig, RetentionHold } from './retention.ts';
import { runStepsBlocking, fsyncOpenFileStep } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import type { TimestampedOffset } from '../segment/time-lookup.ts';
import type { PartitionTransactionState } from '../producers/partition-transaction-state.ts';
import { LogSharedState } from './log-parts.ts';
import type { CompactionHost } from '../compaction/compaction-pass.ts';
import { PartitionLogReader } from '../segment/partition-log-reader.ts';
import type { LogReadOptions, LogReadHost } from '../segment/partition-log-reader.ts';
import type { ScrubbableLog } from '../segment/log-scrub.ts';
import { LogRecoveryCheckpointWriter } from './log-recovery-checkpoint-writer.ts';
import { LogRetention } from './log-retention.ts';
import { LogTruncator } from './log-truncator.ts';
import { SegmentWriter } from './segment-writer.ts';
import { CommittedLogTruncation } from './committed-log-truncation.ts';

const ZERO = 0 as Offset;
const EPOCH_MAX = (2 ** 31 - 1) as LeaderEpoch;

/** The components that modify or remove records which are already in the log. */
interface Rewrites {
  readonly compaction: LogCompaction;
  readonly erasure: DeletedRecordsEraser;
  readonly repair: LogRepair;
  readonly rewind: CommittedLogTruncation;
  readonly truncation: LogTruncator;
}

export class PartitionLog {
  readonly directory: string;
  readonly topicId: Uuid;
  readonly producers: LogProducerStateView;
  readonly transactions: Omit<PartitionTransactionState, 'clear' | 'note' | 'restore'>;
  /**
   * Whether the log was opened after an operator accepted the loss of its damaged or missing
   * records; see `LogRecoveryOptions.acceptsLoss`.
   */
  readonly acceptsLoss: boolean;
  readonly #parts: LogSharedState;
  readonly #writer: SegmentWriter;
  readonly #retention: LogRetention;
  readonly #checkpoints: LogRecoveryCheckpointWriter;
  readonly #quietFiles: IdleLogFileCloser;
  // These fields are created lazily, because most logs of a large broker are not read or compacted.
  #madeReads: PartitionLogReader | undefined;
  #madeRewrites: Rewrites | undefined;

  /**
   * Opens the log in `directory`, or creates it. Blocking, including recovery. A torn tail is
   * truncated and reported to the logger. Throws a LogError: `corrupt` if durable data is damaged
   * or missing, `foreign` if the directory belongs to another topic, `offline` if the disk fails.
   */
  static open(options: PartitionLogOptions, deps: PartitionLogDeps): PartitionLog {
    return runStepsBlocking(PartitionLog.openSteps(options, deps));
  }

  /** Like `open`, but in steps, so that a long recovery need not block the event loop. */
  static *openSteps(
    options: PartitionLogOptions,
    deps: PartitionLogDeps & LogRecoveryDeps,
  ): DiskIoSteps<PartitionLog> {
    let recovered: RecoveredLog | undefined;
    try {
      recovered = yield* recoverLog(options, deps);
      if (deps.journal !== undefined)
        yield* settleJournal(deps.journal.account, recovered.segments);
      return new PartitionLog(options, new LogSharedState(options, deps, recovered));
    } catch (error) {
      recovered?.producers.release();
      if (isDiskError(error, 'FULL')) deps.space?.reportNoSpace(0);
      throw error instanceof DiskError ? cannotOpenLogError(options.directory, error) : error;
    }
  }

  private constructor(options: PartitionLogOptions, parts: LogSharedState) {
    this.directory = options.directory;
    this.topicId = options.topicId;
    this.acceptsLoss = options.acceptsLoss === true;
    this.producers = parts.producers;
    this.transactions = parts.producers.transactions;
    this.#parts = parts;
    this.#checkpoints = new LogRecoveryCheckpointWriter(parts);
    this.#writer = new SegmentWriter(parts, parts.bounds, this.#checkpoints);
    this.#retention = new LogRetention(parts, parts.bounds, this.#checkpoints, this.#writer);
    this.#quietFiles = new IdleLogFileCloser(parts, this.#writer, this);
    parts.syncWatcher = this.#quietFiles;
  }

  get compaction(): LogCompaction {
    return this.#rewrites.compaction;
  }

  get erasure(): DeletedRecordsEraser {
    return this.#rewrites.erasure;
  }

  get repair(): LogRepair {
    return this.#rewrites.repair;
  }

  get rewind(): CommittedLogTruncation {
    return this.#rewrites.rewind;
  }

  get #reads(): PartitionLogReader {
    return (this.#madeReads ??= new PartitionLogReader(this.#readHost()));
  }

  get #rewrites(): Rewrites {
    return (this.#madeRewrites ??= this.#makeRewrites());
  }

  #readHost(): LogReadHost & ScrubbableLog {
    return this.#parts.readHost((segment) => this.repair.markDamaged(segment));
  }

  #makeRewrites(): Rewrites {
    const parts = this.#parts;
    const { health, durability, gapsFile, producers, starts, recoveryPoint, syncedSegment } = parts;
    const host: CompactionHost = {
      ...this.#readHost(),
      health,
      durability,
      gapsFile,
      producers,
      starts,
      recoveryPoint,
      syncedSegment,
      config: () => parts.config,
      sync: () => parts.commit.request(),
      roll: () => this.#writer.roll(),
      replaced: () => parts.bounds.nextGeneration(),
      dropAbortedBelow: (offset) => this.#checkpoints.dropAbortedBelow(offset),
    };
    const compaction = new LogCompaction(host);
    const repair = new LogRepair(host, compaction, this.#reads);
    return {
      compaction,
      repair,
      erasure: new DeletedRecordsEraser(host, compaction),
      rewind: new CommittedLogTruncation(parts, this),
      truncation: new LogTruncator(parts, parts.bounds, this.#checkpoints, compaction, repair),
    };
  }

  // ----------------------------------------------------------------------------------------- state

  get localLogStartOffset(): Offset {
    return this.#parts.startOffset;
  }
  /** The offset of the next record. */
  get logEndOffset(): Offset {
    return this.#parts.endOffset;
  }
  /** Records below this offset survive a power cut, or with `flushMode: 'os'` at least a process crash. */
  get syncedEndOffset(): Offset {
    const parts = this.#parts;
    // With `flush.mode=os`, records count as synced once they are written to the file. But records
    // appended before a switch to that mode may still be buffered in this process (`hasBufferedAppends`).
    const isWritten = parts.config.flushMode === 'os' && !parts.hasBufferedAppends;
    return isWritten ? parts.endOffset : parts.durability.end;
  }
  /**
   * Whether the log's directory has yet to be created and synced. Only a few logs may do that at a
   * time, so a slow sync of a new log may be due to queueing, and not to a slow disk.
   */
  get isNew(): boolean {
    return !this.#parts.files.isCreated || this.#parts.durability.isNew;
  }
  /**
   * Whether the log is journal-backed: it has no files yet, and only the journal stores its
   * records.
   */
  get isInJournal(): boolean {
    return this.#parts.files.isJournalBacked;
  }
  /** All records below this offset are synced, so crash recovery does not verify them. */
  get recoveryPoint(): Offset {
    return this.#parts.recoveryPoint.offset;
  }
  /**
   * If the log was emptied since the last checkpoint, the base offset of its first segment;
   * otherwise undefined. After a crash, the log would start there, and not at the checkpointed
   * start offset.
   */
  get startSinceEmptied(): Offset | undefined {
    const { recoveryPoint, segments } = this.#parts;
    return recoveryPoint.isEmptied ? segments.first.baseOffset : undefined;
  }
  get latestEpoch(): LeaderEpoch {
    return this.#parts.epochs.latestEpoch;
  }
  /**
   * The epoch of the last record; -1 if there is none. `latestEpoch` may be higher, if its leader
   * has written nothing.
   */
  get lastRecordEpoch(): LeaderEpoch {
    if (this.#parts.endOffset === this.#parts.startOffset) return NO_LEADER_EPOCH;
    return this.#parts.epochs.epochAt(this.#parts.endOffset - 1);
  }
  get epochEntries(): readonly EpochEntry[] {
    return this.#parts.epochs.entries;
  }
  get sizeBytes(): number {
    return this.#parts.segments.sizeBytes;
  }
  get segments(): readonly SegmentInfo[] {
    return this.#parts.segments.infos();
  }
  /** A counter that changes when stored batches do: by truncation, compaction, erasure or repair. */
  get generation(): number {
    return this.#parts.generation;
  }
  get state(): LogOnlineState {
    return this.#parts.health.state;
  }
  get offlineReason(): LogError | undefined {
    return this.#parts.health.reason;
  }
  /**
   * The first damage that was found without taking the log offline, because `continuesAfterDamage`
   * kept it online.
   */
  get damage(): LogError | undefined {
    return this.#parts.health.damage;
  }
  get config(): LogConfig {
    return this.#parts.config;
  }
  /** Compaction may have removed batches below this offset. From there on, a gap is damage. */
  get gapsBelow(): Offset {
    return this.#parts.gaps.below;
  }

  /** From this offset on, the log has no gaps and no transactions, so records can be counted by subtracting offsets. */
  get contiguousFrom(): number {
    return Math.max(this.gapsBelow, this.#writer.contiguous.startFor(this.#parts.endOffset));
  }

  /** Takes the log offline if it is damaged and was kept online only to serve its undamaged records. */
  goOfflineIfDamaged(): void {
    this.#parts.health.goOfflineIfDamaged();
  }

  /** Changes the settings. A new `segmentBytes` applies from the next append. */
  configure(config: LogConfig): void {
    this.#parts.config = config;
  }

  /**
   * Encodes the producer state in the format of a snapshot file. Invariant I3 demands that all
   * replicas have the same state at the same offset, except for expired producers.
   */
  producerSnapshot(): Uint8Array {
    return encodeProducerSnapshot(
      this.#parts.producers.entriesBelow(Infinity),
      this.#parts.deps.crc32c,
    );
  }

  /**
   * Encodes the producer state as of `offset`. A follower whose log starts at that offset needs it,
   * because it lacks the earlier batches from which the state is built.
   */
  producersBelow(offset: Offset): Uint8Array {
    return producerSnapshotBelowOffset(this.#parts.producers, offset, this.#parts.deps.crc32c);
  }

  /**
   * Whether `bytes` can be appended right away. False if a new log must first create its files, or
   * an idle log must verify the files that it has closed. Then await `prepareForAppends`, or the append will
   * block.
   */
  acceptsNow(bytes: number): boolean {
    return !this.needsCheck && this.#parts.files.acceptsNow(bytes);
  }

  /**
   * Prepares the log for appends: creates the files of a new log, or verifies the files that were
   * closed while the log was idle. Only a few logs do this at a time; `urgent` ones go first.
   * Rejects with a LogError, and can be retried unless the log is offline.
   */
  prepareForAppends(priority: SemaphorePriority = 'normal'): Promise<void> {
    return this.needsCheck ? this.#quietFiles.check(priority) : this.#parts.files.create(priority);
  }

  /** Whether the log closed its files while it was idle, and must verify them before the next append. */
  get needsCheck(): boolean {
    return this.#quietFiles.needsCheck;
  }

  /** An idle log verifies its segments before the next append. While it does, this counts those begun so far. */
  get checkProgress(): number | undefined {
    return this.#quietFiles.checkProgress;
  }

  /** Closes the files of a log that was just loaded, to save file descriptors. An append reopens them. */
  releaseFiles(): void {
    this.#quietFiles.releaseFiles();
  }

  /** Frees an idle log's memory, and closes its files once they are synced. They are reopened on demand. */
  quiesce(): void {
    this.#madeReads = undefined;
    this.#writer.quiesce();
    this.#parts.quiesce();
    this.#quietFiles.quiesce();
  }

  /**
   * Syncs the log's own files, so that its records no longer depend on the shared write-ahead
   * journal. A LogError is ignored, because the flush will be tried again.
   */
  flush(): Promise<void> {
    return this.#parts.flush();
  }

  /**
   * Durably records that compaction may have removed batches and tombstones below the offset
   * `below`, so that gaps there are not taken for damage. A follower calls it before appending
   * batches that its leader has compacted. Rejects with a LogError; only `diskFull` can be retried.
   */
  allowGapsBelow(below: Offset, markersRemovedBelow: Offset = ZERO): Promise<void> {
    return this.#parts.gapsFile.raiseLimits({
      below,
      markersRemovedBelow,
      tombstonesRemovedBelow: below,
    });
  }

  // ------------------------------------------------------------------------------------- appending

  /**
   * Appends one batch that has passed `validateBatch`. Sets its base offset and epoch in place, and
   * with `LogAppendTime` its timestamps too. Throws a LogError and leaves the log unchanged:
   * `oldLeaderEpoch`, `tooLarge`, `badBatch`, `diskFull`, `offline`, or an error of
   * the producer's sequence or transaction. Check a marker with `producers.checkMarker` first.
   * `maxBytes` replaces `maxMessageBytes` for this batch.
   */
  appendAsLeader(
    batch: Uint8Array,
    epoch: LeaderEpoch,
    nowMs: number,
    maxBytes?: number,
  ): AppendResult {
    this.#parts.health.assertOnline();
    this.#quietFiles.reopenNow();
    const { latestEpoch } = this;
    const place = { baseOffset: this.#parts.endOffset, leaderEpoch: epoch, latestEpoch, maxBytes };
    const header = prepareBatchForLeaderAppend(
      batch,
      place,
      nowMs,
      this.#parts.config,
      this.#parts.deps.crc32c,
    );
    const repeat = this.#parts.producers.check(header);
    if (repeat !== undefined) return duplicateAppendResult(repeat);
    this.#writer.append(batch, [header], nowMs);
    return appendedBatchResult(header.baseOffset, header.nextOffset, batch.length);
  }

  /**
   * Appends complete batches from the leader. They must continue the log and have valid CRCs. Their
   * epochs must not decrease or exceed the leader's. Throws a LogError: `notNext`, `oldLeaderEpoch`
   * or `badBatch` if nothing was appended; `diskFull`, where `logEndOffset` shows how much was
   * appended; `offline`.
   */
  appendAsFollower(
    batches: Uint8Array,
    nowMs: number,
    leaderEpoch: LeaderEpoch = EPOCH_MAX,
  ): AppendedBatchResult {
    this.#parts.health.assertOnline();
    this.#quietFiles.reopenNow();
    const baseOffset = this.#parts.endOffset;
    const { gaps } = this.#parts;
    const after = { logEndOffset: baseOffset, latestEpoch: this.latestEpoch, leaderEpoch, gaps };
    const headers = checkFollowerBatches(batches, after, this.#parts.deps.crc32c);
    const { segmentBytes } = this.#parts.config;
    const fits = (bytes: number, lastOffset: Offset): boolean =>
      this.#parts.segments.active.hasRoomFor(bytes, lastOffset, segmentBytes);
    if (headers.length === 1) this.#writer.append(batches, headers, nowMs);
    else
      for (const run of splitBatchesBySegment(batches, headers, fits))
        this.#writer.append(run.bytes, run.headers, nowMs);
    return appendedBatchResult(baseOffset, this.#parts.endOffset, batches.length);
  }

  /** When the records with old timestamps arrived. Retention counts from then. */
  get arrivals(): Pick<Arrivals, 'isEmpty' | 'within' | 'latestMs'> {
    return this.#parts.arrivals;
  }

  /**
   * Call it before a batch with this maximum timestamp enters the cluster through this log, and with
   * its `offset` if it turns out to be there already.
   */
  noteArrival(timestampMs: number, nowMs: number, offset: number = this.logEndOffset): void {
    const { arrivals, config, endOffset } = this.#parts;
    if (config.isCompacted && config.retentionMs < 0) return;
    const isKnown = offset < endOffset && arrivals.latestMs(offset, offset + 1) >= 0;
    if (!isKnown) arrivals.note(offset, timestampMs, nowMs, config.retentionMs);
    this.#saveArrivalsSoon(offset < endOffset);
  }

  /** Call it before batches are copied from a leader or a backup, with the arrivals that it knows. */
  learnArrivals(entries: readonly Arrival[]): void {
    this.#parts.arrivals.learn(this.#parts.endOffset, entries);
    this.#saveArrivalsSoon(false);
  }

  /** The sync after an append saves the arrivals. None follows a repeated batch, or with `flush.mode=os`. */
  #saveArrivalsSoon(isRepeat: boolean): void {
    const parts = this.#parts;
    if (!parts.arrivals.isSaved && (isRepeat || parts.config.flushMode === 'os')) parts.syncLater();
  }

  /** Starts the epoch of a new leader at the end of the log. Epochs never decrease. */
  beginEpoch(epoch: LeaderEpoch): void {
    this.#parts.health.assertOnline();
    this.#parts.epochs.begin(epoch, this.#parts.endOffset);
  }

  // ------------------------------------------------------------------------------------ durability

  /**
   * Resolves when `syncedEndOffset` has reached the current `logEndOffset`. Syncs are shared: one
   * covers everything that was appended while the previous one ran. Rejects with a LogError if the
   * log goes offline.
   */
  sync(): Promise<void> {
    if (this.state !== 'online') return Promise.reject(this.#parts.health.offlineError);
    if (this.#parts.endOffset <= this.syncedEndOffset) return Promise.resolve();
    return this.#parts.commit.request();
  }

  /** Whether a sync of the journal alone would make all appends durable. */
  get mayJoinRound(): boolean {
    return this.#parts.mayJoinRound;
  }

  /**
   * Has `round` raise `syncedEndOffset` to the current `logEndOffset`. Returns false if the log
   * needs `sync` instead. The log must not join another round before this one has ended.
   */
  joinRound(round: JournalSyncRound): boolean {
    return this.#parts.joinRound(round);
  }

  /**
   * Writes the buffered appends off the event loop, so that the next `sync` need not write. The
   * caller must not append or truncate meanwhile. Rejects with a LogError if the log goes offline.
   */
  async writeOffLoop(): Promise<void> {
    try {
      await this.#parts.segments.active.bufferedFile?.writeBufferedOffLoop();
    } catch (error) {
      // On a full disk the appends stay buffered, and the sync reports that.
      if (!isDiskError(error, 'FULL')) throw this.#parts.health.fail('a write failed', error);
    }
  }

  /**
   * Raises the recovery point to the synced end offset, but at most to the high watermark. Records
   * above the high watermark may still be truncated, and lowering the recovery point costs a sync.
   */
  advanceRecoveryPoint(highWatermark: Offset): Promise<void> {
    return this.#checkpoints.advance(highWatermark);
  }

  /** Values for the checkpoints of the data directory. */
  checkpoint(): LogCheckpoint {
    return this.#checkpoints.checkpoint();
  }

  // --------------------------------------------------------------------------------------- reading

  /**
   * Returns complete batches as stored, starting with the one that contains `from`: up to
   * `maxBytes`, and none that ends above `upTo` (the high watermark or the log end). With
   * `atLeastOne` the first one is returned even if it is larger. Synchronous if the bytes are
   * certainly in memory. Throws or rejects with a LogError: `outOfRange`, or `corrupt` or
   * `offline`, after which the log is offline.
   */
  read(
    from: Offset,
    maxBytes: number,
    upTo: Offset,
    atLeastOne: boolean,
  ): Uint8Array | Promise<Uint8Array> {
    return this.#reads.read({ from, maxBytes, upTo, atLeastOne });
  }

  /**
   * Like `read`, but gets its buffers from `options.allocate`, possibly several times. Returns
   * undefined if that function refuses to provide a buffer.
   */
  readInto(options: LogReadOptions): Uint8Array | undefined | Promise<Uint8Array | undefined> {
    return this.#reads.read(options);
  }

  /**
   * Reads from disk the batch that contains `offset`, or the next batch if compaction has removed
   * it. Reopens the segment file, to notice if it was deleted or replaced. If the log has no files
   * of its own yet, call `flush` first. Rejects with a LogError.
   */
  readStored(offset: Offset): Promise<Uint8Array> {
    return this.#reads.readStored(offset);
  }

  /**
   * Reads and checks `maxBytes` from the batch that contains `offset`, asynchronously. Damage takes
   * the log offline.
   */
  check(offset: Offset, maxBytes: number): Promise<void> {
    return this.#reads.check(offset, maxBytes);
  }

  /**
   * Starts a scrub, which verifies all stored batches as `read` would. `startAt`, in [0, 1), says
   * how far into the list of segments it begins. The caller must close the returned scrub.
   */
  scrub(startAt: number): LogScrub {
    return new LogScrub(this.#readHost(), startAt);
  }

  /** The largest epoch up to `epoch`, and the offset after its last record (KIP-101, KIP-279). */
  endOffsetForEpoch(epoch: LeaderEpoch): ReturnType<LeaderEpochCache['endOffset']> {
    return this.#parts.epochs.endOffset(epoch, this.#parts.endOffset);
  }

  /**
   * Finds the first record below `upTo` whose timestamp is at least `timestampMs`. With `latest`,
   * finds the first record with the largest timestamp. Rejects with the same errors as `read`.
   */
  offsetForTimestamp(
    timestampMs: number | 'latest',
    upTo: Offset,
  ): Promise<TimestampedOffset | undefined> {
    return this.#reads.offsetForTimestamp(timestampMs, upTo);
  }

  /** Rounds `offset` down to the nearest offset at which a batch ends. Blocking. Throws a LogError. */
  boundaryBelow(offset: Offset): Offset {
    const { health, segments, deps } = this.#parts;
    return health.reading(() => segments.endBelow(offset, deps.crc32c));
  }

  /** The latest timestamp in the log. */
  get latestTimestamp(): number | undefined {
    return this.#parts.health.reading(() => this.#parts.segments.latestTimestamp());
  }

  // ---------------------------------------------------------------------------- truncating the end

  /**
   * Removes everything from `offset` on. If `offset` is within a batch, the whole batch is removed.
   * Returns the new end: where the last batch ends. Offsets above it no longer count as synced.
   */
  truncateTo(offset: Offset): Offset {
    const { health, epochs, endOffset } = this.#parts;
    health.assertOnline();
    if (offset < endOffset) return this.#rewrites.truncation.truncateTo(offset);
    // Removes an epoch that this replica started as leader without writing a record.
    epochs.truncateTo(endOffset);
    return endOffset;
  }

  /**
   * Empties the log, which then starts and ends at `offset`. Blocking. `producers` is the producer
   * state to start with, as the leader's `producersBelow` has encoded it; it is ignored if damaged.
   */
  truncateFullyAndStartAt(offset: Offset, producers?: Uint8Array): void {
    this.#rewrites.truncation.restartAt(offset, producers);
  }

  // -------------------------------------------------------------------------- truncating the start

  /**
   * Records below `offset` are not readable any more. The next `applyRetention` deletes their
   * segments.
   */
  deleteRecordsBefore(offset: Offset): void {
    this.#retention.deleteRecordsBefore(offset);
  }

  /**
   * Deletes the oldest segments that exceed the retention time or size or are below the log start,
   * but none that reaches above the high watermark. `local` replaces the configured limits.
   * Returns the number of deleted segments.
   */
  applyRetention(
    nowMs: number,
    highWatermark: Offset,
    holds: readonly RetentionHold[] = [],
    local?: RetentionConfig,
  ): number {
    return this.#retention.apply(nowMs, highWatermark, holds, local);
  }

  /** The date by which retention judges the first segment, or -1 if that is empty. Throws a LogError. */
  firstSegmentEndsMs(nowMs: number): number {
    const { health, arrivals } = this.#parts;
    const { first } = this.#parts.segments;
    if (first.sizeBytes === 0) return -1;
    // An arrival that is dated ahead on purpose is no sign of a wrong clock.
    const arrivedMs =
      arrivals.latestMs(first.baseOffset, first.nextOffset) - ARRIVAL_TOLERANCE_MAX_MS;
    return health.reading(() => Math.max(first.maxTimestampMs(nowMs), arrivedMs));
  }

  /** The time until retention next has work to do, if nothing is appended. Throws a LogError. */
  retentionDueInMs(nowMs: number, local?: RetentionConfig): number {
    return this.#retention.dueInMs(nowMs, local);
  }

  // -------------------------------------------------------------------------- closing and deleting

  /**
   * Syncs the log and closes its files. Returns whether that succeeded. `writes` selects which
   * index and snapshot files to save; with `none`, the shutdown must not be recorded as clean.
   */
  async close(writes: FilesSavedOnLogClose = 'all'): Promise<boolean> {
    const { segments, health, durability, commit, recoveryPoint, files } = this.#parts;
    this.#parts.producers.release();
    if (health.state !== 'online') {
      await commit.idle();
      segments.close();
      return false;
    }
    health.close();
    files.close();
    try {
      await files.creationDone();
      if (files.isJournalBacked) {
        if (durability.needsFileSync) await commit.request();
        await commit.idle();
      } else {
        if (!files.isCreated) return true;
        await this.#checkpoints.writeAll(writes);
      }
      recoveryPoint.raise(this.logEndOffset);
      return true;
    } catch (error) {
      const facts = { directory: this.directory, reason: errorMessageOf(error) };
      this.#parts.deps.logger.error('could not close a log cleanly', facts);
      return false;
    } finally {
      segments.close();
    }
  }

  /**
   * Deletes the log: renames its directory, syncs the rename, calls `renamed`, and deletes the
   * files. The rename happens before this method returns, unless the log's files are still being
   * created.
   */
  delete(renamed: () => Promise<void> = () => Promise.resolve()): Promise<void> {
    this.#parts.producers.release();
    this.#parts.health.close();
    this.#parts.files.close();
    const idle = async (): Promise<void> => {
      await this.#parts.commit.idle();
      this.#parts.segments.close();
    };
    return this.#parts.files.remove({ idle, renamed });
  }
}

/**
 * Makes sure, when a log is opened, that its old entries in the shared journal cannot be replayed
 * over future appends. The entries are cancelled if they reach beyond the end of their segment.
 * They are also cancelled if the segment is not synced yet, but only after syncing it.
 */
function* settleJournal(
  account: PerLogJournalEntryTracker,
  segments: readonly Segment[],
): DiskIoSteps<void> {
  const last = account.lastAppend;
  if (last === undefined) return;
  const segment = segments.find((each) => each.baseOffset === last.segment && each.sizeBytes > 0);
  // Whether some records are durable only in the journal. A broker start replays the journal first,
  // so this happens only if a log that went offline is reopened without a restart.
  const isNeeded = account.neededFrom < Infinity;
  if (isNeeded && segment !== undefined) yield fsyncOpenFileStep(segment.file());
  if (isNeeded || (segment?.sizeBytes ?? 0) < last.end)
    yield { isShort: false, now: () => account.releaseNow(), later: () => account.release() };
}
