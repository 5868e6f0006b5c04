/** The state and the files of an open log, which everything that works on the log shares. */
import { defined } from '@relevo/base/assert';
import type { Offset, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Disk } from '@relevo/base/ports';
import type { LogRewindProgress } from '../files/rewind-file.ts';
import type { CompactionGaps } from '../files/gaps.ts';
import { LogFsyncTracker } from '../segment/durability.ts';
import type { LogFsyncTrackerDeps } from '../segment/durability.ts';
import { LeaderEpochCheckpointFile } from './leader-epoch-checkpoint-file.ts';
import type { Arrivals } from '../segment/arrivals.ts';
import { LogBounds } from './log-bounds.ts';
import { CompactionGapsFile } from '../compaction/gaps-file.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import type { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import type { LogConfig } from '../files/log-config.ts';
import {
  LogError,
  isDiskError,
  diskFullError,
  isSpaceOrDescriptorShortage,
} from '../files/log-error.ts';
import { JournalUsePolicy } from '../journal/journal-choice.ts';
import type { JournalSyncRound } from '../journal/journal-round.ts';
import { LogFileLifecycle } from '../segment/log-file-lifecycle.ts';
import { LogOnlineStateTracker } from '../segment/log-online-state-tracker.ts';
import type { LogReadHost } from '../segment/partition-log-reader.ts';
import type { ScrubbableLog } from '../segment/log-scrub.ts';
import type { PartitionLogDeps, PartitionLogOptions } from '../segment/log-types.ts';
import type { ProducerSnapshots } from '../producers/producer-snapshots.ts';
import type { ProducerState } from '../producers/producer-state.ts';
import {
  PageCacheResidencyTracker,
  WrittenBytesCounter,
} from '../files/page-cache-residency-tracker.ts';
import { RecoveryPoint } from '../recovery/recovery-point.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import { SegmentList } from '../segment/segment-list.ts';
import type { Segment } from '../segment/segment.ts';
import { SyncedSegmentMarkerFile } from '../files/synced-segment-marker-file.ts';
import { replaceFileDurablyBlocking } from '../files/checkpoint-file.ts';
import { EPOCH_FILE, PARTITION_METADATA_FILE } from '../files/file-names.ts';
import {
  encodePartitionMetadataFile,
  readTopicIdOfDirectory,
} from '../files/partition-metadata.ts';
import type { CrashRecoveryStartFiles } from '../files/recovery-start.ts';

/**
 * What the components of a log get of its shared state: they can assign no field. `PartitionLog`
 * alone sets `config` and `syncWatcher`, and `LogBounds` owns the offsets and the generation.
 */
export type LogSharedStateView = Readonly<Omit<LogSharedState, 'bounds'>>;

export class LogSharedState implements LogFsyncTrackerDeps {
  config: LogConfig;
  /** A listener that is called after each successful sync of the log. */
  syncWatcher: { synced(): void } | undefined;
  readonly bounds: LogBounds;
  readonly directory: string;
  readonly gaps: CompactionGaps;
  readonly arrivals: Arrivals;
  /** What `rewind-checkpoint` said when the log was opened. */
  readonly foundRewind: LogRewindProgress;
  readonly deps: PartitionLogDeps;
  readonly health: LogOnlineStateTracker;
  readonly segments: SegmentList;
  readonly epochs: LeaderEpochCache;
  readonly producers: ProducerState;
  readonly snapshots: ProducerSnapshots;
  readonly starts: CrashRecoveryStartFiles;
  readonly recoveryPoint: RecoveryPoint;
  readonly syncedSegment: SyncedSegmentMarkerFile;
  readonly durability: LogFsyncTracker;
  readonly files: LogFileLifecycle;
  readonly topicId: Uuid;
  readonly topic: string | undefined;
  // These fields are created lazily to save memory, because most logs of a large broker are idle.
  #recent: PageCacheResidencyTracker | undefined;
  #journalChoice: JournalUsePolicy | undefined;
  #commit: FsyncGroupCommit | undefined;
  #gapsFile: CompactionGapsFile | undefined;
  #epochFile: LeaderEpochCheckpointFile | undefined;

