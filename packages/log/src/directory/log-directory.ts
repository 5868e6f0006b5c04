/**
 * A broker's data directory: one directory per partition replica, and files for all of them.
 *
 *     .lock                             only one process may use the directory
 *     meta.properties                   which cluster and broker it belongs to
 *     incarnations                      its latest starts; identifies old copies of the directory
 *     .kafka_cleanshutdown              all logs were closed properly; deleted before any is opened
 *     recovery-point-offset-checkpoint  what needs no check after a crash
 *     replication-offset-checkpoint     high watermarks
 *     log-start-offset-checkpoint       log start offsets
 *     durable-logs                      logs that have records: if one is missing, it was lost
 *     failed-logs                       logs with a failed write: they are not trusted
 *     producer-ages                     how long the producers of each log have been idle
 *     journal.N                         synced records that the logs' own files may lack
 *     quorum                            the controller's files; not used here
 *
 * The owner calls `checkpoint` regularly. The more often, the less must be read after a crash, and
 * the better damage can be told from a torn tail.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Offset, Uuid } from '@relevo/base/ids';
import type { Incarnation } from '@relevo/base/incarnation';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Crc32c, Disk, Logger } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import { takeCleanShutdownFile, writeCleanShutdownFile } from './clean-shutdown.ts';
import type { MatchesCleanShutdownEndOffset, PartitionLogEndOffset } from './clean-shutdown.ts';
import { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import { DataDirectoryOffsetCheckpoints } from './data-directory-offset-checkpoints.ts';
import {
  createDirectoryDurably,
  removeInterruptedLeftovers,
  claimDataDirectory,
  findPartitionLogsOnDisk,
} from './directory-start.ts';
import type { DirectoryOwner } from './directory-start.ts';
import { DurableLogRegistry, lostLogsExceptFound } from './durable-log-registry.ts';
import type { LostLog } from './durable-log-registry.ts';
import { LOG_SUFFIX, offsetFileName, parsePartitionName } from '../files/file-names.ts';
import { FailedLogs, untrustedLogError } from './failed-logs.ts';
import { DiskSpaceReserveGuard } from '../files/disk-space-reserve-guard.ts';
import { FsyncGroupCommit } from '../files/group-commit.ts';
import { LogDeps } from './log-deps.ts';
import type { LogFaultListener, SharedLogDeps } from './log-deps.ts';
import { LogRemoval } from './log-removal.ts';
import type { LogConfig } from '../files/log-config.ts';
import { LogError, logOpenErrorKindOf } from '../files/log-error.ts';
import { SharedWriteAheadJournal } from '../journal/shared-write-ahead-journal.ts';
import { journaledLogEndOffset, readJournal } from '../journal/journal-reader.ts';
import type { FilesSavedOnLogClose } from '../segment/log-types.ts';
import {
  JOURNAL_LAYOUT_VERSION,
  writeMetaProperties,
  NEW_DATA_DIRECTORY_LAYOUT_VERSION,
} from './meta-properties.ts';
import type { StoredMetaProperties } from './meta-properties.ts';
import { recordBrokerIncarnation } from './incarnations.ts';
import type { PartitionOffsets } from './offset-checkpoint.ts';
import {
  readPartitionMetadataOrMissing,
  topicNameIfDirectoryIsHashed,
} from '../files/partition-directory.ts';
import type { LeftoverDirectory, PartitionDirectory } from '../files/partition-directory.ts';
import { PartitionLog } from '../partition/partition-log.ts';
import { ProducerIdleTimesFile } from './producer-idle-times-file.ts';
import type { ProducerStateMemoryBudget } from '../producers/producer-budget.ts';
import { WrittenBytesCounter } from '../files/page-cache-residency-tracker.ts';
import { OpenSegmentFileCache } from '../segment/open-segment-file-cache.ts';
import { JournalCheckpoints } from './journal-checkpoints.ts';
import { runStepsInTimeSlices, runStepsBlocking } from '../files/steps.ts';
import type { YieldPolicy, DiskIoSteps } from '../files/steps.ts';
import type { Decompressor } from '../segment/time-lookup.ts';
import { DirectoryCheckpoints, runWithLimitedConcurrency } from './directory-checkpoints.ts';
import type { LogDirectorySharedState } from './directory-parts.ts';
import { assertSpareDescriptors } from '../files/descriptor-reserve.ts';
import { allowFailedLogReopening } from './doubtful-failures.ts';

/**
 * How many new logs may be created, or synced for the first time, concurrently. The limit keeps I/O
 * threads free for other work, above all for the Raft metadata log.
 */
