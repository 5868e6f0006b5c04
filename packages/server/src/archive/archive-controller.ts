/**
 * The active controller's RPC service for tiered storage, restore points and restores. See
 * packages/archive/README.md.
 */
import { Catalog } from '@relevo/archive/catalog';
import type { PointSummary } from '@relevo/archive/catalog';
import type { PartitionKey } from '@relevo/archive/keys';
import { bytesOf } from '@relevo/archive/manifest';
import { unavailable } from '@relevo/archive/objects';
import { verifyStep } from '@relevo/archive/verification';
import { checkedUuid } from '@relevo/base/checked-ids';
import { overDistance } from '@relevo/base/distance';
import { ApiError, messageOf } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import { limitedLogger } from '@relevo/base/limited-logger';
import { StoreError } from '@relevo/base/object-store';
import { route } from '@relevo/base/ports';
import type { Method, Route } from '@relevo/base/ports';
import { storedPartition } from '@relevo/controller/partition-image';
import { pointerOf } from '@relevo/controller/parts/archive';
import { isTiered } from '@relevo/controller/tiering';
import { topicSettings } from '@relevo/controller/topic-config';
import {
  ArchiveBrokerService,
  ArchiveControllerService as methods,
} from '@relevo/rpc/gen/cluster/archive';
import type { Component } from '../component.ts';
import type { ArchiveControllerDeps, ArchiveDeps } from './archive-deps.ts';
import { ArchiveKeeper } from './archive-keeper.ts';
import { restoreCluster, restoreTopic } from './restores.ts';
import { LATEST, findPoint, imageAt, pointsWith } from './stored-points.ts';

const DESCRIBE_MS = 1500;

type Description = ReturnType<typeof methods.describeArchive.response.decode>;

export class ArchiveController implements Component {
  readonly name = 'archive controller';
  readonly #deps: ArchiveDeps;
  readonly #keeper: ArchiveKeeper;

  constructor(deps: ArchiveControllerDeps) {
    this.#deps = { ...deps, logger: limitedLogger(deps), catalog: new Catalog(deps.objects) };
    this.#keeper = new ArchiveKeeper(this.#deps);
  }

  start(): void {
    this.#keeper.start();
  }

  stop(): void {
    this.#keeper.stop();
  }

