/** Deletes, restores and purges topics on the active controller: on request, and as `DeletedTopicPurgePolicy` says. */
import { checkedUuid } from '@relevo/base/checked-ids';
import { errorMessageOf } from '@relevo/base/errors';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { isWallClockSettled, createRpcRoute } from '@relevo/base/ports';
import type { Counter, InjectableIoPorts, RpcRoute, TimerHandle } from '@relevo/base/ports';
import type { ClusterLoad } from '@relevo/controller/brokers/cluster-load';
import type { ClusterImage, SoftDeletedTopic } from '@relevo/controller/image';
import { DeletedTopicPurgePolicy } from '@relevo/controller/topics/purge-policy';
import type { TopicPurgeCause } from '@relevo/controller/topics/purge-policy';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import { checkTopicDeletionEnabled } from '../config/deletion-switch.ts';
import { deletedTopicRetentionMs } from '../config/erasure-limits.ts';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import { notControllerError } from './controller-errors.ts';
import type { ControllerService } from './controller-service.ts';

const REVIEW_EVERY_MS = 1000;
/** How many deleted topics are purged together, with one metadata log entry and one log message. */
const PURGES_PER_BATCH = 100;

export interface TopicDeletionsDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger' | 'metrics'
> {
  readonly controller: Pick<ControllerService, 'execute' | 'isActive'>;
  readonly expiry: ExpiryClock;
  readonly image: () => ClusterImage;
  readonly settings: LiveNodeSettings;
  readonly load: ClusterLoad;
}

export class TopicDeletions {
  readonly #deps: TopicDeletionsDeps;
  readonly #policy: DeletedTopicPurgePolicy;
  readonly #purged: Readonly<Record<TopicPurgeCause, Counter>>;
  readonly #spared = new Set<string>();
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(deps: TopicDeletionsDeps) {
    this.#deps = deps;
    this.#policy = new DeletedTopicPurgePolicy(deps.load);
    const { metrics, controller, image } = deps;
    const counter = (cause: TopicPurgeCause): Counter =>
      metrics.counter(
        'relevo_controller_purged_topics_total',
        'Deleted topics that this controller has purged by itself.',
        { cause },
      );
    this.#purged = {
      time: counter('time'),
      partitions: counter('partitions'),
      disk: counter('disk'),
    };
    metrics.measure(
      'relevo_controller_deleted_topics',
      'Deleted topics that can be restored; 0 except on the active controller.',
      () => [{ value: controller.isActive() ? image().hiddenTopics.size : 0 }],
    );
    metrics.measure(
      'relevo_controller_deleted_topic_bytes',
      'The size of all replicas of deleted topics that can be restored; 0 except on the active controller.',
      () => [{ value: controller.isActive() ? this.#hiddenBytes() : 0 }],
    );
  }

  routes(): RpcRoute[] {
    const { controller, image, settings } = this.#deps;
    return [
      createRpcRoute(methods.deleteTopic, async ({ name, topicId, purge }) => {
        const hiding = this.beforeDeleting();
        return controller.execute({
          kind: 'deleteTopic',
          name,
          ...(topicId !== '' && { topicId: checkedUuid(topicId) }),
          ...(!purge && hiding),
        });
      }),
      createRpcRoute(methods.restoreTopic, async ({ topicId, deletedMs, name }) => {
        await controller.execute({
          kind: 'restoreTopic',
          topicId: checkedUuid(topicId),
          deletedMs,
          name,
        });
        return { index: image().index };
      }),
      createRpcRoute(methods.purgeTopic, async ({ topicId, deletedMs }) => {
        checkTopicDeletionEnabled(settings.current);
        await controller.execute({ kind: 'purgeTopic', topicId: checkedUuid(topicId), deletedMs });
        return { index: image().index };
      }),
    ];
  }

  /**
   * Throws if topic deletion is disabled. Returns the current time as `hideAtMs` if the topic
   * should stay restorable, and an empty object if it should be deleted permanently.
   */
  beforeDeleting(): { readonly hideAtMs?: number } {
    checkTopicDeletionEnabled(this.#deps.settings.current);
    // Callers retry this error. Waiting here could let a later change overtake the deletion.
    if (!isWallClockSettled(this.#deps.clock)) throw notControllerError(undefined);
    return this.#periodMs > 0 ? { hideAtMs: this.#deps.clock.wallMs() } : {};
  }

  /**
   * Schedules the next check for topics to purge, if any deleted topics are kept. Call it after
   * each change of the image.
   */
  schedule(): void {
    const { timers, logger, image } = this.#deps;
    if (this.#isStopped || image().hiddenTopics.size === 0) return;
    this.#timer ??= timers.after(REVIEW_EVERY_MS, () => {
      this.#purgeDueTopics()
        // A purge fails if the topic was restored meanwhile, or another controller has taken over.
        .catch((error: unknown) =>
          logger.debug('a deleted topic was not purged', { error: errorMessageOf(error) }),
        )
        .finally(() => {
          this.#timer = undefined;
          this.schedule();
        });
    });
  }

  /** Keeps a hidden topic from being purged while `work` runs. */
  async sparing(topicId: string, work: () => Promise<void>): Promise<void> {
    this.#spared.add(topicId);
    await work().finally(() => this.#spared.delete(topicId));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  get #periodMs(): number {
    const { image, settings } = this.#deps;
    return deletedTopicRetentionMs(image(), settings.current);
  }

  async #purgeDueTopics(): Promise<void> {
    const { controller, clock, expiry, image, settings } = this.#deps;
    if (!controller.isActive()) return;
    const limits = {
      periodMs: this.#periodMs,
      partitionsMax: settings.current['deleted.topic.partitions.max'],
    };
    const now = {
      wallMs: clock.wallMs(),
      expiryMs: expiry.nowMs(),
      monotonicMs: clock.monotonicMs(),
    };
    const due = [...this.#policy.due(image(), limits, now)].filter(
      ([{ id }]) => !this.#spared.has(id),
    );
    for (const cause of new Set(due.map(([, why]) => why))) {
      const topics = due.flatMap(([topic, why]) => (why === cause ? [topic] : []));
      while (topics.length > 0) await this.#purge(topics.splice(0, PURGES_PER_BATCH), cause);
    }
  }

  async #purge(topics: readonly SoftDeletedTopic[], cause: TopicPurgeCause): Promise<void> {
    const { controller, logger } = this.#deps;
    const purges = topics.map(({ id: topicId, deletion: { deletedMs } }) =>
      controller.execute({ kind: 'purgeTopic', topicId, deletedMs }),
    );
    const outcomes = await Promise.allSettled(purges);
    const purged = topics.filter((_, at) => outcomes[at]?.status === 'fulfilled');
    this.#purged[cause].add(purged.length);
    if (purged.length > 0) {
      logger[cause === 'disk' ? 'warn' : 'info']('deleted topic purged', {
        topic: purged.map(({ deletion }) => deletion.name).join(),
        topicId: purged.map(({ id }) => id).join(),
        cause,
      });
    }
    // Throw if any purge has failed. That stops further purges, because the list of topics that are
    // due may be outdated.
    await Promise.all(purges);
  }

  #hiddenBytes(): number {
    const { image, load } = this.#deps;
    let bytes = 0;
    for (const { id, partitions } of image().hiddenTopics.values()) {
      for (const [number, { replicas }] of partitions.entries())
        bytes += replicas.length * (load.partition(id, number)?.bytes ?? 0);
    }
    return bytes;
  }
}
