/** The state and the files of an open log, which everything that works on the log shares. */
import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import { Durability } from '../segment/durability.ts';
import { EpochFile } from './epoch-file.ts';
import { GapsFile } from '../compaction/gaps-file.ts';
import { GroupCommit } from '../files/group-commit.ts';
import type { LeaderEpochCache } from '../files/leader-epoch-cache.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError, isDiskError, noRoomFor } from '../files/log-error.ts';
import { JournalChoice } from '../journal/journal-choice.ts';
import { LogFiles } from '../segment/log-files.ts';
import { LogHealth } from '../segment/log-health.ts';
import type { ReadHost } from '../segment/log-reads.ts';
import type { ScrubHost } from '../segment/log-scrub.ts';
import type { PartitionLogDeps, PartitionLogOptions } from '../segment/log-types.ts';
import type { ProducerSnapshots } from '../producers/producer-snapshots.ts';
import type { ProducerState } from '../producers/producer-state.ts';
import { RecentWrites, WriteCount } from '../files/recent-writes.ts';
import { RecoveryPoint } from '../recovery/recovery-point.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import type { SegmentCache } from '../segment/segment-cache.ts';
import { SegmentList } from '../segment/segment-list.ts';
import { Segment } from '../segment/segment.ts';
import { SyncedSegment } from '../files/synced-segment.ts';
import { replaceFileNow } from '../files/checkpoint-file.ts';
import { EPOCH_FILE, METADATA_FILE } from '../files/file-names.ts';
import { encodeMetadata, readTopicId } from '../files/partition-metadata.ts';
import type { RecoveryStarts } from '../files/recovery-start.ts';

