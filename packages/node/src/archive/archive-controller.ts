/**
 * The active controller's RPC service for tiered storage, restore points and restores. See
 * packages/archive/README.md.
 */
import { RestorePointCatalog, unreadablePointSummary } from '@relevo/archive/restore-point-catalog';
import type { RestorePointHead, RestorePointSummary } from '@relevo/archive/restore-point-catalog';
import { listClusterFolders, planClusterBackupsDeletion } from '@relevo/archive/folders';
import { ARCHIVE_CLUSTERS_FOLDER } from '@relevo/archive/keys';
import { totalManifestEntryBytes } from '@relevo/archive/manifest';
import {
  isObjectMissingOrDamaged,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { verifyRestorePointStep } from '@relevo/archive/verification';
import { checkedUuid } from '@relevo/base/checked-ids';
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import { StoreError } from '@relevo/base/object-store';
import { createRpcRoute } from '@relevo/base/ports';
import type { Method, RpcRoute } from '@relevo/base/ports';
import { recordsOnlyInObjectStoreError } from '@relevo/controller/archive/archive-commands';
import { isClusterUnused } from '@relevo/controller/archive/restore-commands';
import { isTiered } from '@relevo/controller/archive/tiering';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import {
  ArchiveBrokerService,
  ArchiveControllerService as methods,
} from '@relevo/rpc/gen/cluster/archive';
import type { BrokerUploads } from '@relevo/rpc/gen/cluster/archive';
import type { NodeComponent } from '../component.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import type { ArchiveControllerDeps } from './controller-deps.ts';
import { BackupManager } from './backup-manager.ts';
import { diskErasureBlockers } from './disk-holds.ts';
import { KEEP_COMMAND, listedPoints, wrongMarkerText, wronglyMarkedTopics } from './disputes.ts';
import { FolderHistory } from './folder-history.ts';
import { keepFolder } from './keep-folder.ts';
import { lastCompleteRestorePoint } from './partial-points.ts';
import { remoteOnlyRecords } from './reset-plan.ts';
import type { RemoteOnlyRecords } from './reset-plan.ts';
import { planTopicRestore, restoreCluster, restoreTopic } from './restores.ts';
import {
  LATEST_RESTORE_POINT,
  findRestorePoint,
  imageAtRestorePoint,
  restorePointNotFoundError,
  topicIdsInPinnedBackups,
  restorePointsWithTopic,
} from './stored-points.ts';

const DESCRIBE_MS = 1500;

type Methods = typeof methods;
type RequestOf<Name extends keyof Methods> = ReturnType<Methods[Name]['request']['decode']>;
type AnswerOf<Name extends keyof Methods> = ReturnType<Methods[Name]['response']['decode']>;

export class ArchiveController implements NodeComponent {
  readonly name = 'archive controller';
  readonly #deps: ArchiveDeps;
  readonly #backups: BackupManager;

  constructor(deps: ArchiveControllerDeps) {
    const logger = rateLimitedLogger(deps);
    // The other history may have collected uploads that this one uses, and no collection would notice.
    const history = new FolderHistory({ ...deps, logger }, () =>
      this.#backups.audit.suspectRival(),
    );
    this.#deps = {
      ...deps,
      logger,
      history,
      objects: history.objects,
      catalog: new RestorePointCatalog(history.objects),
      onMissingUploads: () => this.#backups.audit.suspect(),
    };
    this.#backups = new BackupManager(this.#deps);
  }

  start(): void {
    this.#backups.start();
  }

  stop(): void {
    this.#backups.stop();
  }

  routes(): RpcRoute[] {
    const deps = this.#deps;
    const keeper = this.#backups;
    const { controller, image, catalog, objects } = deps;
    return [
      createRpcRoute(methods.commitPointers, async (request) => {
        const proposals = request.proposals.map((one) => ({
          ...one,
          topicId: checkedUuid(one.topicId),
        }));
        await controller.execute({ kind: 'commitPointers', proposals });
        return { index: image().index };
      }),
      this.#serve(methods.recordHistory, () => deps.history.record().then(() => ({}))),
      this.#serve(methods.describeArchive, () => this.#describe()),
      this.#serve(methods.listTopicPoints, async ({ topic }) => {
        const { ids, points } = await this.#purged(topic);
        return { points, warnings: [], isRepeat: ids.length > 0 && points.length === 0 };
      }),
      this.#withStore(methods.listPoints, async (_, generation) => {
        const { heads, problems } = await catalog.list();
        return { points: await listedPoints(deps, heads), generation, problems };
      }),
      this.#withStore(
        methods.createPoint,
        async ({ allowPartial }) => (await keeper.requestPoint(allowPartial)).point,
      ),
      this.#withStore(methods.verifyPoint, (request, generation) =>
        this.#verify(request, generation),
      ),
      this.#withStore(methods.restoreCluster, (request) =>
        keeper.mutex.run(() => restoreCluster(deps, request)),
      ),
      this.#withStore(methods.restoreTopicAt, (request) =>
        keeper.mutex.run(() => restoreTopic(deps, request)),
      ),
      this.#withStore(methods.planTopicRestore, (request) => planTopicRestore(deps, request)),
      this.#withStore(methods.eraseTopic, ({ topic }, generation) =>
        this.#erase(topic, generation),
      ),
      this.#withStore(methods.planReset, (_, generation) => this.#planReset(generation)),
      this.#withStore(methods.resetArchive, async ({ acceptLoss }, generation) => {
        const { losses, isStoreLost } = await this.#planReset(generation);
        const loss =
          losses.find(({ startOffset, endOffset }) => endOffset > startOffset) ?? losses[0];
        if (loss !== undefined && !acceptLoss) throw recordsOnlyInObjectStoreError(loss.topic);
        return keeper.reset(acceptLoss || isStoreLost);
      }),
      this.#withStore(methods.listFolders, async (_, generation) => ({
        folders: await listClusterFolders(objects, { generation, nowMs: deps.clock.wallMs() }),
      })),
      this.#withStore(methods.releaseFolder, (request, generation) =>
        this.#release(request, generation),
      ),
      this.#withStore(methods.keepFolder, (request) => keepFolder(deps, keeper, request)),
    ];
  }

  #serve<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    handle: (request: Request) => Promise<NoInfer<Response>>,
  ): RpcRoute {
    return createRpcRoute(method, async (request) => {
      await this.#deps.controller.confirmed();
      return handle(request).catch((error: unknown) => {
        throw error instanceof StoreError ? archiveUnavailableError(error.message) : error;
      });
    });
  }

  #withStore<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    handle: (request: Request, generation: string) => Promise<NoInfer<Response>>,
  ): RpcRoute {
    return this.#serve(method, async (request) => {
      if (this.#deps.objects.location !== '')
        return handle(request, (await this.#backups.open()).generation);
      const message =
        'this cluster has no store: set archive.store to s3://BUCKET/PREFIX, azure://CONTAINER/PREFIX or a shared directory, on all nodes';
      throw new ApiError('INVALID_CONFIG', message);
    });
  }

  async #verify(
    { point, cursor }: RequestOf<'verifyPoint'>,
    generation: string,
  ): Promise<AnswerOf<'verifyPoint'>> {
    const deps = this.#deps;
    const { health, last } = this.#backups;
    const whole = point === LATEST_RESTORE_POINT ? lastCompleteRestorePoint(deps) : undefined;
    if (point === LATEST_RESTORE_POINT && last && !whole)
      throw restorePointNotFoundError('this cluster has only partial points');
    const id = whole?.id ?? point;
    let head: RestorePointHead;
    try {
      head = await findRestorePoint(deps, id);
    } catch (error) {
      if (!isObjectMissingOrDamaged(error)) throw error;
      await health.noteDamaged(id, []);
      return {
        point: unreadablePointSummary(id),
        cursor: '',
        checkedBytes: 0,
        problems: [error.message],
      };
    }
    const step = await verifyRestorePointStep(deps.objects, head, cursor, async () =>
      (await imageAtRestorePoint(deps, head)).topicsById.values(),
    );
    if (cursor === '') health.clearDamageMark(id);
    if (step.problems.length > 0) {
      // Throw if the restore point has expired during the check: its missing objects are then not
      // damage.
      await findRestorePoint(deps, head.point.id);
      if (head.point.generation === generation) await health.noteDamaged(id, step.damaged);
    }
    // The check skips erased topics, and so would pass a point that has wrongly lost one.
    const isFirstOfOwn = cursor === '' && head.point.generation === generation;
    const marked = isFirstOfOwn ? await wronglyMarkedTopics(deps, generation) : [];
    const lacks = marked.map((topic) => `${wrongMarkerText(topic)}: see ${KEEP_COMMAND}`);
    return { ...step, problems: [...lacks, ...step.problems], point: head.point };
  }

  /**
   * Lists the records of tiered topics that `relevo backup reset` would lose, because they exist
   * only in the object store. Unless the store has lost the cluster's data, logs that are still
   * complete on disk are listed too: local retention may delete their uploaded segments at any
   * time.
   */
  async #planReset(
    generation: string,
  ): Promise<{ losses: RemoteOnlyRecords[]; isStoreLost: boolean }> {
    const isStoreLost =
      (await this.#deps.objects.find(ARCHIVE_CLUSTERS_FOLDER + generation)) === undefined;
    return { losses: await remoteOnlyRecords(this.#deps, isStoreLost), isStoreLost };
  }

  async #release(
    request: RequestOf<'releaseFolder'>,
    generation: string,
  ): Promise<AnswerOf<'releaseFolder'>> {
    const { objects, catalog, clock, logger } = this.#deps;
    await catalog.checkRegistered(generation);
    if (!request.validateOnly) await this.#deps.history.untilProven();
    const plan = await planClusterBackupsDeletion(objects, request.generation, {
      generation,
      nowMs: clock.wallMs(),
    });
    if (request.validateOnly) return plan;
    await catalog.markReleased(request.generation, plan.folder?.clusterId ?? '');
    logger.info('released the folder of another cluster', { generation: request.generation });
    const { problem } = await this.#backups.collect();
    return {
      ...plan,
      warnings: plan.warnings.concat(problem ? `some objects stay: ${problem}` : []),
    };
  }

  /**
   * Returns the ids of the purged topics that had this name, and the restore points that hold them.
   */
  async #purged(name: string): Promise<{ ids: string[]; points: RestorePointSummary[] }> {
    const ids = new Set<string>();
    const points: RestorePointSummary[] = [];
    for await (const { head, topicId, isErased } of restorePointsWithTopic(this.#deps, name, {
      skipsDamaged: true,
    })) {
      if (this.#deps.image().storedTopics.has(uuid(topicId))) continue;
      ids.add(topicId);
      if (!isErased) points.unshift(head.point);
    }
    return { ids: [...ids], points };
  }

  /**
   * Deletes from the object store the records of all permanently deleted topics that had this name.
   * Topics already marked as erased are included, because the earlier attempt may have failed.
   */
  async #erase(name: string, generation: string): Promise<AnswerOf<'eraseTopic'>> {
    const { catalog, image, history } = this.#deps;
    await history.untilProven();
    // Wait until no backup is in progress, because it could still include the topic to be erased.
    const { ids, points } = await this.#backups.mutex.run(() => this.#purged(name));
    // Also search expired restore points whose objects are kept (pinned) because a restore has used
    // them.
    for (const topicId of await topicIdsInPinnedBackups(this.#deps, name))
      if (!ids.includes(topicId) && !image().storedTopics.has(uuid(topicId))) ids.push(topicId);
    for (const topicId of ids) await catalog.markErased(generation, topicId);
    const { keepsErased, problem, erasureFailure } = await this.#backups.collect(ids);
    if (erasureFailure !== undefined)
      throw archiveUnavailableError(
        `"${name}" is erased only in part, so repeat this later: ${erasureFailure}`,
      );
    const { restoredFrom = '' } = image().archive ?? {};
    const warnings: string[] = [];
    if (problem !== undefined) warnings.push(`some records may stay in the store: ${problem}`);
    else if (keepsErased)
      warnings.push(
        `some records of "${name}" stay in the store, because a restored topic or cluster uses them`,
      );
    if (restoredFrom !== '')
      warnings.push(
        `records from before the point ${restoredFrom} stay in the folder of the cluster that made it, unless that folder is released or the topic is erased there too`,
      );
    return { points, warnings, isRepeat: ids.length > 0 && points.length === 0 };
  }

  async #describe(): Promise<AnswerOf<'describeArchive'>> {
    const { objects, settings, topicDefaults, brokerCalls, clock } = this.#deps;
    const image = this.#deps.image();
    const { archive } = image;
    const { health, lastComplete: lastWhole } = this.#backups;
    const problems: string[] = [];
    if (archive?.restoringFrom !== undefined)
      problems.push(
        `this cluster is only partly restored; to go on: relevo backup restore ${archive.restoringFrom} --execute`,
      );
    const sums = new Map<string, { localBytes: number; uploadLagBytes: number }>();
    const deadlineMs = settings.current['erasure.deadline.ms'];
    const answers = new Map<number, BrokerUploads>();
    const brokers = [...image.brokers.values()].filter(
      ({ fenced }) => (archive !== undefined || deadlineMs >= 0) && !fenced,
    );
    const asked = brokers.map(async ({ id }) => {
      const uploads = await brokerCalls
        .call(
          id,
          ArchiveBrokerService.describeUploads,
          {},
          timeoutPlusConnectLatency(this.#deps, DESCRIBE_MS),
        )
        .catch((error: unknown) => ({ topics: [], damage: [], problems: [errorMessageOf(error)] }));
      if ('erasureHolds' in uploads) answers.set(id, uploads);
      if (archive === undefined) return;
      health.noteUnreadable(uploads.damage);
      problems.push(...uploads.problems.map((problem) => `broker ${id}: ${problem}`));
      for (const { topicId, localBytes, lagBytes } of uploads.topics) {
        const sum = sums.get(topicId) ?? { localBytes: 0, uploadLagBytes: 0 };
        sum.localBytes += localBytes;
        sum.uploadLagBytes += lagBytes;
        sums.set(topicId, sum);
      }
    });
    await Promise.all(asked);
    const topics = [...(archive ? image.topicsById.values() : [])].map((topic) => {
      const pointers = [...(image.pointers.get(topic.id)?.values() ?? [])];
      const pausedUntilMs = Math.max(0, ...pointers.map((one) => one.pausedUntilMs));
      return {
        topic: topic.name,
        localBytes: 0,
        uploadLagBytes: 0,
        ...sums.get(topic.id),
        isTiered: isTiered(image, topic, topicSettings(topic.config, topicDefaults)),
        remoteBytes: totalManifestEntryBytes(pointers),
        partitions: topic.partitions.length,
        restoringPartitions: pointers.filter(({ seed }) => seed !== undefined).length,
        retentionPausedUntilMs: pausedUntilMs > clock.wallMs() ? pausedUntilMs : 0,
      };
    });
    const { dispute = '' } = this.#deps.history.view ?? {};
    return {
      store: objects.location,
      dispute,
      problems: [
        ...(dispute === '' ? [] : [dispute]),
        ...this.#backups.problems,
        ...problems,
        ...diskErasureBlockers(image, deadlineMs, answers),
      ],
      topics,
      generation: archive?.generation ?? '',
      restoredFrom: archive?.restoredFrom ?? '',
      awaitsRestore: settings.current['backup.restore.wait'] && isClusterUnused(image),
      pointIntervalMs: settings.current['backup.interval.ms'],
      points: image.points.size,
      lastPointMs: lastWhole?.timeMs ?? 0,
    };
  }
}
