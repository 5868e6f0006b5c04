/**
 * A broker's side of tiered storage and restore points. It connects the parts in this folder, and
 * schedules the uploads and remote retention of each leader. See packages/archive/README.md.
 */
import { RestorePointCatalog } from '@relevo/archive/restore-point-catalog';
import { PendingObjectStoreLoad, untilLoadedFromObjectStore } from '@relevo/archive/loading';
import {
  errorMessageOrRethrow,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import type { UnstoredArchiveObject } from '@relevo/archive/archive-object-store-client';
import { createRateLimiter } from '@relevo/archive/rate-limit';
import { ArchivedLogReader, sliceBatches } from '@relevo/archive/archived-log-reader';
import type { ArchivedLogReaderDeps } from '@relevo/archive/archived-log-reader';
import { defined } from '@relevo/base/assert';
import { checkedUuid } from '@relevo/base/checked-ids';
import type { Offset } from '@relevo/base/ids';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute, TimerHandle } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import { Semaphore } from '@relevo/base/semaphore';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import type { RetentionHold } from '@relevo/log/partition/retention';
import { ArchiveBrokerService as methods } from '@relevo/rpc/gen/cluster/archive';
import type { BrokerUploads, RepairedUploads, TopicUploads } from '@relevo/rpc/gen/cluster/archive';
import type { DamagedSpan } from '@relevo/rpc/gen/cluster/archive-objects';
import type { LeaderRole } from '../leader-role.ts';
import type { Partition } from '../partition.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';
import type { ArchiveEnvironment, ArchiveOptions } from './archive-parts.ts';
import { RestorePointUploads } from './restore-point-uploads.ts';
import { ArchivePointerCommitQueue } from './archive-pointer-commit-queue.ts';
import type { ArchivePointerCommitQueueDeps } from './archive-pointer-commit-queue.ts';
import { ReplicaLogArchiveRestorer } from './replica-log-archive-restorer.ts';
import { TieredStorageReader } from './tiered-storage-reader.ts';
import { RemoteRetention } from './remote-retention.ts';
import type { RemoteRetentionCallbacks } from './remote-retention.ts';
import { ArchiveUploadVerifier } from './archive-upload-verifier.ts';
import type { ArchiveUploadVerifierDeps } from './archive-upload-verifier.ts';
import { ArchivedDeletedRecordPurger } from './archived-deleted-record-purger.ts';
import { PartitionArchiveUploader, archivedLogSummaryWithStartOffset } from './uploader.ts';

const TICK_MS = 500;
const RANGES_AT_ONCE = 4;
/**
 * How many partitions may run an archive job at a time: upload, apply retention or wait for the
 * controller.
 */
const JOBS_AT_ONCE = 32;
const CHECKS_AT_ONCE = 4;
const RETRY = { initialMs: 500, maxMs: 10_000 };
const PROBLEMS_MAX = 5;

export interface BrokerTieredStorageManagerDeps
  extends ArchiveEnvironment, ArchivePointerCommitQueueDeps, ArchivedLogReaderDeps {
  readonly describeErasure: () => Pick<BrokerUploads, 'erasureDeadlineMs' | 'erasureHolds'>;
  /** Applies retention to one replica now. */
  readonly applyRetention: (partition: Partition) => void;
}

interface Led {
  readonly uploader: PartitionArchiveUploader;
  readonly retention: RemoteRetention;
  readonly refresh: ArchivedDeletedRecordPurger;
  readonly checks: ArchiveUploadVerifier;
  /** Set while a run of retention on the uploaded records is pending. */
  expiry?: RemoteRetentionCallbacks | undefined;
  /**
   * Set when tiering is switched off: the offset at which the uploaded records ended then. Once the
   * log start reaches it, the partition no longer depends on the object store.
   */
  localFrom?: number | undefined;
  readonly uploading: Loop;
  /** Verifies uploads by reading them back. It is a separate loop, so that it delays no restore point. */
  readonly checking: Loop;
}

/** A recurring background job of one partition, such as uploading. It backs off after failures. */
interface Loop {
  readonly uploader: PartitionArchiveUploader;
  readonly isDue: () => boolean;
  readonly run: () => Promise<void>;
  isBusy?: boolean;
  failure?: { count: number; message: string; retryMs: number } | undefined;
}