const NEW_LOGS_AT_A_TIME = 6;

/**
 * A broker with more logs than this treats them more sparingly. It closes each further log's files
 * right after loading it, and it limits the time spent writing indexes at shutdown.
 */
const FEW_LOGS = 256;
/** How long a broker with many logs may spend writing indexes at shutdown. Missing ones are rebuilt later. */
const CLOSING_FILES_MS = 10_000;

const FIRST_SEGMENT = offsetFileName(0, LOG_SUFFIX);
const ZERO = 0 as Offset;

export interface LogDirectoryOptions extends DirectoryOwner {
  /** Disk space to keep free. Default: 64 MiB. */
  readonly reserveBytes?: number;
  /** How many old segments of all logs are kept open. Default: 256. */
  readonly openSegmentsMax?: number;
  /**
   * The limit for the total size of new logs that exist only in the shared journal, without files
   * of their own; see `SharedWriteAheadJournal`. Default: 32 MiB.
   */
  readonly journalBackedBytesMax?: number | undefined;
}

export interface LogDirectoryDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codecs?: Decompressor;
}

export interface OpenLogOptions {
  readonly topic: string;
  readonly partition: number;
  readonly topicId: Uuid;
  readonly config: LogConfig;
  readonly nowMs: number;
  readonly owner?: LogFaultListener;
}

export class LogDirectory {
  readonly root: string;
  readonly clusterId: string;
  readonly directoryId: Uuid;
  /**
   * The most recent broker starts on this data directory, oldest first, including the current
   * start.
   */
  readonly incarnations: readonly Incarnation[];
  /** The last shutdown was clean: logs are opened without recovery. */
  readonly wasCleanShutdown: boolean;
  /** Tells whether a log has the same end offset that was recorded at the last clean shutdown. */
  readonly hasCleanEnd: MatchesCleanShutdownEndOffset;
  /**
   * The partitions found at start-up, opened or not. Most topic ids come from `durable-logs`, and
   * are compared with the log's files when it is opened.
   */
  readonly partitions: readonly PartitionDirectory[];
  /** Logs that had records but no directory at start-up; see `openLog`. */
  readonly lost: readonly LostLog[];
  /** Tracks the free space on the disk. The owner must call its `check` regularly. */
  readonly space: DiskSpaceReserveGuard;
  readonly names: PartitionDirectoryNamer;
  readonly #deps: LogDirectoryDeps;
  readonly #durableLogs: DurableLogRegistry;
  readonly #failedLogs: FailedLogs;
  readonly #lock: { release(): void };
  readonly #logDeps: SharedLogDeps;
  readonly #journal: SharedWriteAheadJournal;
  readonly #journalCheckpoints: JournalCheckpoints;
  readonly #removal: LogRemoval;
  readonly #checkpoints: DirectoryCheckpoints;
  readonly #namesSync: FsyncGroupCommit;
  readonly #logs: Map<string, PartitionLog> = new Map();
  readonly #offsets: DataDirectoryOffsetCheckpoints;
  readonly #opening: Map<string, Promise<PartitionLog>> = new Map();
  readonly #found: Map<string, PartitionDirectory>;
  #properties: StoredMetaProperties;
  #closing = false;
  readonly #unclean: Set<string> = new Set();
  /** The logs that only the cluster metadata list as failed, since the time of an earlier release. */
  readonly #doubtful: Set<string> = new Set();

