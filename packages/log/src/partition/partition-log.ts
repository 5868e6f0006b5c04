/**
 * The log of one partition replica: segments in a directory, with their indexes, leader epochs and
 * producer state.
 *
 *     log start ≤ … ≤ synced end ≤ log end
 *
 * Appends go to the page cache immediately and count as *synced* after `sync`. If an operation
 * fails and leaves the state of a file unknown, the log goes offline (L3). It must then be opened
 * again and recovered, or rebuilt from another replica.
 */
import { assert, defined } from '@relevo/base/assert';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { Allocate } from '@relevo/base/ports';
import { DiskError } from '@relevo/base/ports';
import type { BatchHeader } from '@relevo/record/batch-header';
import { closeLog } from './close-log.ts';
import type { LogParts } from './close-log.ts';
import type { CompactionHost } from '../compaction/compaction-pass.ts';
import { Durability } from '../segment/durability.ts';
import { EpochFile } from './epoch-file.ts';
import { checkFollowerBatches, segmentRuns } from './follower-batches.ts';
import { GapsFile } from '../compaction/gaps-file.ts';
import { GroupCommit } from '../files/group-commit.ts';
import { prepareBatch } from './leader-batch.ts';
import type { EpochEntry, LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError, cannotOpen, isDiskError } from '../files/log-error.ts';
import { LogCompaction } from '../compaction/log-compaction.ts';
import { LogCheckpoints } from './log-checkpoints.ts';
import { LogFiles } from '../segment/log-files.ts';
import { LogHealth } from '../segment/log-health.ts';
import type { LogState } from '../segment/log-health.ts';
import { LogReads } from '../segment/log-reads.ts';
import type { ReadHost } from '../segment/log-reads.ts';
import { LogRepair } from '../repair/log-repair.ts';
import { LogScrub } from '../segment/log-scrub.ts';
import type { ScrubHost } from '../segment/log-scrub.ts';
import { appended } from '../segment/log-types.ts';
import type {
  AppendResult,
  Appended,
  LogCheckpoint,
  PartitionLogDeps,
  PartitionLogOptions,
  SegmentInfo,
} from '../segment/log-types.ts';
import { markerOf } from '../segment/markers.ts';
import { OldSegments } from './old-segments.ts';
import { decodeSnapshot, encodeSnapshot, snapshotBelow } from '../producers/producer-snapshot.ts';
import type { ProducerSnapshots } from '../producers/producer-snapshots.ts';
import { duplicateOf } from '../producers/producer-state.ts';
import type { LogProducers, ProducerState } from '../producers/producer-state.ts';
import { RecentWrites, WriteCount } from '../files/recent-writes.ts';
import { RecoveryPoint } from '../recovery/recovery-point.ts';
import { recoverLog } from '../recovery/recovery.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import { isOverAge, segmentsToDrop } from './retention.ts';
import type { RetentionHold } from './retention.ts';
import { SegmentCache } from '../segment/segment-cache.ts';
import { SegmentList } from '../segment/segment-list.ts';
import { SegmentWriter } from './segment-writer.ts';
import { Segment } from '../segment/segment.ts';
import type { Urgency } from '../files/slots.ts';
import { repairSmallFiles } from './small-files.ts';
import { runNow } from '../files/steps.ts';
import type { Steps } from '../files/steps.ts';
import { SyncedSegment } from '../files/synced-segment.ts';
import type { TimestampedOffset } from '../segment/time-lookup.ts';
import { storedIn } from '../producers/transaction-state.ts';
import type { TransactionState } from '../producers/transaction-state.ts';
import { YOUNG_LOG_BYTES } from '../journal/young-logs.ts';

const ZERO = 0 as Offset;
const NO_BYTES: Uint8Array = new Uint8Array(0);
const EPOCH_MAX = (2 ** 31 - 1) as LeaderEpoch;