export class LogParts {
  config: LogConfig;
  startOffset: Offset;
  endOffset: Offset;
  /** Counts truncations and compactions, so that running reads notice them. */
  generation = 0;
  readonly directory: string;
  readonly deps: PartitionLogDeps;
  readonly health: LogHealth;
  readonly segments: SegmentList;
  readonly epochs: LeaderEpochCache;
  readonly producers: ProducerState;
  readonly snapshots: ProducerSnapshots;
  readonly starts: RecoveryStarts;
  readonly recoveryPoint: RecoveryPoint;
  readonly syncedSegment: SyncedSegment;
  readonly durability: Durability;
  readonly files: LogFiles;
  readonly gapsFile: GapsFile;
  readonly epochFile: EpochFile;
  readonly recent: RecentWrites;
  readonly journalChoice: JournalChoice;
  readonly commit: GroupCommit = new GroupCommit(() => this.#sync());

  constructor(
    options: PartitionLogOptions,
    deps: PartitionLogDeps,
    cache: SegmentCache,
    recovered: RecoveredLog,
  ) {
    const { disk } = deps;
    const { directory, config, topic, topicId } = options;
    const { indexIntervalBytes } = config;
    const { gaps } = recovered;
    this.directory = directory;
    this.config = config;
    this.deps = deps;
    this.health = new LogHealth(directory, deps.logger, deps);
    this.epochs = recovered.epochs;
    this.producers = recovered.producers;
    this.snapshots = recovered.snapshots;
    this.starts = recovered.starts;
    this.recoveryPoint = new RecoveryPoint(disk, directory, recovered);
    this.syncedSegment = new SyncedSegment(disk, directory, recovered.syncedSegment);
    this.endOffset = defined(recovered.segments.at(-1), 'the last segment').nextOffset;
    this.startOffset = Math.min(recovered.startOffset, this.endOffset) as Offset;
    this.epochs.advanceStart(this.startOffset);
    this.durability = new Durability(disk, directory, this.endOffset, {
      beforeFirst: deps.holdsRecords,
      syncParent: deps.syncParent,
      named: () => this.files.named(),
      newLogSlots: deps.newLogSlots,
      journal: deps.journal?.account,
      writeTail: () => this.writeTail(),
    });
    const { health, durability } = this;
    this.segments = new SegmentList(recovered.segments, {
      disk,
      directory,
      durability,
      newSegment: (baseOffset) =>
        new Segment({ disk, directory, baseOffset, indexIntervalBytes, cache, gaps }),
    });
    if (!recovered.hasNoFiles && !recovered.isDurable) durability.created();
    this.files = new LogFiles({
      directory,
      topicId,
      topic,
      deps,
      health,
      durability,
      segments: this.segments,
      isMade: !recovered.hasNoFiles,
    });
    this.gapsFile = new GapsFile({ disk, directory, gaps, files: this.files, health });
    this.epochFile = new EpochFile(disk, directory, this.epochs, health);
    const writes = deps.writes ?? new WriteCount();
    this.recent = new RecentWrites(writes);
    this.journalChoice = new JournalChoice(writes);
  }

  /**
   * Whether the last appends are still buffered in memory, and not in the active segment's file;
   * see `TailedFile`.
   */
  get hasTail(): boolean {
    return this.segments.all.at(-1)?.tailed?.hasTail === true;
  }

  /**
   * Writes the appends that are buffered in memory to the active segment's file. Throws a LogError:
   * `diskFull`, and they stay buffered for later, or `offline`.
   */
  writeTail(): void {
    this.health.assertWritable();
    try {
      this.segments.active.tailed?.writeTail();
    } catch (error) {
      if (!isDiskError(error, 'FULL')) throw this.health.fail('a write failed', error);
      this.deps.space?.exhausted(0);
      throw noRoomFor(`the latest records of ${this.directory}`, error);
    }
  }

  /**
   * Writes the buffered appends like `writeTail`, but throws no LogError. On a full disk they stay
   * buffered; any other failure takes the log offline.
   */
  tryWriteTail(): void {
    try {
      this.writeTail();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
    }
  }

  /** Makes the journaled records durable in the log's own files; see `PartitionLog.flush`. */
  async flush(): Promise<void> {
    if (this.health.state !== 'online') return;
    try {
      if (this.files.isJournalBacked) await this.files.make();
      this.durability.flushJournaled();
      if (this.health.state === 'online' && this.durability.hasWork) await this.commit.request();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
    }
  }

  async #sync(): Promise<void> {
    if (this.health.state === 'offline') throw this.health.refusal;
    const { active, first } = this.segments;
    const generation = this.generation;
    this.journalChoice.roundEnds();
    try {
      await this.durability.run(this.endOffset);
    } catch (error) {
      if (error instanceof LogError && error.kind === 'diskFull') throw error;
      throw this.health.fail('a sync failed', error, 'sync');
    }
    // Record in an `N.synced` file that the active segment exists, so that its loss would be
    // noticed. The first segment needs none: its loss only matters if records are missing too.
    if (active !== first && generation === this.generation) {
      this.syncedSegment.reached(active.baseOffset);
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
  readHost(
    options: PartitionLogOptions,
    onDamage: (segment: Segment) => void,
  ): ReadHost & ScrubHost {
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
      hasFiles: () => this.files.isMade,
      writeTail: () => this.writeTail(),
      generation: () => this.generation,
      epochAt: (offset) => this.epochs.epochAt(offset),
      damaged: (what, cause, segment) => {
        onDamage(segment);
        return health.damaged(what, cause);
      },
      repairFiles: () => this.#repairSmallFiles(options),
    };
  }

  /**
   * Rewrites `partition.metadata` and the epoch file from memory if they are damaged. Rejects like
   * `EpochFile.write`.
   */
  async #repairSmallFiles({ directory, topicId, topic }: PartitionLogOptions): Promise<void> {
    const { disk, logger } = this.deps;
    const repaired = (name: string): void =>
      logger.warn('repaired a damaged file', { path: `${directory}/${name}` });
    try {
      if (readTopicId(disk, directory) !== topicId) {
        replaceFileNow(disk, `${directory}/${METADATA_FILE}`, encodeMetadata(topicId, topic));
        repaired(METADATA_FILE);
      }
      if (await this.epochFile.repair()) repaired(EPOCH_FILE);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn('could not scrub the small files of a log', { directory, why: error.message });
    }
  }
}