  /**
   * Throws a LogError: `locked`, `foreign` if the directory belongs to another cluster or broker,
   * `offline` if the disk fails.
   */
  static open(options: LogDirectoryOptions, deps: LogDirectoryDeps): LogDirectory {
    let lock: { release(): void } | undefined;
    try {
      createDirectoryDurably(options.root, deps.disk);
      lock = deps.disk.lock(options.root);
      return new LogDirectory(options, deps, lock);
    } catch (error) {
      lock?.release();
      if (!(error instanceof DiskError)) throw error;
      const kind = error.code === 'LOCKED' ? 'locked' : 'offline';
      const message = `cannot use the data directory ${options.root}: ${error.message}`;
      throw new LogError(kind, message, { cause: error });
    }
  }

  private constructor(
    options: LogDirectoryOptions,
    deps: LogDirectoryDeps,
    lock: { release(): void },
  ) {
    const { root } = options;
    const { disk } = deps;
    this.root = root;
    this.#deps = deps;
    this.#lock = lock;
    this.#namesSync = new FsyncGroupCommit(() => disk.syncDirectory(root));
    this.#properties = claimDataDirectory(options, disk, deps.logger);
    this.clusterId = this.#properties.clusterId;
    this.directoryId = this.#properties.directoryId;
    this.incarnations = recordBrokerIncarnation(disk, root, options.newDirectoryId());
    const mark = takeCleanShutdownFile(root, disk);
    this.wasCleanShutdown = mark !== undefined;
    this.hasCleanEnd = mark ?? (() => false);
    const listing = removeInterruptedLeftovers(root, disk, deps.logger);
    this.names = new PartitionDirectoryNamer(disk, root, listing);
    const journalDeps = { ...deps, root, names: this.names };
    const stored = readJournal(root, journalDeps, listing);
    this.#journal = new SharedWriteAheadJournal(stored, journalDeps, options.journalBackedBytesMax);
    this.space = new DiskSpaceReserveGuard(
      disk,
      root,
      options.reserveBytes,
      deps.logger,
      this.#journal.writeBuffers,
    );
    if (this.#properties.layout === JOURNAL_LAYOUT_VERSION) this.#journal.files.allowAppends();
    const durableLogs = (this.#durableLogs = new DurableLogRegistry(disk, root));
    const { recoveryPoints } = (this.#offsets = new DataDirectoryOffsetCheckpoints(
      disk,
      root,
      deps.logger,
    ));
    const summary = { disk, root, listing, names: this.names, durableLogs, recoveryPoints };
    this.partitions = findPartitionLogsOnDisk(summary, stored);
    this.#found = new Map(this.partitions.map((each) => [each.name, each]));
    this.#failedLogs = new FailedLogs(disk, root, deps.logger, this.partitions);
    for (const { name, topic, partition, topicId } of this.partitions) {
      if (topicId === undefined) continue;
      if (this.#failedLogs.isLossAccepted(name, topicId)) stored.acceptLoss(name);
      else if (stored.mayLack({ name, topic, partition, topicId }))
        this.#failedLogs.add(name, topicId, 'cut');
    }
    if (this.hasDoubtfulFailures) this.#trustAllAgain();
    this.lost = lostLogsExceptFound(summary, (name, topicId) => {
      const foundId = this.#found.get(name)?.topicId;
      return foundId !== undefined && foundId === (topicId ?? foundId);
    });
    // Keep the checkpointed offsets of lost logs too: an operator may restore them.
    const lost = new Set(this.lost.map(({ name }) => name));
    this.#offsets.keepOnly((name) => this.#found.has(name) || lost.has(name));
    this.#rewriteJournalBacked();
    const parts: LogDirectorySharedState = {
      root,
      disk,
      names: this.names,
      logs: this.#logs,
      opening: this.#opening,
      journal: this.#journal,
      durableLogs: this.#durableLogs,
      failedLogs: this.#failedLogs,
      offsets: this.#offsets,
      unclean: this.#unclean,
      pathOf: (name) => this.pathOf(name),
    };
    this.#journalCheckpoints = new JournalCheckpoints(parts);
    this.#removal = new LogRemoval(parts, this.#journalCheckpoints);
    this.#checkpoints = new DirectoryCheckpoints(parts);
    this.#logDeps = {
      codecs: undefined,
      ...deps,
      parts,
      cache: new OpenSegmentFileCache(options.openSegmentsMax),
      writes: new WrittenBytesCounter(),
      space: this.space,
      newLogSlots: new Semaphore(NEW_LOGS_AT_A_TIME),
      syncParent: () => this.#namesSync.request(),
      onJournalBacked: (name) => this.#journalCheckpoints.journalBackedLogBegan(name),
    };
  }

  /** Keeps the producer state of all logs within a budget. Call it before any log is opened. */
  limitProducers(budget: ProducerStateMemoryBudget): void {
    this.#logDeps.producerAges = new ProducerIdleTimesFile(this.root, budget, this.#deps);
  }

  /** Whether this is the first start after a release that took failed opens for failed writes. */
  get hasDoubtfulFailures(): boolean {
    return this.#properties.hasDoubtfulFailures;
  }

  #trustAllAgain(): void {
    for (const { name, topicId } of this.partitions) {
      if (topicId !== undefined && this.#failedLogs.has(name, topicId))
        runStepsBlocking(this.#trustAgain(name));
    }
    try {
      this.#failedLogs.writeNow();
      writeMetaProperties(
        this.#deps.disk,
        this.root,
        this.#properties,
        Math.max(this.#properties.layout, NEW_DATA_DIRECTORY_LAYOUT_VERSION),
      );
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#deps.logger.warn('could not update meta.properties; the next start tries again', {
        why: error.message,
      });
    }
  }

  #trustAgain(name: string): DiskIoSteps<void> {
    return allowFailedLogReopening(
      { ...this.#deps, failedLogs: this.#failedLogs },
      name,
      this.pathOf(name),
    );
  }

  #rewriteJournalBacked(): void {
    if (this.space.isLow || this.#journal.found.size === 0) return;
    try {
      // First save which logs may have lost records. The evidence is the half-written entries in
      // the old journal files. The rewrite below drops those entries, so a later start could not
      // tell.
      this.#failedLogs.writeNow();
      this.#journal.rewriteJournalBacked();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#deps.logger.warn(
        'could not keep the new logs in the journal; each gets its own files',
        { why: error.message },
      );
    }
  }