  routes(): Route[] {
    const deps = this.#deps;
    const keeper = this.#keeper;
    const { controller, image, catalog, objects } = deps;
    return [
      route(methods.commitPointers, async (request) => {
        const proposals = request.proposals.map((one) => ({
          ...one,
          topicId: checkedUuid(one.topicId),
        }));
        await controller.execute({ kind: 'commitPointers', proposals });
        return { index: image().index };
      }),
      this.#serve(methods.describeArchive, () => this.#describe()),
      this.#serve(methods.listTopicPoints, async ({ topic }) => ({
        points: (await this.#purged(topic)).points,
        warnings: [],
      })),
      this.#withStore(methods.listPoints, async (_, generation) => {
        const { heads, problems } = await catalog.list();
        return { points: heads.map(({ point }) => point), generation, problems };
      }),
      this.#withStore(methods.createPoint, async () => (await keeper.requestPoint()).point),
      this.#withStore(methods.verifyPoint, async ({ point, cursor }, generation) => {
        const head = await findPoint(deps, point === LATEST ? (keeper.last?.id ?? point) : point);
        const step = await verifyStep(objects, head, cursor, () => imageAt(deps, head));
        if (step.damaged.length > 0 && head.point.generation === generation)
          await this.#uploadAgain(step.damaged, generation);
        return { ...step, point: head.point };
      }),
      this.#withStore(methods.restoreCluster, (request) =>
        keeper.turns.run(() => restoreCluster(deps, request)),
      ),
      this.#withStore(methods.restoreTopicAt, (request) =>
        keeper.turns.run(() => restoreTopic(deps, request)),
      ),
      this.#withStore(methods.eraseTopic, ({ topic }, generation) =>
        this.#erase(topic, generation),
      ),
      this.#withStore(methods.resetArchive, () => keeper.reset()),
    ];
  }

  #serve<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    handle: (request: Request) => Promise<NoInfer<Response>>,
  ): Route {
    return route(method, async (request) => {
      await this.#deps.controller.confirmed();
      return handle(request).catch((error: unknown) => {
        throw error instanceof StoreError ? unavailable(error.message) : error;
      });
    });
  }

  #withStore<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    handle: (request: Request, generation: string) => Promise<NoInfer<Response>>,
  ): Route {
    return this.#serve(method, async (request) => {
      if (this.#deps.objects.location !== '')
        return handle(request, (await this.#keeper.open()).generation);
      const message =
        'this cluster has no store: set archive.store to s3://BUCKET/PREFIX or a shared directory, on all nodes';
      throw new ApiError('INVALID_CONFIG', message);
    });
  }

  /**
   * Makes the leaders upload these partitions again, so that later restore points do not reuse
   * their damaged objects. It raises the version of each archive pointer (the metadata that locates
   * a partition's objects), so that the leader also uploads its newest records again.
   */
  async #uploadAgain(partitions: readonly PartitionKey[], generation: string): Promise<void> {
    const image = this.#deps.image();
    const proposals = partitions.map(({ topicId: id, partition }) => {
      const topicId = uuid(id);
      const before = pointerOf(image, topicId, partition);
      const dropped = before.isTiered ? {} : { manifest: undefined, bytes: 0 };
      const pointer = { ...before, ...dropped, version: before.version + 1 };
      const leaderEpoch = storedPartition(image, topicId, partition)?.leaderEpoch ?? -1;
      return { topicId, partition, leaderEpoch, generation, round: undefined, pointer };
    });
    await this.#deps.controller.execute({ kind: 'commitPointers', proposals });
  }

  /**
   * Returns the ids of the purged topics that had this name, and the restore points that hold them.
   */
  async #purged(name: string): Promise<{ ids: string[]; points: PointSummary[] }> {
    const ids = new Set<string>();
    const points: PointSummary[] = [];
    for await (const { head, topicId, isErased } of pointsWith(this.#deps, name)) {
      if (this.#deps.image().storedTopics.has(uuid(topicId))) continue;
      ids.add(topicId);
      if (!isErased) points.unshift(head.point);
    }
    return { ids: [...ids], points };
  }

  /**
   * Erases the purged topics of this name from the object store. Topics that are already marked as
   * erased are erased again, because the first attempt may have failed.
   */
  async #erase(
    name: string,
    generation: string,
  ): Promise<{ points: PointSummary[]; warnings: string[] }> {
    const { catalog, image } = this.#deps;
    // Wait for any restore point that is being made, because it may still hold the topic.
    const { ids, points } = await this.#keeper.turns.run(() => this.#purged(name));
    for (const topicId of ids) await catalog.markErased(generation, topicId);
    const { keepsErased, problem } = await this.#keeper.collect(ids);
    const { restoredFrom = '' } = image().archive ?? {};
    const warnings: string[] = [];
    if (problem !== undefined) warnings.push(`some records may stay in the store: ${problem}`);
    else if (keepsErased)
      warnings.push(
        `some records of "${name}" stay in the store, because a restored topic or cluster uses them`,
      );
    if (restoredFrom !== '')
      warnings.push(
        `records from before the point ${restoredFrom} stay in the folder of the cluster that made it`,
      );
    return { points, warnings };
  }

  async #describe(): Promise<Description> {
    const { objects, settings, topicDefaults, brokerCalls, clock } = this.#deps;
    const image = this.#deps.image();
    const { archive } = image;
    const { problems, last } = this.#keeper;
    const sums = new Map<string, { localBytes: number; uploadLagBytes: number }>();
    const brokers = [...image.brokers.values()].filter(({ fenced }) => archive && !fenced);
    const asked = brokers.map(async ({ id }) => {
      const uploads = await brokerCalls
        .call(id, ArchiveBrokerService.describeUploads, {}, overDistance(this.#deps, DESCRIBE_MS))
        .catch((error: unknown) => ({ topics: [], problems: [messageOf(error)] }));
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
        remoteBytes: bytesOf(pointers),
        partitions: topic.partitions.length,
        restoringPartitions: pointers.filter(({ seed }) => seed !== undefined).length,
        retentionPausedUntilMs: pausedUntilMs > clock.wallMs() ? pausedUntilMs : 0,
      };
    });
    return {
      store: objects.location,
      problems,
      topics,
      generation: archive?.generation ?? '',
      restoredFrom: archive?.restoredFrom ?? '',
      pointIntervalMs: settings.current['backup.interval.ms'],
      points: image.points.size,
      lastPointMs: last?.timeMs ?? 0,
    };
  }
}
