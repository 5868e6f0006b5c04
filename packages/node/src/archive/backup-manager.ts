/**
 * The active controller's regular work in the object store: it makes restore points, lets them
 * expire, and collects garbage.
 */
import {
  isCompleteRestorePoint,
  restorePointSortKey,
  unreadablePointSummary,
} from '@relevo/archive/restore-point-catalog';
import type { RestorePointHead, RestorePointSummary } from '@relevo/archive/restore-point-catalog';
import { collectArchiveGarbage } from '@relevo/archive/garbage-collection';
import type { GarbageCollectionResult } from '@relevo/archive/garbage-collection';
import { randomHex } from '@relevo/archive/keys';
import {
  archiveUnavailableError,
  undefinedIfObjectLost,
} from '@relevo/archive/archive-object-store-client';
import { defined } from '@relevo/base/assert';
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { ApiError } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { Counter, MetricMeasurement, TimerHandle } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import type { ObjectStoreStateRecord, RestorePointChange } from '@relevo/controller/parts/archive';
import { expiredRestorePoints } from '@relevo/controller/archive/point-expiry';
import type { ArchiveDeps } from './archive-deps.ts';
import { ArchiveTasks, absoluteTimestampAgeMs } from './archive-tasks.ts';
import type { ArchiveTask } from './archive-tasks.ts';
import type { FolderView } from './folder-history.ts';
import { makeRestorePoint } from './make-restore-point.ts';
import type { RestorePointRequest } from './make-restore-point.ts';
import { lastCompleteRestorePoint, partialRestorePointWarnings } from './partial-points.ts';
import { FutureDatedRestorePointAges } from './future-dated-restore-point-ages.ts';
import { RestorePointRequestCoalescer } from './restore-point-request-coalescer.ts';
import { ObjectStoreScrubber } from './object-store-scrubber.ts';
import { ArchiveErasureDelayReporter } from './archive-erasure-delay-reporter.ts';
import { UploadAudit } from './upload-audit.ts';

const TICK_MS = 100;
/** How long the controller keeps trying to make a backup that a user has requested. */
const REQUEST_MS = 15_000;
const REQUEST_RETRY_MS = 250;
/** Limit for the expired backups deleted in one run, because no new backup can be made during that run. */
const EXPIRED_PER_TURN = 20;
/** If backups have been failing for this long, the next may omit the newest records of leaderless partitions. */
const PARTIAL_AFTER_MS = 10_000;