  constructor(options: PartitionLogOptions, deps: PartitionLogDeps, recovered: RecoveredLog) {
    const { disk } = deps;
    const { directory, config, topic, topicId } = options;
    const { gaps } = recovered;
    this.directory = directory;
    this.gaps = gaps;
    this.arrivals = recovered.arrivals;
    this.foundRewind = recovered.rewind;
    this.topicId = topicId;
    this.topic = topic;
    this.config = config;
    this.deps = deps;
    this.health = new LogOnlineStateTracker(directory, deps.logger, deps);
    this.epochs = recovered.epochs;
    this.producers = recovered.producers;
    this.snapshots = recovered.snapshots;
    this.starts = recovered.starts;
    this.recoveryPoint = new RecoveryPoint(disk, directory, recovered);
    this.syncedSegment = new SyncedSegmentMarkerFile(disk, directory, recovered.syncedSegment);
    const endOffset = defined(recovered.segments.at(-1), 'the last segment').nextOffset;
    this.bounds = new LogBounds(Math.min(recovered.startOffset, endOffset) as Offset, endOffset);
    this.epochs.advanceStart(this.startOffset);
    this.durability = new LogFsyncTracker(disk, directory, this.endOffset, this);
    this.segments = new SegmentList(recovered.segments, this);
    if (!recovered.hasNoFiles && !recovered.isDurable) this.durability.created();
    this.files = new LogFileLifecycle(this, !recovered.hasNoFiles, options.journalBacked);
  }

  get startOffset(): Offset {
    return this.bounds.startOffset;
  }
  get endOffset(): Offset {
    return this.bounds.endOffset;
  }
  /** Counts truncations and compactions, so that running reads notice them. */
  get generation(): number {
    return this.bounds.generation;
  }
  get disk(): Disk {
    return this.deps.disk;
  }
  get journal(): LogFsyncTrackerDeps['journal'] {
    return this.deps.journal?.account;
  }
  get newLogSlots(): LogFsyncTrackerDeps['newLogSlots'] {
    return this.deps.newLogSlots;
  }
  get syncParent(): LogFsyncTrackerDeps['syncParent'] {
    return this.deps.syncParent;
  }

  beforeFirst(): Promise<void> {
    return this.deps.holdsRecords?.() ?? Promise.resolve();
  }

  named(): void {
    this.files.named();
  }

  /** Frees the memory that is only needed for appends. Call it when the log becomes idle. */
  quiesce(): void {
    this.#recent = this.#journalChoice = undefined;
    if (this.#commit?.isIdle === true) this.#commit = undefined;
    this.producers.quiesce();
  }

  get recent(): PageCacheResidencyTracker {
    return (this.#recent ??= new PageCacheResidencyTracker(
      this.deps.writes ?? new WrittenBytesCounter(),
    ));
  }

