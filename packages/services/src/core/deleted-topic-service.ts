/** Lists, restores and purges deleted topics. Rights are checked on the name that a topic had. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { SoftDeletedTopic } from '@relevo/controller/image';
import { deletedTopicsOldestFirst } from '@relevo/controller/topics/purge-policy';
import { leaderEpochsBeforeLastRestore } from '@relevo/controller/metadata/topic-image';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import { checkTopicDeletionEnabled } from '@relevo/node/config/deletion-switch';
import { deletedTopicRetentionMs } from '@relevo/node/config/erasure-limits';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { ClusterAdminService, ClusterAdminServiceDeps } from './admin.ts';
import type { Caller } from './caller.ts';
import { authorizeTopicSchemaContextChange } from './schema-rights.ts';

export interface DeletedTopicServiceDeps extends Pick<
  ClusterAdminServiceDeps,
  'access' | 'controller' | 'image'
> {
  readonly admin: ClusterAdminService;
  readonly settings: LiveNodeSettings;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

interface NamedTopic {
  readonly topic: string;
  /** The id of the topic. In a request, an empty id matches any deleted topic with the name. */
  readonly topicId: string;
}

interface RestoredTopic extends NamedTopic {
  readonly partitions: number;
}

interface DeletedTopic extends RestoredTopic {
  readonly deletedMs: number;
  readonly expiresMs: number;
  readonly offlinePartitions: number;
}

const LIST_HINT = 'see "relevo topic list --deleted"';

export class DeletedTopicService {
  readonly #deps: DeletedTopicServiceDeps;

  constructor(deps: DeletedTopicServiceDeps) {
    this.#deps = deps;
  }

  /** The deleted topics that the caller may describe, oldest first. */
  async list(caller: Caller): Promise<DeletedTopic[]> {
    const { access, image, freshness } = this.#deps;
    await freshness.untilCurrent();
    return deletedTopicsOldestFirst(image())
      .filter(({ deletion }) => access.allows(caller, 'describeTopic', 'topic', deletion.name))
      .map(({ id, partitions, deletion: { name, deletedMs } }) => ({
        topic: name,
        topicId: id,
        partitions: partitions.length,
        deletedMs,
        expiresMs: deletedMs + this.periodMs,
        offlinePartitions: partitions.filter(({ leader }) => leader === NO_BROKER).length,
      }));
  }

  /** Restores a deleted topic under `newName`, or under its old name if `newName` is empty. */
  async restore(
    caller: Caller,
    wanted: NamedTopic & { readonly newName: string },
  ): Promise<RestoredTopic> {
    const { access, admin, controller, image, freshness } = this.#deps;
    const { topic: name } = wanted;
    const newName = wanted.newName === '' ? name : wanted.newName;
    checkTopicNameLength(name);
    access.check(caller, 'restoreTopic', 'topic', name);
    admin.checkCreates(caller, newName);
    if (newName !== name) admin.authorizeTopicDeletion(caller, name);
    await freshness.untilCurrent();
    const live = image().topicsByName.get(newName);
    // The topic is restored already: this is a retry by a caller that missed the first answer.
    if (live?.id === wanted.topicId && leaderEpochsBeforeLastRestore(live) !== undefined)
      return { topic: newName, topicId: live.id, partitions: live.partitions.length };
    const [{ id: topicId, deletion, partitions, config }, ...others] = this.#find(wanted);
    // If several deleted topics had this name, the caller must choose. The latest is no safe
    // default: it is often an empty topic that a client's request has auto-created.
    if (others.length > 0) {
      const message = `${others.length + 1} deleted topics had the name "${name}": choose one by its id; ${LIST_HINT}`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    if (newName !== name) authorizeTopicSchemaContextChange(this.#deps, caller, newName, config);
    const count = access.beginMutation(caller);
    const restoring = controller
      .for(caller)
      .restoreTopic({ topicId, deletedMs: deletion.deletedMs }, newName);
    await access.audited(caller, 'restoreTopic', { name, newName, topicId }, restoring);
    count(partitions.length);
    await admin.untilImage(({ topicsById }) => topicsById.has(topicId));
    return { topic: newName, topicId, partitions: partitions.length };
  }

  async purge(caller: Caller, wanted: NamedTopic): Promise<void> {
    const { access, admin, controller, settings, freshness } = this.#deps;
    const { topic: name } = wanted;
    admin.authorizeTopicDeletion(caller, name);
    checkTopicDeletionEnabled(settings.current);
    await freshness.untilCurrent();
    for (const { id: topicId, deletion } of this.#find(wanted)) {
      const purging = controller.for(caller).purgeTopic({ topicId, deletedMs: deletion.deletedMs });
      await access.audited(caller, 'purgeTopic', { name, topicId }, purging);
    }
  }

  /** How long a deleted topic can be restored. 0: it is erased at once. */
  get periodMs(): number {
    const { image, settings } = this.#deps;
    return deletedTopicRetentionMs(image(), settings.current);
  }

  #find({ topic, topicId }: NamedTopic): [SoftDeletedTopic, ...SoftDeletedTopic[]] {
    const [first, ...others] = deletedTopicsOldestFirst(this.#deps.image()).filter(
      ({ id, deletion }) => deletion.name === topic && (topicId === '' || topicId === id),
    );
    if (first !== undefined) return [first, ...others];
    const hint =
      this.periodMs > 0
        ? LIST_HINT
        : 'this cluster erases deleted topics at once (deleted.topic.retention.ms)';
    const message = `no deleted topic "${topic}"${topicId === '' ? '' : ' with this id'} is kept: ${hint}`;
    throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }
}