  /**
   * Opens the log of a partition, or creates it; see `PartitionLog.open` for errors. If a log with
   * this topic id had records and its directory is missing or empty, it is not created again: this
   * throws `corrupt` until the directory is restored or `forget` is called.
   */
  openLog(options: OpenLogOptions): PartitionLog {
    const name = this.#nameOf(options);
    try {
      return runStepsBlocking(this.#openSteps(name, options));
    } catch (error) {
      throw openError(name, error);
    }
  }

  /**
   * Like `openLog`, but does not block the event loop: reads and syncs are asynchronous, and `pace`
   * decides about pauses. If the data directory is closed meanwhile, it rejects with a LogError,
   * `closed`.
   */
  async openLogInSlices(options: OpenLogOptions, pace: YieldPolicy): Promise<PartitionLog> {
    const name = this.#nameOf(options);
    const yieldIfDue = (): Promise<void> | undefined => {
      if (this.#closing) throw new LogError('closed', `${this.root} is closed`);
      return pace.yieldIfDue();
    };
    const opening = runStepsInTimeSlices(this.#openSteps(name, options), { yieldIfDue });
    this.#opening.set(name, opening);
    try {
      return await opening;
    } catch (error) {
      throw openError(name, error);
    } finally {
      this.#opening.delete(name);
    }
  }

  #nameOf({ topic, partition }: OpenLogOptions): string {
    const name = partitionName(topic, partition);
    const isOpen = this.#logs.has(name) || this.#opening.has(name);
    if (isOpen) throw new RangeError(`the log of ${name} is open already`);
    return name;
  }

  /** The partition as found at start-up, if it was there and was not deleted since. */
  foundAtStartup(name: string): PartitionDirectory | undefined {
    return this.#found.get(name);
  }

  /** If the log found under this name at start-up belongs to a topic other than `topicId`, returns its topic id. */
  conflictingTopicId(name: string, topicId: Uuid): Uuid | undefined {
    if ((this.#found.get(name)?.topicId ?? topicId) === topicId) return undefined;
    // The topic id found at start-up may be outdated, because it may come from the broker's list of
    // logs (`durable-logs`). Confirm the mismatch with the id that is stored in the log itself.
    const storedId =
      this.#journal.journalBackedId(name) ??
      readPartitionMetadataOrMissing(this.#deps.disk, this.pathOf(name)).topicId;
    return storedId === topicId ? undefined : storedId;
  }

  /**
   * Guesses, without reading any file, whether a log was being written to just before the broker
   * crashed. The guess only affects the order in which logs are opened.
   */
  wasBeingWritten(name: string): boolean {
    if (this.wasCleanShutdown || !this.#found.has(name)) return false;
    const recoveryPoint = this.#offsets.recoveryPoints.get(name);
    const journaled = this.#journal.found.get(name);
    if (journaled?.isJournalBacked === true)
      return journaledLogEndOffset(journaled) > (recoveryPoint ?? 0);
    return journaled !== undefined || recoveryPoint === undefined;
  }

  *#openSteps(name: string, options: OpenLogOptions): DiskIoSteps<PartitionLog> {
    const { topic, partition, topicId, config, nowMs } = options;
    if (parsePartitionName(name) === undefined) {
      const message = `"${topic}" is not a valid topic name, so it cannot have a log in ${this.root}`;
      throw new LogError('foreign', message);
    }
    assertSpareDescriptors(this.#deps.disk);
    const directoryName = this.names.claim({ topic, partition });
    const directory = `${this.root}/${directoryName}`;
    if (this.#doubtful.has(name)) yield* this.#trustAgain(name);
    this.#doubtful.delete(name);
    const heldRecords = this.#durableLogs.has(name, topicId);
    const isTrusted = !this.#failedLogs.has(name, topicId);
    const isJournalBacked = this.#journal.journalBackedId(name) === topicId;
    const acceptsLoss = this.#failedLogs.isLossAccepted(name, topicId);
    const isThere =
      this.#journal.journalBackedId(name) !== undefined || this.#deps.disk.exists(directory);
    if (!isTrusted && isThere) throw untrustedLogError(this.root, name);
    if (!heldRecords && !isThere) {
      this.#offsets.forget(name);
      this.#failedLogs.removeLater(name);
    }
    this.#unclean.add(name);
    const account = this.#journal.accountOf({ name, topic, partition, topicId });
    const journalBacked = acceptsLoss
      ? undefined
      : this.#journal.rewrittenFile(account, `${directory}/${FIRST_SEGMENT}`);
    if (journalBacked === undefined) yield* this.#journalCheckpoints.replay(name);
    const steps = PartitionLog.openSteps(
      {
        topicId,
        config,
        nowMs,
        journalBacked,
        directory,
        topic: topicNameIfDirectoryIsHashed(directoryName, topic),
        makeLater: true,
        // A new log that exists only in the shared journal has no index files, so it needs recovery
        // even after a clean shutdown.
        cleanShutdown: this.wasCleanShutdown && !isJournalBacked && !acceptsLoss,
        acceptsLoss,
        heldRecords,
        recoveryPoint: this.#offsets.recoveryPoints.get(name),
        highWatermark: this.#offsets.highWatermarks.durableOffset(name),
        localLogStartOffset: this.#offsets.logStarts.get(name),
        startProof: this.#offsets.logStarts.durableOffset(name),
      },
      new LogDeps(this.#logDeps, account, options.owner),
    );
    let log: PartitionLog;
    try {
      log = yield* steps;
    } catch (error) {
      journalBacked?.close();
      throw error;
    }
    if (journalBacked !== undefined) {
      this.#journal.opened(name);
      this.#journalCheckpoints.journalBackedLogBegan(name);
    }
    this.#unclean.delete(name);
    this.#logs.set(name, log);
    if (this.#logs.size > FEW_LOGS) log.releaseFiles();
    if (log.logEndOffset > log.localLogStartOffset) {
      // The file `durable-logs` must list every log that has records, but older versions did not
      // write it. So add this log now. If that fails, the next append tries again.
      this.#durableLogs.add(name, topicId).catch((error: unknown) => {
        const facts = { log: name, why: errorMessageOf(error) };
        this.#deps.logger.warn(
          'could not add a log to the file durable-logs; the next append retries',
          facts,
        );
      });
    }
    return log;
  }

  /**
   * Forgets that a closed log has existed. If its directory is missing, `openLog` then creates an
   * empty log instead of reporting a loss. Use it only if the log is unneeded or can be copied from
   * another replica. Takes effect immediately; durable when this resolves.
   */
  forget(name: string): Promise<void> {
    return this.#removal.forget(name);
  }

  /** The directory of a partition. It need not exist. */
  pathOf(name: string): string {
    const parsed = parsePartitionName(name);
    if (parsed === undefined) throw new RangeError(`"${name}" is not a partition name`);
    return `${this.root}/${this.names.of(parsed)}`;
  }

  /** Records in the file `failed-logs` that the replica is offline, so that this is known after a restart. */
  noteOffline(name: string, topicId: Uuid): void {
    this.#failedLogs.add(name, topicId, 'other');
  }

  /** Resolves when all changes so far to the file `failed-logs` are durable. Rejects with a DiskError. */
  writeFailedLogs(): Promise<void> {
    return this.#failedLogs.write();
  }

  /**
   * Whether the file `failed-logs` lists this log, because it went offline (now or earlier) or
   * because an operator has accepted that it loses records.
   */
  isListedAsFailed(name: string, topicId: Uuid): boolean {
    return this.#failedLogs.isListed(name, topicId);
  }

  /**
   * Marks the log as failed, so that it cannot be opened. Call it if the cluster metadata lists the
   * replica as offline but the file `failed-logs` does not: a failing disk may have lost the entry.
   */
  markFailed(name: string, topicId: Uuid): void {
    const isThere =
      this.#journal.journalBackedId(name) === topicId || this.#deps.disk.exists(this.pathOf(name));
    if (isThere) this.#failedLogs.add(name, topicId, 'failed');
    if (isThere && this.hasDoubtfulFailures) this.#doubtful.add(name);
  }

  /**
   * Clears the offline mark that `noteOffline` has stored for a log. Call it when the replica is
   * healthy, and the cluster metadata say so too.
   */
  clearOffline(name: string): void {
    this.#failedLogs.clearFailure(name);
  }

  /**
   * Recovery has truncated the log, now or before a restart, so it may lack synced records. True
   * until `clearTruncated` is called.
   */
  wasTruncated(name: string, topicId: Uuid): boolean {
    return this.#failedLogs.wasTruncated(name, topicId);
  }

  /**
   * Resets `wasTruncated` for a log. Call it when the log has caught up with the other replicas, or
   * when no other replica has more records.
   */
  clearTruncated(name: string): void {
    this.#failedLogs.clearTruncated(name);
  }

  /** Whether this log has had durable records. */
  hadDurableRecords(name: string, topicId: Uuid): boolean {
    return this.#durableLogs.has(name, topicId);
  }

  /** The open log of this partition; undefined if it is not open. */
  log(name: string): PartitionLog | undefined {
    return this.#logs.get(name);
  }

  /** The high watermark from the last checkpoint, but never above the end of an open log. */
  highWatermark(name: string): Offset {
    const stored = this.#offsets.highWatermarks.get(name) ?? ZERO;
    const end = this.#logs.get(name)?.logEndOffset ?? stored;
    return Math.min(stored, end) as Offset;
  }

  /**
   * The local log start offset that is durably checkpointed. Even after a crash, the log starts
   * there or later.
   */
  savedStart(name: string): Offset {
    const saved = this.#offsets.logStarts.durableOffset(name) ?? ZERO;
    return Math.min(saved, this.#logs.get(name)?.startSinceEmptied ?? saved) as Offset;
  }

  /**
   * Durably records the log's current start offset. Without this call it is only saved by the next
   * checkpoint, and a crash before that may bring deleted records back.
   */
  saveStart(name: string): Promise<void> {
    const log = this.#logs.get(name);
    if (log !== undefined && log.localLogStartOffset > (log.startSinceEmptied ?? Infinity))
      return this.checkpoint(new Map([[name, log.recoveryPoint]]));
    if (log !== undefined) this.#offsets.logStarts.set(name, log.localLogStartOffset);
    return this.#offsets.logStarts.write();
  }

  /** Writes damaged checkpoints again, and returns their paths. Rejects with a DiskError. */
  repairCheckpoints(): Promise<string[]> {
    return this.#offsets.repair();
  }

  /**
   * Deletes an open log, or a directory from `partitions` that is not needed any more. Does nothing
   * if it belongs to another topic id.
   */
  delete(name: string, topicId: Uuid): Promise<void> {
    if (this.#found.get(name)?.topicId === topicId) this.#found.delete(name);
    return this.#removal.delete(name, topicId);
  }

  /**
   * Lets all logs make small appends durable through the shared write-ahead journal. This upgrades
   * the data directory to layout version 3, which older Relevo versions refuse to open. After a
   * disk error, nothing changes.
   */
  journalAppends(): void {
    if (this.#properties.layout === JOURNAL_LAYOUT_VERSION) return;
    try {
      writeMetaProperties(this.#deps.disk, this.root, this.#properties, JOURNAL_LAYOUT_VERSION);
    } catch (error) {
      if (error instanceof DiskError) return;
      throw error;
    }
    this.#properties = { ...this.#properties, layout: JOURNAL_LAYOUT_VERSION };
    this.#journal.files.allowAppends();
  }

  /**
   * Periodic upkeep; call it every second. Writes appends that have been buffered for some seconds.
   * In the background, makes records that are durable only in the shared journal durable in their
   * logs' own files, a few logs at a time. Deletes the journal files that no log needs.
   */
  flushSome(pace?: YieldPolicy, idleSteps?: number): void {
    void this.#journal.writeBuffers.step(this.space.isLow, pace);
    this.#journalCheckpoints.step(this.space.isLow, idleSteps);
    this.#logDeps.producerAges?.step(this.#logs, (name) => this.#found.has(name));
  }

  /**
   * Schedules the deletion of all current journal files, because they may hold copies of records
   * that must be erased. The files are gone once `oldestJournalFile` has reached the returned file
   * number.
   */
  retireJournal(): number {
    return this.#journal.files.retire();
  }

  get oldestJournalFile(): number {
    return this.#journal.files.oldestNumber;
  }

  /**
   * Whether `failed-logs` has unwritten changes, so that a checkpoint is needed even if no offset
   * has moved.
   */
  get hasUnwrittenFailures(): boolean {
    return this.#failedLogs.isChanged;
  }

  /**
   * Lists the directories that could be deleted: those of logs that are not open, and those kept
   * for an operator to inspect. It may omit a log if `isWanted` returns true for its topic id.
   */
  leftovers(isWanted: (topicId: Uuid) => boolean = () => false): LeftoverDirectory[] {
    return this.#removal.leftovers(isWanted);
  }

  /**
   * Moves a closed log's directory out of the way with a durable rename, and returns the old and
   * new paths. Undefined if the directory is missing or belongs to another topic id.
   */
  setAside(name: string, topicId: Uuid, nowMs: number): { from: string; to: string } | undefined {
    return this.#removal.setAside(name, topicId, nowMs);
  }

  /**
   * Removes a directory returned by `leftovers`. False if it is gone or in use now. Durable when it
   * resolves.
   */
  removeLeftover(leftover: LeftoverDirectory): Promise<boolean> {
    return this.#removal.removeLeftover(leftover);
  }

  /** Closes a log that went offline, so that it can be opened again. */
  async closeOffline(name: string): Promise<void> {
    const log = this.#logs.get(name);
    if (log === undefined) return;
    this.#logs.delete(name);
    this.#unclean.add(name);
    if (await log.close()) this.#unclean.delete(name);
  }

  /**
   * Saves the given high watermarks in the checkpoint files, and raises each log's recovery point,
   * at most to its high watermark. Other logs keep their saved offsets. Concurrent calls run one
   * after the other. `pace` decides when to yield to the event loop; by default, there are no
   * pauses.
   */
  checkpoint(highWatermarks: PartitionOffsets, pace?: YieldPolicy): Promise<void> {
    return this.#checkpoints.write(highWatermarks, pace);
  }

  /**
   * Closes all logs and writes the checkpoints. If no log needs recovery, also writes the
   * clean-shutdown file. That file stores `cleanEnds`, the end offsets of the logs that are known
   * to have lost no records. Rejects with a DiskError if a file cannot be written.
   */
  async close(
    highWatermarks: PartitionOffsets,
    cleanEnds: readonly PartitionLogEndOffset[] = [],
  ): Promise<void> {
    this.#closing = true;
    await Promise.allSettled(this.#opening.values());
    await this.#removal.idle();
    await this.#checkpoints.idle();
    this.#journalCheckpoints.close();
    const logs = [...this.#logs];
    const isClean = await this.#closeLogs();
    this.#logs.clear();
    const noted = logs.map(([name, log]) =>
      this.#offsets.note(name, log, highWatermarks.get(name)),
    );
    await this.#checkpoints.writeFiles();
    for (const { written } of noted) written();
    await this.#durableLogs.close();
    await this.#journal.close();
    if (isClean && this.#unclean.size === 0)
      await writeCleanShutdownFile(this.root, this.#deps.disk, cleanEnds);
    this.#lock.release();
  }

  /** Closes the open logs. Returns false if the next start must recover any log. */
  async #closeLogs(): Promise<boolean> {
    const { disk, clock } = this.#deps;
    const logs = [...this.#logs.values()];
    const untilMs = clock.monotonicMs() + CLOSING_FILES_MS;
    // If the broker started after a crash, any log that it has not opened since then still needs
    // recovery. This shutdown must then not be recorded as clean.
    const isDone = ({ name, directory }: PartitionDirectory): boolean =>
      this.#logs.has(name) || !disk.exists(`${this.root}/${directory}`);
    let isClean = this.wasCleanShutdown || this.partitions.every(isDone);
    await runWithLimitedConcurrency(logs, async (log) => {
      let writes: FilesSavedOnLogClose = 'all';
      if (logs.length > FEW_LOGS) {
        isClean &&= this.#unclean.size === 0 && clock.monotonicMs() < untilMs;
        writes = isClean ? 'needed' : 'none';
      }
      if (!(await log.close(writes))) isClean = false;
    });
    return isClean;
  }
}

function openError(name: string, error: unknown): unknown {
  if (!(error instanceof DiskError)) return error;
  const message = `cannot open the log of ${name}: ${error.message}`;
  return new LogError(logOpenErrorKindOf(error), message, { cause: error });
}