  get journalChoice(): JournalUsePolicy {
    return (this.#journalChoice ??= new JournalUsePolicy(
      this.deps.writes ?? new WrittenBytesCounter(),
    ));
  }

  get commit(): FsyncGroupCommit {
    return (this.#commit ??= new FsyncGroupCommit(this.#sync.bind(this)));
  }

  get gapsFile(): CompactionGapsFile {
    const { deps, directory, gaps, files, health } = this;
    return (this.#gapsFile ??= new CompactionGapsFile({
      disk: deps.disk,
      directory,
      gaps,
      files,
      health,
    }));
  }

  get epochFile(): LeaderEpochCheckpointFile {
    const { deps, directory, epochs, health } = this;
    return (this.#epochFile ??= new LeaderEpochCheckpointFile(
      deps.disk,
      directory,
      epochs,
      health,
    ));
  }

  /**
   * Whether the last appends are still buffered in memory, and not in the active segment's file;
   * see `WriteBufferedFile`.
   */
  get hasBufferedAppends(): boolean {
    return this.segments.all.at(-1)?.bufferedFile?.hasBufferedAppends === true;
  }

  /**
   * Writes the appends that are buffered in memory to the active segment's file. Throws a LogError
   * if that fails. On a full disk the appends stay buffered; any other failure takes the log
   * offline.
   */
  writeBuffered(): void {
    this.health.assertWritable();
    try {
      this.segments.active.bufferedFile?.writeBuffered();
    } catch (error) {
      if (!isDiskError(error, 'FULL')) throw this.health.fail('a write failed', error);
      this.deps.space?.reportNoSpace(0);
      throw diskFullError(`the latest records of ${this.directory}`, error);
    }
  }

  /**
   * Writes the buffered appends like `writeBuffered`, but throws no LogError. On a full disk they stay
   * buffered; any other failure takes the log offline.
   */
  tryWriteBuffered(): void {
    try {
      this.writeBuffered();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
    }
  }

  /** Makes the journaled records durable in the log's own files; see `PartitionLog.flush`. */
  async flush(): Promise<void> {
    if (this.health.state !== 'online') return;
    try {
      if (this.files.isJournalBacked) await this.files.create();
      this.durability.flushJournaled();
      if (this.health.state === 'online' && this.durability.needsFileSync)
        await this.commit.request();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
    }
  }

  get mayJoinRound(): boolean {
    // A running sync of the log's own files may cover earlier appends that the journal lacks.
    const isSyncing = this.#commit?.isIdle === false;
    if (isSyncing || !this.arrivals.isSaved) return false;
    return this.health.state === 'online' && this.durability.needsOnlyJournal;
  }

  joinRound(round: JournalSyncRound): boolean {
    if (!this.mayJoinRound) return false;
    const { active, first } = this.segments;
    // The active segment's name is durable by now, but a sync that overlapped a compaction has not
    // recorded that on disk.
    if (active !== first) this.syncedSegment.markSynced(active.baseOffset);
    this.journalChoice.roundEnds();
    this.durability.join(round, this.endOffset);
    return true;
  }

  async #sync(): Promise<void> {
    if (!this.arrivals.isSaved) await this.#saveArrivals();
    if (this.health.state === 'offline') throw this.health.offlineError;
    const { active, first } = this.segments;
    const generation = this.generation;
    this.journalChoice.roundEnds();
    try {
      await this.durability.run(this.endOffset);
    } catch (error) {
      if (isSpaceOrDescriptorShortage(error)) throw error;
      throw this.health.fail('a sync failed', error, 'sync');
    }
    // Record on disk that the active segment exists. Otherwise, if its file were lost, recovery
    // could mistake the remaining segments for the whole log.
    if (active !== first && generation === this.generation) {
      this.syncedSegment.markSynced(active.baseOffset);
    }
    this.syncWatcher?.synced();
  }

  async #saveArrivals(): Promise<void> {
    const { arrivals, files, health } = this;
    const isDue = (): boolean => !arrivals.isSaved && health.state === 'online';
    try {
      // A truncation can cancel the creation of the files, and an append can add an entry.
      while (isDue()) await (files.isCreated ? arrivals.save(this) : files.create('urgent'));
    } catch (error) {
      // Retention needs a sync to free space, so a full disk must not fail it. The next one tries again.
      if (isDiskError(error, 'FULL') || isSpaceOrDescriptorShortage(error)) return;
      throw error instanceof LogError ? error : health.fail('could not save arrival times', error);
    }
  }

  /** Syncs in the background. If that fails, the log goes offline and reports it. */
  syncLater(): void {
    this.commit.request().catch(() => undefined);
  }

  /**
   * Returns the view of this log that reads and scrubs (background checks for damage) use. When
   * they find damage, `onDamage` is called before the log's health state changes.
   */
  readHost(onDamage: (segment: Segment) => void): LogReadHost & ScrubbableLog {
    const { directory, segments, recent, deps, health } = this;
    return {
      directory,
      segments,
      recent,
      deps,
      range: () => {
        health.assertOnline();
        return { start: this.startOffset, end: this.endOffset };
      },
      syncedEnd: () => this.durability.end,
      hasFiles: () => this.files.isCreated,
      writeBuffered: () => this.writeBuffered(),
      generation: () => this.generation,
      epochAt: (offset) => this.epochs.epochAt(offset),
      damaged: (what, cause, segment) => {
        onDamage(segment);
        return health.damaged(what, cause);
      },
      repairFiles: () => this.#repairSmallFiles(),
    };
  }

  /** Rewrites `partition.metadata` from memory if it is damaged or missing. */
  repairMetadata(): void {
    const { disk, logger } = this.deps;
    const path = `${this.directory}/${PARTITION_METADATA_FILE}`;
    try {
      if (readTopicIdOfDirectory(disk, this.directory) === this.topicId) return;
      replaceFileDurablyBlocking(disk, path, encodePartitionMetadataFile(this.topicId, this.topic));
      logger.warn('repaired a damaged file', { path });
    } catch (error) {
      this.#logRepairFailure(error);
    }
  }

  /** Rewrites `partition.metadata` and `leader-epoch-checkpoint` from memory if they are damaged. */
  async #repairSmallFiles(): Promise<void> {
    this.repairMetadata();
    const path = `${this.directory}/${EPOCH_FILE}`;
    try {
      if (await this.epochFile.repair()) this.deps.logger.warn('repaired a damaged file', { path });
    } catch (error) {
      this.#logRepairFailure(error);
    }
  }

  #logRepairFailure(error: unknown): void {
    if (!(error instanceof DiskError)) throw error;
    const facts = { directory: this.directory, why: error.message };
    this.deps.logger.warn('could not scrub the small files of a log', facts);
  }
}