export class BrokerTieredStorageManager implements ReplicaBackgroundWork {
  readonly reads: TieredStorageReader;
  readonly storeLoads: ReplicaLogArchiveRestorer;
  readonly points: RestorePointUploads;
  readonly #deps: BrokerTieredStorageManagerDeps;
  readonly #parts: ArchiveUploadVerifierDeps;
  readonly #commits: ArchivePointerCommitQueue;
  readonly #jobs = new Semaphore(JOBS_AT_ONCE);
  readonly #checks = new Semaphore(CHECKS_AT_ONCE);
  /** The latest damage found in each partition's uploads, kept until the controller asks for it. */
  readonly #damage = new WeakMap<Partition, DamagedSpan>();
  readonly #led = new WeakMap<LeaderRole, Led>();
  /** The last seen local log start offset of each tiered follower. A change triggers retention at once. */
  readonly #followerLogStarts = new WeakMap<Partition, number>();
  /** The cluster's folder in the object store, once it has been validated. Later uploads skip the validation. */
  #validatedFolder = '';
  readonly #untilAllowed: (bytes: number) => Promise<void>;
  #timer: TimerHandle | undefined;

  constructor(deps: BrokerTieredStorageManagerDeps, options: ArchiveOptions) {
    this.#deps = deps;
    this.#untilAllowed = createRateLimiter(deps, () => options.copyBytesPerSecond);
    this.#commits = new ArchivePointerCommitQueue(deps);
    this.#parts = {
      ...deps,
      options,
      logger: rateLimitedLogger(deps),
      catalog: new RestorePointCatalog(deps.objects),
      remote: new ArchivedLogReader(options, deps),
      slots: new Semaphore(RANGES_AT_ONCE),
      put: (object) => this.#putObject(object),
      propose: (proposal) => this.#commits.propose(proposal),
      uploadLimitOf: (partition) =>
        Math.min(stableEndOf(partition), this.points.limitOf(partition)),
      reportDamage: (partition, damage) => {
        const { topicId, number } = partition;
        this.#damage.set(partition, { ...damage, topicId, partition: number, isLost: false });
      },
    };
    this.reads = new TieredStorageReader(this.#parts.remote, this.#parts.reportDamage);
    this.storeLoads = new ReplicaLogArchiveRestorer(this.#parts);
    this.points = new RestorePointUploads(
      this.#parts,
      (partition) => this.#getOrCreateLeaderState(partition).uploader,
    );
    const measure = (name: string, help: string, of: (partition: Partition) => number): void =>
      deps.metrics.measure(name, help, () => [
        { value: this.#leaders().reduce((sum, partition) => sum + of(partition), 0) },
      ]);
    measure(
      'relevo_archive_upload_lag_bytes',
      'Records of the partitions led here that are due for upload.',
      (one) => this.#dueBytes(one),
    );
    measure(
      'relevo_archive_local_bytes',
      'Records of the partitions led here on the disk; 0 without a store.',
      ({ log }) => log.sizeBytes,
    );
    measure(
      'relevo_archive_remote_bytes',
      'Records of the partitions led here in the store, without the tails of restore points.',
      ({ pointer }) => pointer.bytes,
    );
  }

  routes(): RpcRoute[] {
    const { points } = this;
    const explain = (error: unknown): never => {
      throw archiveUnavailableError(errorMessageOrRethrow(error));
    };
    return [
      createRpcRoute(methods.preparePoint, (step) =>
        points.prepare(step).then(() => ({}), explain),
      ),
      createRpcRoute(methods.holdWatermarks, async (step) => {
        points.hold(step);
        return {};
      }),
      createRpcRoute(methods.uploadPoint, (step) => points.upload(step).catch(explain)),
      createRpcRoute(methods.cancelPoint, async ({ pointId }) => {
        points.cancel(pointId);
        return {};
      }),
      createRpcRoute(methods.describeUploads, async () => this.#describe()),
      createRpcRoute(methods.repairUploads, (damage) => this.#repair(damage).catch(explain)),
      createRpcRoute(methods.listLocalStarts, async () => ({
        starts: this.#leaders().map(({ topicId, number, localLogStartOffset }) => ({
          topicId,
          partition: number,
          offset: localLogStartOffset,
        })),
      })),
    ];
  }

  /**
   * Call this after each change of the cluster image. Starts the periodic archive work once the
   * cluster has an object store.
   */
  imageChanged(): void {
    if (this.#deps.image().archive === undefined) return;
    this.#timer ??= this.#deps.timers.after(TICK_MS, this.#tick);
  }

  dueInMs(partition: Partition): number {
    const { leader, isHidden, isTiered } = partition;
    if (this.#deps.image().archive === undefined || leader === undefined || isHidden)
      return Infinity;
    const { uploader, retention, refresh, uploading, checking } =
      this.#getOrCreateLeaderState(partition);
    const hasWork = (loop: Loop): boolean =>
      loop.isBusy === true || loop.failure !== undefined || loop.isDue();
    if (hasWork(uploading) || hasWork(checking) || this.points.limitOf(partition) < Infinity)
      return 0;
    const uploadInMs = isTiered || this.#parts.options.backsUp ? uploader.dueInMs : Infinity;
    const pausedMs = partition.retentionPausedUntilMs - this.#deps.expiry.nowMs();
    return Math.min(uploadInMs, Math.max(retention.dueInMs, pausedMs), refresh.dueInMs);
  }

  close(): void {
    this.#timer?.cancel();
    this.points.cancel();
    this.storeLoads.close();
    this.#commits.close();
  }

  /**
   * Whether the partition's log start for clients is kept in the cluster metadata (its archive
   * pointer), as for tiered logs, instead of in the local log. See `PartitionArchiveUploader.startsInPointer`.
   */
  startsInPointer(partition: Partition): boolean {
    return (
      this.#find(partition)?.uploader.startsInPointer ?? hasRemoteOnlyRecords(partition.pointer)
    );
  }

  /**
   * The end offset of the records that an upload or a backup is reading from this log, or Infinity
   * if none is. During such a read, compaction must stay below this offset and keep all tombstones.
   */
  readsUpTo(partition: Partition): number {
    const uploadsTo = this.#find(partition)?.uploader.uploadsTo ?? Infinity;
    return Math.min(uploadsTo, this.points.limitOf(partition));
  }

  /** Schedules retention for a leader's records in the object store. */
  expire(partition: Partition, expiry: RemoteRetentionCallbacks): void {
    if (partition.leader === undefined || partition.pointer.manifest === undefined) return;
    const led = this.#getOrCreateLeaderState(partition);
    led.expiry = led.retention.isDue ? expiry : undefined;
  }

  /** See `RemoteRetention.keptBytes`. */
  keptBytes(partition: Partition): number {
    if (partition.pointer.manifest === undefined) return 0;
    return this.#find(partition)?.retention.keptBytes ?? 0;
  }

  /** See `RemoteRetention.oldestEndsMs`. */
  oldestEndsMs(partition: Partition): number {
    return this.#find(partition)?.retention.oldestEndsMs ?? -1;
  }

  /**
   * Stops local retention from deleting segments whose copies in the object store are not verified.
   * Retention must keep the offsets from `from` on. It calls `kept` with the number of bytes that
   * it would otherwise have deleted, which starts the verification of those segments.
   */
  retainUnverifiedSegments(partition: Partition): Pick<RetentionHold, 'from' | 'kept'> {
    const { checks, checking } = this.#getOrCreateLeaderState(partition);
    return {
      from: Math.min(checks.verifiedUpTo, partition.pointer.endOffset) as Offset,
      kept: (bytes) => {
        checks.bytesAwaitingVerification = bytes;
        if (bytes > 0) this.#deps.timers.soon(() => this.#review(checking));
      },
    };
  }

  /**
   * Prepares a leader to delete the records below `offset`. First a running backup gets to read the
   * log; then a tiered log's new start offset is stored in the cluster metadata. Each call starts
   * one of these steps: await it and call again, until the result is undefined.
   */
  beforeDeleting(partition: Partition, offset: number): Promise<void> | undefined {
    if (offset <= partition.logStartOffset) return undefined;
    if (this.points.limitOf(partition) < Infinity) return this.points.readBeforeDeletion(partition);
    if (!this.startsInPointer(partition)) return undefined;
    return this.#getOrCreateLeaderState(partition).uploader.commit((pointer) =>
      hasRemoteOnlyRecords(pointer)
        ? archivedLogSummaryWithStartOffset(pointer, offset)
        : undefined,
    );
  }

  /** Returns a copy of some uploaded batches, beginning with the one that contains `offset`. */
  batchesFrom({ pointer }: Partition, offset: number): Promise<Uint8Array> {
    return untilLoadedFromObjectStore(() => {
      const block = this.#parts.remote.block(pointer, offset);
      return block instanceof PendingObjectStoreLoad
        ? block
        : new Uint8Array(sliceBatches(block.batches, offset));
    });
  }

  readonly #tick = (): void => {
    const { table, timers, applyRetention } = this.#deps;
    this.#timer = timers.after(TICK_MS, this.#tick);
    for (const partition of table.awake()) {
      if (partition.leader !== undefined) {
        const { uploading, checking } = this.#getOrCreateLeaderState(partition);
        this.#review(uploading);
        this.#review(checking);
      }
      if (partition.follower === undefined || !partition.pointer.isTiered) continue;
      // Delete a follower's old segments as soon as its log start has moved. A fast producer could
      // fill a small disk before the next periodic run of retention.
      if (this.#followerLogStarts.get(partition) !== partition.localLogStartOffset)
        applyRetention(partition);
      this.#followerLogStarts.set(partition, partition.localLogStartOffset);
    }
  };

  #review(loop: Loop): void {
    if (loop.isBusy || this.#deps.clock.monotonicMs() < (loop.failure?.retryMs ?? 0)) return;
    if (!loop.isDue()) loop.failure = undefined;
    else void this.#work(loop);
  }

  async #work(loop: Loop): Promise<void> {
    const { clock, random, logger } = this.#parts;
    const { uploader } = loop;
    loop.isBusy = true;
    try {
      await loop.run();
      loop.failure = undefined;
    } catch (error) {
      const message = errorMessageOrRethrow(error);
      const count = (loop.failure?.count ?? 0) + 1;
      loop.failure = {
        count,
        message,
        retryMs: clock.monotonicMs() + backoffMs(RETRY, count, random),
      };
      const facts = { partition: uploader.partition.name, why: message };
      if (uploader.leads) logger.warn('could not archive a partition; will retry', facts);
    }
    loop.isBusy = false;
    this.#deps.timers.soon(() => this.#review(loop));
  }

  #nextJob(led: Led): (() => Promise<void> | void) | undefined {
    const { uploader, retention, expiry } = led;
    const { partition } = uploader;
    if (!uploader.leads || !partition.knowsLatest || partition.isHidden) return undefined;
    const { pointer, isTiered, logStartOffset } = partition;
    const isMarked = (): boolean => this.points.limitOf(partition) < Infinity;
    // Start no upload or retention while a running backup has yet to read this partition. The
    // backup uploads the pending records itself.
    if (isMarked()) return undefined;
    if (pointer.seed !== undefined) return () => uploader.commit(() => ({ seed: undefined }));
    if (logStartOffset > partition.localLogStartOffset && logStartOffset <= partition.highWatermark)
      return () => uploader.deleteBelowLogStart();
    led.localFrom = isTiered ? undefined : (led.localFrom ?? pointer.endOffset);
    if (pointer.isTiered && pointer.startOffset >= (led.localFrom ?? Infinity))
      return () => uploader.commit(() => ({ isTiered: false }));
    if (isTiered && !pointer.isTiered && uploader.uploaded.manifest !== undefined)
      return () => uploader.commit(() => ({ ...uploader.uploaded, isTiered: partition.isTiered }));
    if (expiry !== undefined) {
      return () => {
        led.expiry = undefined;
        return retention.run(expiry, () => isMarked() || partition.isHidden);
      };
    }
    if (this.#deps.objects.location === '') return undefined;
    if (this.#dueBytes(partition) === 0)
      return led.refresh.isDue ? () => led.refresh.run() : undefined;
    return async () => {
      await uploader.upload(stableEndOf(partition));
      if (isTiered) this.#deps.applyRetention(partition);
    };
  }

  #dueBytes(partition: Partition): number {
    if (partition.isHidden || !(partition.isTiered || this.#parts.options.backsUp)) return 0;
    return this.#getOrCreateLeaderState(partition).uploader.dueBytes(stableEndOf(partition));
  }

  async #putObject(object: UnstoredArchiveObject): Promise<void> {
    const { catalog, objects } = this.#parts;
    const [generation = ''] = object.key.split('/');
    if (generation !== this.#validatedFolder) await catalog.checkRegistered(generation);
    this.#validatedFolder = generation;
    await this.#untilAllowed(object.parts.reduce((sum, { length }) => sum + length, 0));
    await objects.put(object);
  }

  #describe(): BrokerUploads {
    const topics = new Map<string, TopicUploads>();
    for (const partition of this.#leaders()) {
      const { topicId, log } = partition;
      const { localBytes = 0, lagBytes = 0 } = topics.get(topicId) ?? {};
      topics.set(topicId, {
        topicId,
        localBytes: localBytes + log.sizeBytes,
        lagBytes: lagBytes + this.#dueBytes(partition),
      });
    }
    const problems = [...this.#deps.table.values()].flatMap((partition) => {
      const led = this.#find(partition);
      const why = (led?.checking.failure ?? led?.uploading.failure)?.message ?? led?.checks.damage;
      const ofUpload = why && `${partition.name} cannot be archived: ${why}`;
      return this.storeLoads.problemOf(partition) ?? ofUpload ?? [];
    });
    if (this.#deps.objects.location === '')
      problems.unshift('it has no archive.store: set the same on all nodes');
    const damage = [...this.#deps.table.values()].flatMap((partition) => {
      const met = this.#damage.get(partition);
      this.#damage.delete(partition);
      return met ?? [];
    });
    return {
      topics: [...topics.values()],
      problems: problems.slice(0, PROBLEMS_MAX),
      damage,
      ...this.#deps.describeErasure(),
    };
  }

  async #repair(damage: DamagedSpan): Promise<RepairedUploads> {
    const partition = this.#deps.table.find(checkedUuid(damage.topicId), damage.partition);
    if (partition?.leader === undefined || !partition.knowsLatest)
      throw archiveUnavailableError('the partition has a new leader');
    const { localLogStartOffset } = partition;
    await this.#getOrCreateLeaderState(partition)
      .checks.repair(damage.problem)
      .finally(() => partition.wake());
    return { localLogStartOffset };
  }