export class PartitionLog {
  readonly directory: string;
  readonly topicId: Uuid;
  readonly compaction: LogCompaction;
  readonly repair: LogRepair;
  readonly producers: LogProducers;
  readonly transactions: Omit<TransactionState, 'clear' | 'note' | 'restore'>;
  readonly #deps: PartitionLogDeps;
  readonly #segments: SegmentList;
  readonly #epochs: LeaderEpochCache;
  readonly #producers: ProducerState;
  readonly #snapshots: ProducerSnapshots;
  readonly #durability: Durability;
  readonly #commit: GroupCommit;
  readonly #checkpoints: LogCheckpoints;
  readonly #parts: LogParts;
  readonly #writer: SegmentWriter;
  readonly #health: LogHealth;
  readonly #recent: RecentWrites;
  readonly #host: ReadHost & ScrubHost;
  readonly #reads: LogReads;
  #config: LogConfig;
  #startOffset: Offset;
  #endOffset: Offset;
  readonly #acceptsLoss: boolean;
  readonly #recoveryPoint: RecoveryPoint;
  readonly #syncedSegment: SyncedSegment;
  readonly #oldSegments: OldSegments;
  /** Counts truncations and compactions, so that running reads notice them. */
  #generation = 0;
  readonly #files: LogFiles;
  readonly #gapsFile: GapsFile;

  /**
   * Opens the log in `directory`, or creates it. Blocking, including recovery. A torn tail is
   * truncated and reported to the logger. Throws a LogError: `corrupt` if durable data is damaged
   * or missing, `foreign` if the directory belongs to another topic, `offline` if the disk fails.
   */
  static open(options: PartitionLogOptions, deps: PartitionLogDeps): PartitionLog {
    return runNow(PartitionLog.openSteps(options, deps));
  }

  /** Like `open`, but in steps, so that a long recovery need not block the event loop. */
  static *openSteps(options: PartitionLogOptions, deps: PartitionLogDeps): Steps<PartitionLog> {
    const cache = deps.cache ?? new SegmentCache();
    try {
      const recovered = yield* recoverLog(options, { ...deps, cache });
      return new PartitionLog(options, deps, cache, recovered);
    } catch (error) {
      if (isDiskError(error, 'FULL')) deps.space?.exhausted(0);
      throw error instanceof DiskError ? cannotOpen(options.directory, error) : error;
    }
  }