export class BackupManager {
  /**
   * A mutex for backups, restores and the start of a garbage collection in the object store. A
   * backup or restore would fail if a garbage collection started while it was running.
   */
  readonly mutex: Semaphore = new Semaphore(1);
  readonly health: ObjectStoreScrubber;
  readonly audit: UploadAudit;
  readonly #deps: ArchiveDeps;
  readonly #collections = new Semaphore(1);
  readonly #requests = new RestorePointRequestCoalescer(this.mutex, (allowPartial) =>
    this.#makeRestorePoint({ isRequested: true, allowPartial }),
  );
  readonly #ages: FutureDatedRestorePointAges;
  readonly #holds: ArchiveErasureDelayReporter;
  readonly #tasks: ArchiveTasks;
  /**
   * The object store's error for each expired restore point that it refused to delete, by the
   * point's id. The next garbage collection clears this map, so that the deletions are retried.
   */
  readonly #undeletable = new Map<string, string>();
  readonly #failures: Counter;
  /**
   * The last restore point that this node has added to the object store's catalog. It starts
   * undefined, so that a new controller adds the latest point again, in case its predecessor
   * crashed before that.
   */
  #published: RestorePointSummary | undefined;
  /** The `restorePointSortKey` that point. */
  #publishedOrderMs = 0;
  /**
   * The wall-clock time at which this node became responsible for making periodic restore points;
   * undefined while it is not.
   */
  #expectedMs: number | undefined;
  /** Since when attempts to make a complete restore point have been failing, on the monotonic clock. */
  #failingSinceMs: number | undefined;
  #isSwept = true;
  #keptFor: string | undefined;
  #timer: TimerHandle | undefined;

  constructor(deps: ArchiveDeps) {
    this.#deps = deps;
    const { metrics, image, controller, history } = deps;
    this.health = new ObjectStoreScrubber(deps);
    this.audit = new UploadAudit(deps, this.health);
    this.#ages = new FutureDatedRestorePointAges(deps);
    this.#holds = new ArchiveErasureDelayReporter(deps, this.#ages);
    const tasks: ArchiveTask[] = [
      { what: 'reach the store', isDue: () => !image().archive, run: () => this.open() },
      {
        what: 'make a restore point',
        isDue: () => this.#isPointDue,
        run: () =>
          this.mutex.run(() => this.#makeRestorePoint({ isRequested: false, allowPartial: true })),
      },
      {
        what: 'update the list of restore points',
        isDue: () => this.#expired().length > 0 || this.#unpublished !== undefined,
        run: () => this.mutex.run(() => this.#updateList()),
      },
      { what: 'collect garbage', isDue: () => this.#isRoundDue, run: () => this.collect() },
      {
        what: 'look for missing uploads',
        isDue: () => this.audit.isDue,
        run: () => this.#collections.run(() => this.audit.run()),
      },
    ];
    this.#tasks = new ArchiveTasks(
      [...tasks, ...this.health.tasks, this.#holds.task, this.#ages.task],
      deps,
    );
    this.#failures = metrics.counter(
      'relevo_backup_failures_total',
      'Attempts at a restore point that have failed.',
    );
    const measure = (name: string, help: string, read: () => number | undefined): void =>
      metrics.measure(
        name,
        `${help} Only on the active controller of a cluster with a store.`,
        (): MetricMeasurement[] => {
          const value = controller.isActive() && deps.objects.location ? read() : undefined;
          return value === undefined ? [] : [{ value }];
        },
      );
    measure(
      'relevo_backup_folder_disputed',
      '1 while a second history stops all deletions in the store.',
      () => history.view && Number(history.view.dispute !== ''),
    );
    measure('relevo_backup_points', 'Restore points of this cluster.', () => image().points.size);
    measure(
      'relevo_backup_interval_seconds',
      '`backup.interval.ms`.',
      () => this.#intervalMs / 1000,
    );
    measure(
      'relevo_backup_last_point_age_seconds',
      'The age of the last restore point, while regular ones are expected.',
      () =>
        this.#expectedMs &&
        absoluteTimestampAgeMs(this.#deps, this.lastComplete?.timeMs ?? this.#expectedMs) / 1000,
    );
  }

  get last(): RestorePointChange | undefined {
    return [...this.#deps.image().points.values()].at(-1);
  }

  get lastComplete(): RestorePointChange | undefined {
    return lastCompleteRestorePoint(this.#deps);
  }

  get problems(): string[] {
    return [
      ...this.#tasks.problems,
      ...this.#deps.history.tasks.problems,
      ...this.health.problems,
      ...this.#holds.problems,
      ...(this.#published && this.last?.isPartial
        ? partialRestorePointWarnings(this.#published)
        : []),
      ...(this.#keptFor ? [`the last collection has left garbage: ${this.#keptFor}`] : []),
      ...[...this.#undeletable.values()]
        .slice(0, 1)
        .map((why) => `an expired restore point stays: ${why}`),
    ];
  }

  start(): void {
    if (this.#deps.objects.location !== '') this.#tick();
  }

  stop(): void {
    this.#timer?.cancel();
    this.health.forget();
  }

  /** Gives the cluster its folder in the object store, unless it has one. */
  async open(): Promise<ObjectStoreStateRecord> {
    const { image } = this.#deps;
    return image().archive ?? this.mutex.run(async () => image().archive ?? this.#newGeneration());
  }

  reset(dropsRemoteParts: boolean): Promise<ObjectStoreStateRecord> {
    const { image, catalog } = this.#deps;
    return this.mutex.run(async () => {
      const { archive: former, clusterId = '' } = image();
      const next = await this.#newGeneration(dropsRemoteParts);
      // Make sure that the object store's catalog lists the folder that the cluster used before
      // this reset, so that an operator can find and delete it. If the store was wiped, the catalog
      // entry is gone, but leaders may have uploaded more objects to that folder since.
      if (former !== undefined) await catalog.register(former.generation, clusterId);
      return next;
    });
  }

  async requestPoint(allowPartial: boolean): Promise<RestorePointHead> {
    const { clock, timers } = this.#deps;
    for (const endMs = clock.monotonicMs() + REQUEST_MS; ;) {
      try {
        return await this.#requests.next(allowPartial);
      } catch (error) {
        if (!(error instanceof ApiError) || error.code !== 'ARCHIVE_UNAVAILABLE') throw error;
        if (clock.monotonicMs() > endMs)
          throw archiveUnavailableError(`no restore point was made: ${error.message}`);
      }
      await sleep(timers, REQUEST_RETRY_MS);
    }
  }

  /**
   * Runs a round of garbage collection, which deletes unreferenced objects from the object store.
   * `erased` lists topics whose records must be removed at once. See `collectArchiveGarbage`.
   */
  collect(erased?: readonly string[]): Promise<GarbageCollectionResult> {
    const { logger, history } = this.#deps;
    return this.#collections.run(async () => {
      const strays = await this.#expireStrays(await history.untilProven());
      const image = await this.mutex.run(() => this.#beginRound(erased !== undefined));
      const roots = {
        ...defined(image.archive, 'the archive of a round'),
        pointers: [...image.pointers.values()].flatMap((ofTopic) => [...ofTopic.values()]),
        points: [...image.points.values()].map(({ head }) => head),
        strays,
        purged: image.deletedTopics,
        hasTopic: (topicId: string): boolean => image.storedTopics.has(uuid(topicId)),
      };
      const collected = await collectArchiveGarbage(this.#deps, roots, erased).catch(
        (error: unknown) => {
          this.#isSwept = false;
          throw error;
        },
      );
      this.#isSwept = true;
      this.#undeletable.clear();
      this.#keptFor = collected.problem;
      if (collected.mayLackObjects) this.audit.suspect();
      this.#holds.invalidate();
      logger.info('collected garbage in the store', {
        round: roots.round,
        deleted: collected.deleted,
      });
      return collected;
    });
  }

  readonly #tick = (): void => {
    const { timers, clock, controller, image, history } = this.#deps;
    this.#timer = timers.after(TICK_MS, this.#tick);
    const isOn = controller.isActive();
    // Do not back up a cluster that has no topics yet. It may be about to be restored, and its
    // empty backups could be mistaken for the real ones in the same object store.
    const isExpected =
      isOn && this.#intervalMs > 0 && (image().points.size > 0 || hasTopics(image()));
    this.#expectedMs = isExpected ? (this.#expectedMs ?? clock.wallMs()) : undefined;
    if (!isOn) {
      this.health.forget();
      this.#holds.invalidate();
      this.#failingSinceMs = undefined;
    }
    history.tasks.review(isOn);
    this.#tasks.review(isOn && !history.isOusted);
  };

  get #intervalMs(): number {
    return this.#deps.settings.current['backup.interval.ms'];
  }

  get #isPointDue(): boolean {
    if (this.#expectedMs === undefined || !this.#deps.image().archive) return false;
    return absoluteTimestampAgeMs(this.#deps, this.last?.timeMs ?? -Infinity) >= this.#intervalMs;
  }

  get #isRoundDue(): boolean {
    return this.#deps.history.isProven && (!this.#isSwept || this.#isRoundOver);
  }

  get #isRoundOver(): boolean {
    const { image, settings } = this.#deps;
    return (
      absoluteTimestampAgeMs(this.#deps, image().archive?.roundMs ?? 0) >=
      settings.current['archive.gc.interval.ms']
    );
  }

  get #unpublished(): RestorePointChange | undefined {
    const { last } = this;
    return last?.id === this.#published?.id ? undefined : last;
  }

  #expired(): RestorePointChange[] {
    const { expiry, settings, history } = this.#deps;
    if (!history.isProven) return [];
    const points = this.#ages.points();
    return expiredRestorePoints(
      points,
      expiry.nowMs(),
      settings.current['backup.retention.ms'],
    ).filter(({ id }) => !this.#undeletable.has(id));
  }

  async #newGeneration(dropsRemoteParts = false): Promise<ObjectStoreStateRecord> {
    const { image, clock, random, catalog, controller, logger, objects } = this.#deps;
    const { archive: scope, clusterId = '' } = image();
    const generation = randomHex(random, 8);
    await catalog.register(generation, clusterId);
    this.#deps.history.noteCreated(generation);
    const record: ObjectStoreStateRecord = {
      kind: 'archiveChange',
      restoredFrom: '',
      pausedUntilMs: 0,
      versionBase: 0,
      firstProducerSerial: 0,
      ...scope,
      generation,
      round: 0,
      roundMs: clock.wallMs(),
    };
    await controller.execute({ kind: 'changeArchive', scope, record, dropsRemoteParts });
    this.#keptFor = undefined;
    this.#undeletable.clear();
    logger.info('the cluster has a new folder in the store', {
      store: objects.location,
      generation,
    });
    return record;
  }

  /**
   * Returns the cluster's archive metadata. Rejects if this node is not the active controller, or
   * if the configured object store does not have this cluster's folder.
   */
  async #verifiedArchiveMetadata(): Promise<ObjectStoreStateRecord> {
    const { controller, catalog, image } = this.#deps;
    await controller.confirmed();
    const archive = defined(image().archive, 'an opened archive');
    await catalog.checkRegistered(archive.generation);
    return archive;
  }

  /** Call it within `mutex`. */
  async #makeRestorePoint(wish: RestorePointRequest): Promise<RestorePointHead> {
    const nowMs = this.#deps.clock.monotonicMs();
    const failingMs = nowMs - (this.#failingSinceMs ?? nowMs);
    const allowPartial =
      wish.allowPartial && failingMs >= timeoutPlusConnectLatency(this.#deps, PARTIAL_AFTER_MS);
    try {
      await this.#verifiedArchiveMetadata();
      await this.#deps.history.checkMayAddPoints();
      this.audit.checkMayAddPoints(allowPartial);
      await this.#publishLast();
      const head = await makeRestorePoint(
        this.#deps,
        { ...wish, allowPartial },
        this.#publishedOrderMs,
      );
      if (isCompleteRestorePoint(head)) this.#failingSinceMs = undefined;
      await this.#deps.history.record();
      await this.#deps.catalog.publish(head);
      this.#published = head.point;
      this.#publishedOrderMs = restorePointSortKey(head);
      return head;
    } catch (error) {
      this.#failingSinceMs ??= nowMs;
      this.#failures.add(1);
      throw error;
    }
  }

  async #publishLast(): Promise<void> {
    const { catalog, history } = this.#deps;
    const last = this.#unpublished;
    if (last === undefined) return;
    await history.record();
    // If the previous backup is damaged, skip it: throwing would prevent all further backups.
    const head = await undefinedIfObjectLost(catalog.headAt(last.head));
    if (head !== undefined) await catalog.publishOnce(head);
    this.#published = head?.point ?? unreadablePointSummary(last.id);
    this.#publishedOrderMs = head ? restorePointSortKey(head) : last.timeMs;
  }

  /**
   * Adds the latest restore point to the object store's catalog, and removes expired ones. A point
   * leaves the catalog before the cluster metadata, so that a listed point is never
   * garbage-collected.
   */
  async #updateList(): Promise<void> {
    const { controller } = this.#deps;
    if (this.#unpublished === undefined && this.#expired().length === 0) return;
    const scope = await this.#verifiedArchiveMetadata();
    await this.#publishLast();
    for (const point of this.#expired().slice(0, EXPIRED_PER_TURN)) {
      if (!(await this.#unpublish(scope.generation, point.id))) continue;
      await controller.execute({
        kind: 'changeArchive',
        scope,
        record: { ...point, removed: true },
      });
    }
  }

  /** Unpublishes a restore point. Returns false if the object store refuses, for example due to an object lock. */
  async #unpublish(generation: string, id: string): Promise<boolean> {
    try {
      await this.#deps.catalog.unpublish(generation, id);
      return true;
    } catch (error) {
      if (!(error instanceof StoreError) || error.code !== 'REFUSED') throw error;
      this.#undeletable.set(id, error.message);
      return false;
    }
  }

  /**
   * Begins a garbage collection in the object store, and increments the round number in the
   * metadata. Retrying a failed collection keeps the number: an upload that began two rounds ago is
   * refused, so frequent increments would keep slow uploads from ever succeeding.
   */
  async #beginRound(isForced: boolean): Promise<ClusterImage> {
    const { controller, clock, image } = this.#deps;
    const scope = await this.#verifiedArchiveMetadata();
    const next =
      isForced || this.#isRoundOver ? { round: scope.round + 1, roundMs: clock.wallMs() } : {};
    await controller.execute({ kind: 'changeArchive', scope, record: { ...scope, ...next } });
    return image();
  }

  /**
   * The points of an overruled history stay until they expire, so that a cluster can still be
   * restored from them. Returns those that stay.
   */
  async #expireStrays({ generation, strays }: FolderView): Promise<RestorePointHead[]> {
    const { settings, expiry } = this.#deps;
    const kept: RestorePointHead[] = [];
    for (const head of strays) {
      const ageMs = absoluteTimestampAgeMs(this.#deps, head.point.timeMs);
      const isKept =
        ageMs < settings.current['backup.retention.ms'] || expiry.pause() !== undefined;
      if (isKept || !(await this.#unpublish(generation, head.point.id))) kept.push(head);
    }
    return kept;
  }
}

function hasTopics({ topicsById }: ClusterImage): boolean {
  for (const { internal } of topicsById.values()) if (!internal) return true;
  return false;
}