  #leaders(): Partition[] {
    const { table, image } = this.#deps;
    return image().archive ? [...table.values()].filter(({ leader }) => leader) : [];
  }

  #find({ leader }: Partition): Led | undefined {
    return leader && this.#led.get(leader);
  }

  #getOrCreateLeaderState(partition: Partition): Led {
    const known = this.#find(partition);
    if (known !== undefined) return known;
    const role = defined(partition.leader, 'the leadership of an upload');
    const uploader = new PartitionArchiveUploader(partition, role, this.#parts);
    const checks = new ArchiveUploadVerifier(uploader, this.#parts);
    const led: Led = {
      uploader,
      checks,
      retention: new RemoteRetention(uploader, this.#parts),
      refresh: new ArchivedDeletedRecordPurger(uploader, this.#parts),
      uploading: {
        uploader,
        isDue: () => this.#nextJob(led) !== undefined,
        run: () => this.#jobs.run(() => uploader.exclusively(async () => this.#nextJob(led)?.())),
      },
      checking: {
        uploader,
        isDue: () => checks.isDue,
        run: () => this.#checks.run(() => checks.run()),
      },
    };
    this.#led.set(role, led);
    return led;
  }
}

/**
 * Uploads end at the last stable offset, because only below it is it known which transactions were
 * aborted.
 */
const stableEndOf = (partition: Partition): number => partition.lastStableOffset;