  private constructor(
    options: PartitionLogOptions,
    deps: PartitionLogDeps,
    cache: SegmentCache,
    recovered: RecoveredLog,
  ) {
    const { disk } = deps;
    const { directory, config } = options;
    const { indexIntervalBytes } = config;
    const { gaps } = recovered;
    this.directory = directory;
    this.topicId = options.topicId;
    this.#config = config;
    this.#acceptsLoss = options.acceptsLoss === true;
    this.#deps = deps;
    this.#health = new LogHealth(directory, deps.logger, deps);
    this.#epochs = recovered.epochs;
    this.#producers = recovered.producers;
    this.producers = recovered.producers;
    this.transactions = recovered.producers.transactions;
    this.#snapshots = recovered.snapshots;
    this.#recoveryPoint = new RecoveryPoint(disk, directory, recovered);
    this.#syncedSegment = new SyncedSegment(disk, directory, recovered.syncedSegment);
    this.#endOffset = defined(recovered.segments.at(-1), 'the last segment').nextOffset;
    this.#startOffset = Math.min(recovered.startOffset, this.#endOffset) as Offset;
    this.#epochs.advanceStart(this.#startOffset);
    this.#durability = new Durability(disk, directory, this.#endOffset, {
      beforeFirst: deps.holdsRecords,
      syncParent: deps.syncParent,
      named: () => this.#files.named(),
      young: deps.young,
    });
    this.#segments = new SegmentList(recovered.segments, {
      disk,
      directory,
      durability: this.#durability,
      newSegment: (baseOffset) =>
        new Segment({ disk, directory, baseOffset, indexIntervalBytes, cache, gaps }),
    });
    if (!recovered.hasNoFiles && !recovered.isDurable) this.#durability.created();
    this.#files = new LogFiles({
      directory,
      topicId: options.topicId,
      topic: options.topic,
      deps,
      segments: this.#segments,
      health: this.#health,
      durability: this.#durability,
      isMade: !recovered.hasNoFiles,
    });
    const [files, health] = [this.#files, this.#health];
    this.#gapsFile = new GapsFile({ disk, directory, gaps, files, health });
    this.#commit = new GroupCommit(() => this.#makeDurable());
    const epochFile = new EpochFile(disk, directory, this.#epochs, health);
    this.#parts = {
      ...{ directory, files, health, logger: deps.logger },
      segments: this.#segments,
      durability: this.#durability,
      commit: this.#commit,
      recoveryPoint: this.#recoveryPoint,
      config: () => this.#config,
      logEnd: () => this.#endOffset,
    };
    this.#checkpoints = new LogCheckpoints({
      ...this.#parts,
      epochs: this.#epochs,
      producers: this.#producers,
      snapshots: this.#snapshots,
      starts: recovered.starts,
      epochFile,
      hasOwnFiles: () => this.#files.isMade,
      generation: () => this.#generation,
    });
    this.#writer = new SegmentWriter({
      ...this.#parts,
      checkpoints: this.#checkpoints,
      space: deps.space,
      hasSecond: () => this.#oldSegments.noteStart(this.#startOffset),
    });
    this.#recent = new RecentWrites(deps.writes ?? new WriteCount());
    this.#oldSegments = new OldSegments({
      ...{ directory, logger: deps.logger },
      segments: this.#segments,
      makeDurable: () => this.#commit.request(),
      syncedSegment: this.#syncedSegment,
      health: this.#health,
      beginsAt: deps.beginsAt,
      generation: () => this.#generation,
      removed: () => {
        this.#checkpoints.prune();
        this.#makeDurableLater();
      },
    });
    this.#host = {
      directory,
      segments: this.#segments,
      recent: this.#recent,
      deps,
      range: () => {
        this.#health.assertOnline();
        return { start: this.#startOffset, end: this.#endOffset };
      },
      syncedEnd: () => this.#durability.end,
      hasFiles: () => this.#files.isMade,
      generation: () => this.#generation,
      epochAt: (offset) => this.#epochs.epochAt(offset),
      damaged: (what, cause, segment) => {
        this.repair.note(segment);
        return health.damaged(what, cause);
      },
      repairFiles: () => repairSmallFiles(options, { ...deps, epochFile }),
    };
    this.#reads = new LogReads(this.#host);
    const rewrites: CompactionHost = {
      ...this.#host,
      ...this.#parts,
      gapsFile: this.#gapsFile,
      producers: this.#producers,
      starts: recovered.starts,
      syncedSegment: this.#syncedSegment,
      sync: () => this.#commit.request(),
      roll: () => this.#writer.roll(),
      replaced: () => this.#generation++,
      dropAbortedBelow: (offset) => this.#checkpoints.dropAbortedBelow(offset),
    };
    this.compaction = new LogCompaction(rewrites);
    this.repair = new LogRepair(rewrites, this.compaction, this.#reads);
  }

  // ----------------------------------------------------------------------------------------- state

  get logStartOffset(): Offset {
    return this.#startOffset;
  }
  /** The offset of the next record. */
  get logEndOffset(): Offset {
    return this.#endOffset;
  }
  /** Everything below is durable. With `flushMode: 'os'` this is the log end. */
  get syncedEndOffset(): Offset {
    return this.#config.flushMode === 'os' ? this.#endOffset : this.#durability.end;
  }
  /** The log is new: its sync waits for other new logs, so a slow one does not mean a slow disk. */
  get isYoung(): boolean {
    return !this.#files.isMade || this.#durability.isYoung;
  }
  /** Its records are only in the journal of young logs. */
  get isInJournal(): boolean {
    return this.#files.isYoung;
  }
  /**
   * For the data directory's checkpoint: after a crash, everything below is used without checks.
   */
  get recoveryPoint(): Offset {
    return this.#recoveryPoint.offset;
  }
  get latestEpoch(): LeaderEpoch {
    return this.#epochs.latestEpoch;
  }
  /**
   * The epoch of the last record; -1 if there is none. `latestEpoch` may be higher, if its leader
   * has written nothing.
   */
  get lastRecordEpoch(): LeaderEpoch {
    if (this.#endOffset === this.#startOffset) return NO_LEADER_EPOCH;
    return this.#epochs.epochAt(this.#endOffset - 1);
  }
  get epochEntries(): readonly EpochEntry[] {
    return this.#epochs.entries;
  }
  get sizeBytes(): number {
    return this.#segments.sizeBytes;
  }
  get segments(): readonly SegmentInfo[] {
    return this.#segments.infos();
  }
  get state(): LogState {
    return this.#health.state;
  }
  get offlineReason(): LogError | undefined {
    return this.#health.reason;
  }
  /** Damage that was found while the owner wanted the log to stay online. */
  get damage(): LogError | undefined {
    return this.#health.damage;
  }
  get config(): LogConfig {
    return this.#config;
  }
  /** Compaction may have removed batches below this offset. From there on, a gap is damage. */
  get gapsBelow(): Offset {
    return this.#gapsFile.gaps.below;
  }

  /** Takes the log offline if it is damaged. Call it when the owner no longer needs it. */
  giveUp(): void {
    this.#health.giveUp();
  }

  /** Changes the settings. A new `segmentBytes` applies from the next append. */
  configure(config: LogConfig): void {
    this.#config = config;
  }

  /** See `RecoveryOptions.acceptsLoss`. */
  get acceptsLoss(): boolean {
    return this.#acceptsLoss;
  }

  /**
   * The producer state in the format of a snapshot file. At the same offset it is equal on all
   * replicas, except for expired producers (I3).
   */
  producerSnapshot(): Uint8Array {
    return encodeSnapshot(this.#producers.entriesBelow(Infinity), this.#deps.crc32c);
  }

  /**
   * A snapshot of the producers with batches below `offset`, for a replica whose log starts there: it cannot learn of
   * them from the log.
   */
  producersBelow(offset: Offset): Uint8Array {
    return snapshotBelow(this.#producers, offset, this.#deps.crc32c);
  }

  /**
   * False if the log is new and an append of this size would block to create its files. Call `make`
   * first.
   */
  takes(bytes: number): boolean {
    return this.#files.takes(bytes);
  }

  /**
   * Creates the files of a new log asynchronously. Concurrent calls share one run. Rejects with a
   * LogError: after `diskFull` it can be called again, after any other the log is offline.
   * `urgency`: `ends` if somebody already waits for the result, like a leader for its follower.
   */
  make(urgency: Urgency = 'begins'): Promise<void> {
    return this.#files.make(urgency);
  }

  /** Creates files for a young log, asynchronously. Errors are ignored: it will be tried again. */
  async settle(): Promise<void> {
    if (!this.#files.isYoung || this.state !== 'online') return;
    try {
      await this.#files.make();
      if (this.state === 'online' && this.#durability.hasWork) await this.#commit.request();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
    }
  }

  /**
   * Allows gaps below the offset, before a follower appends what the leader's compaction has left.
   * Tombstones may be missing there too. Durable when it resolves. Rejects like `make`.
   */
  allowGapsBelow(below: Offset, markersRemovedBelow: Offset = ZERO): Promise<void> {
    return this.#gapsFile.allow({ below, markersRemovedBelow, tombstonesRemovedBelow: below });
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
    this.#health.assertOnline();
    const { latestEpoch } = this;
    const place = { baseOffset: this.#endOffset, leaderEpoch: epoch, latestEpoch, maxBytes };
    const header = prepareBatch(batch, place, nowMs, this.#config, this.#deps.crc32c);
    const repeat = this.#producers.check(header);
    if (repeat !== undefined) return duplicateOf(repeat);
    this.#append(batch, [header], nowMs);
    return appended(header.baseOffset, header.nextOffset, batch.length);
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
  ): Appended {
    this.#health.assertOnline();
    const baseOffset = this.#endOffset;
    const after = { logEndOffset: baseOffset, latestEpoch: this.latestEpoch, leaderEpoch };
    const { gaps } = this.#gapsFile;
    const headers = checkFollowerBatches(batches, { ...after, gaps }, this.#deps.crc32c);
    const { segmentBytes } = this.#config;
    const fits = (bytes: number, lastOffset: Offset): boolean =>
      this.#segments.active.hasRoomFor(bytes, lastOffset, segmentBytes);
    for (const run of segmentRuns(batches, headers, fits))
      this.#append(run.bytes, run.headers, nowMs);
    return appended(baseOffset, this.#endOffset, batches.length);
  }

  /** Starts the epoch of a new leader at the end of the log. Epochs never decrease. */
  beginEpoch(epoch: LeaderEpoch): void {
    this.#health.assertOnline();
    this.#epochs.begin(epoch, this.#endOffset);
  }

  /** Writes batches that fit into one segment, and updates epochs and producer state. */
  #append(bytes: Uint8Array, headers: readonly BatchHeader[], nowMs: number): void {
    const first = defined(headers[0], 'the first batch');
    const last = defined(headers.at(-1), 'the last batch');
    assert(first.baseOffset >= this.#endOffset, 'offsets rise (L1)', {
      baseOffset: first.baseOffset,
      logEndOffset: this.#endOffset,
    });
    const segment = this.#writer.write(bytes, last.lastOffset, first.maxTimestamp, nowMs);
    let at = 0;
    for (const header of headers) {
      segment.note(header);
      // If there is a gap before the batch, the removed ones had the same epoch (`gaps.ts`).
      this.#epochs.begin(header.partitionLeaderEpoch, this.#endOffset);
      this.#producers.note(header, storedIn(segment.baseOffset, markerOf(header, bytes, at)));
      at += header.sizeInBytes;
      if (isMutated('log-end-behind-marker') && header.isControl && header.isTransactional) break;
      this.#endOffset = header.nextOffset;
    }
    this.#durability.changed(segment);
    this.#recent.note(first.baseOffset, bytes.length);
    if (this.#files.isYoung && segment.sizeBytes > YOUNG_LOG_BYTES) void this.settle();
  }

  // ------------------------------------------------------------------------------------ durability

  /**
   * Resolves when `syncedEndOffset` has reached the current `logEndOffset`. Syncs are shared: one
   * covers everything that was appended while the previous one ran. Rejects with a LogError if the
   * log goes offline.
   */
  sync(): Promise<void> {
    if (this.state !== 'online') return Promise.reject(this.#health.refusal);
    if (this.#endOffset <= this.syncedEndOffset) return Promise.resolve();
    return this.#commit.request();
  }

  async #makeDurable(): Promise<void> {
    if (this.state === 'offline') throw this.#health.refusal;
    const { active, first } = this.#segments;
    const generation = this.#generation;
    try {
      await this.#durability.run(this.#endOffset);
    } catch (error) {
      if (error instanceof LogError && error.kind === 'diskFull') throw error;
      throw this.#health.fail('a sync failed', error, 'sync');
    }
    // Not needed for the first segment: it is only missed if its records are.
    if (active !== first && generation === this.#generation) {
      this.#syncedSegment.reached(active.baseOffset);
    }
  }

  /** Syncs in the background. If that fails, the log goes offline and reports it. */
  #makeDurableLater(): void {
    this.#commit.request().catch(() => undefined);
  }

  /**
   * Raises the recovery point to the synced end, but not above the high watermark. Replicas are not
   * truncated below the high watermark, and so rarely below the recovery point.
   */
  advanceRecoveryPoint(highWatermark: Offset): Promise<void> {
    return this.#checkpoints.advance(highWatermark);
  }

  /** Values for the checkpoints of the data directory. */
  checkpoint(): LogCheckpoint {
    return this.#checkpoints.checkpoint(this.#startOffset);
  }

  // --------------------------------------------------------------------------------------- reading

  /**
   * Returns complete batches as stored, starting with the one that contains `from`: up to
   * `maxBytes`, and none that ends above `upTo` (the high watermark or the log end). With
   * `atLeastOne` the first one is returned even if it is larger. Synchronous if the bytes are
   * certainly in memory. Throws or rejects with a LogError: `outOfRange`, or `corrupt` or
   * `offline`, after which the log is offline. `allocate` may be called more than once.
   */
  read(
    from: Offset,
    maxBytes: number,
    upTo: Offset,
    atLeastOne: boolean,
    allocate?: Allocate,
  ): Uint8Array | Promise<Uint8Array> {
    return this.#reads.read({ from, maxBytes, upTo, atLeastOne, allocate });
  }

  /**
   * Reads the batch with `offset`, or the one after its gap. It opens the file by name, so it notices
   * a removed or replaced one. A young log must `settle` first. Rejects like `read`.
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
   * Starts a pass that checks all stored data, with the checks of `read`. `startAt`, from 0 to
   * below 1, selects the first segment. The caller must close it.
   */
  scrub(startAt: number): LogScrub {
    return new LogScrub(this.#host, startAt);
  }

  /** The largest epoch up to `epoch`, and the offset after its last record (KIP-101, KIP-279). */
  endOffsetForEpoch(epoch: LeaderEpoch): ReturnType<LeaderEpochCache['endOffset']> {
    return this.#epochs.endOffset(epoch, this.#endOffset);
  }

  /** The first record below `upTo` with this timestamp or a later one, or with the latest of all. Rejects like `read`. */
  offsetForTimestamp(
    timestampMs: number | 'latest',
    upTo: Offset,
  ): Promise<TimestampedOffset | undefined> {
    return this.#reads.offsetForTimestamp(timestampMs, upTo);
  }

  /** The latest timestamp in the log. */
  get latestTimestamp(): number | undefined {
    return this.#health.reading(() => this.#segments.latestTimestamp());
  }

  // ---------------------------------------------------------------------------- truncating the end

  /**
   * Removes everything from `offset` on. If `offset` is within a batch, the whole batch is removed.
   * Returns the new end: where the last batch ends. Offsets above it no longer count as synced.
   */
  truncateTo(offset: Offset): Offset {
    this.#health.assertOnline();
    if (offset >= this.#endOffset) {
      // Also removes an epoch that this replica started as leader without writing a record.
      this.#epochs.truncateTo(this.#endOffset);
      return this.#endOffset;
    }
    if (offset < this.#startOffset) {
      this.truncateFullyAndStartAt(offset);
      return offset;
    }
    const from = this.#endOffset;
    try {
      this.repair.beforeTruncatingTo(offset);
      this.compaction.beforeTruncatingTo(offset);
      const end = this.#segments.endBelow(offset, this.#deps.crc32c);
      // The file that permits synced records to be missing is in the log's directory, so that must
      // exist.
      if (end < this.#recoveryPoint.offset) this.#files.makeNow();
      this.#recoveryPoint.lower(end, this.#syncedSegment.needs);
      this.#syncedSegment.truncatedTo(end);
      this.#cut(end);
    } catch (error) {
      if (error instanceof LogError && error.kind === 'diskFull') throw error;
      throw this.#health.fail('a truncation failed', error);
    }
    this.#deps.logger.info('truncated', { directory: this.directory, from, to: this.#endOffset });
    this.#makeDurableLater();
    return this.#endOffset;
  }

  #cut(offset: Offset): void {
    this.#generation++;
    this.#checkpoints.truncatedTo(offset);
    this.#segments.truncateTo(offset);
    this.#endOffset = offset;
    this.#epochs.truncateTo(offset);
    this.#recent.truncateTo(offset);
    this.#checkpoints.reloadProducers();
    if (!this.#files.isYoung) this.#durability.namesChanged();
  }

  /**
   * Empties the log. It then starts and ends at `offset`. Blocking. `producers`: from `producersBelow` on the leader;
   * ignored if it is damaged.
   */
  truncateFullyAndStartAt(offset: Offset, producers: Uint8Array = NO_BYTES): void {
    this.#health.assertOnline();
    const facts = { directory: this.directory, from: this.#endOffset, to: offset };
    this.#files.makeNow();
    try {
      this.compaction.beforeTruncatingTo(ZERO);
      this.#recoveryPoint.beforeEmptying();
      this.#syncedSegment.truncatedTo(ZERO);
      this.#generation++;
      this.#checkpoints.emptied();
      this.#segments.restartAt(offset);
    } catch (error) {
      if (error instanceof LogError && error.kind === 'diskFull') throw error;
      throw this.#health.fail('could not empty the log', error);
    }
    this.#startOffset = offset;
    this.#endOffset = offset;
    this.#epochs.clear();
    const known = producers.length === 0 ? [] : decodeSnapshot(producers, this.#deps.crc32c);
    if (known !== undefined && known.length > 0) {
      this.#producers.restore(known);
      try {
        this.#checkpoints.writeSnapshot();
      } catch (error) {
        throw this.#health.fail('could not write the producer snapshot', error);
      }
    }
    this.#recent.truncateTo(ZERO);
    this.#deps.logger.info('emptied a log', facts);
    this.#makeDurableLater();
  }

  // -------------------------------------------------------------------------- truncating the start

  /**
   * Records below `offset` are not readable any more. The next `applyRetention` deletes their
   * segments.
   */
  deleteRecordsBefore(offset: Offset): void {
    this.#health.assertOnline();
    const { directory } = this;
    const end = this.#endOffset;
    if (offset > end)
      throw new LogError(
        'outOfRange',
        `${directory} ends at offset ${end}, which is below ${offset}`,
      );
    this.#advanceStart(offset);
  }

  #advanceStart(offset: Offset): void {
    if (offset <= this.#startOffset) return;
    this.#startOffset = offset;
    this.#epochs.advanceStart(offset);
  }

  /**
   * Deletes the oldest segments that exceed the retention time or size or are below the log start,
   * but none that reaches above the high watermark.
   * Returns the number of deleted segments.
   */
  applyRetention(nowMs: number, highWatermark: Offset, hold?: RetentionHold): number {
    this.#health.assertOnline();
    this.#checkpoints.noteHighWatermark(highWatermark);
    this.#producers.sweep();
    const count = this.#health.reading(() => {
      const config = this.#config;
      const { active } = this.#segments;
      const isCommitted = active.sizeBytes > 0 && this.#endOffset <= highWatermark;
      if (isCommitted && isOverAge(active, config, nowMs)) this.#writer.roll();
      const limits = { config, nowMs, highWatermark, logStartOffset: this.#startOffset, hold };
      return segmentsToDrop(this.#segments.all, limits);
    });
    if (count > 0) this.#dropOldest(count);
    return count;
  }

  #dropOldest(count: number): void {
    try {
      // A snapshot must preserve the producer state of the deleted batches.
      const start = defined(this.#segments.all[count], 'a remaining segment').baseOffset;
      if ((this.#snapshots.latest ?? ZERO) < start) this.#checkpoints.writeSnapshot();
      this.#advanceStart(start);
    } catch (error) {
      throw this.#health.fail('could not delete old segments', error);
    }
    this.#oldSegments.removeBelow(this.#startOffset);
  }

  // -------------------------------------------------------------------------- closing and deleting

  /**
   * Syncs everything and closes the files. True if the log was closed cleanly. If that is so for
   * all logs, the next start needs no recovery.
   */
  close(): Promise<boolean> {
    return closeLog(this.#parts, this.#checkpoints);
  }

  /**
   * Deletes the log and all its files. Its directory name is free when this returns or, if its
   * files were just being created, when it resolves. `renamed` is called when the directory is
   * durably renamed for deletion, before the files are deleted.
   */
  delete(renamed: () => Promise<void> = () => Promise.resolve()): Promise<void> {
    this.#health.close();
    this.#files.close();
    const idle = async (): Promise<void> => {
      await this.#commit.idle();
      this.#segments.close();
    };
    return this.#files.remove({ idle, renamed });
  }
}
