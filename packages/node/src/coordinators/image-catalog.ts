import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { isTopicStillMirrored } from '@relevo/controller/parts/mirrors';
import type { MetadataDelta } from '@relevo/controller/replay';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { topicStateVerdict, topicStateError } from '@relevo/controller/topics/topic-state';
import type { CatalogTopic, TopicCatalog } from '@relevo/coordination/groups/topic-catalog';
import type { CallRefusal } from '@relevo/coordination/shard';

/** The topics that groups can read: all in the current cluster image, except internal ones. */
export class ConsumableTopicCatalog implements TopicCatalog {
  readonly #image: () => ClusterImage;
  /** Caches each topic's converted form, because an offset commit looks up the topic once for every offset. */
  readonly #known = new WeakMap<LiveOrSoftDeletedTopic, CatalogTopic>();

  constructor(image: () => ClusterImage) {
    this.#image = image;
  }

  find(name: string): CatalogTopic | undefined {
    return this.#catalogTopicOf(this.#image().topicsByName.get(name));
  }

  byId(topicId: string): CatalogTopic | undefined {
    // The cast is safe: an invalid id is just not found.
    return this.#catalogTopicOf(this.#image().topicsById.get(topicId as Uuid));
  }

  findByStorageName(storageName: string): CatalogTopic | undefined {
    return this.#catalogTopicOf(this.#image().topicsByStorageName.get(storageName));
  }

  isHidden(topicId: string): boolean {
    return this.#image().hiddenTopics.has(topicId as Uuid);
  }

  isMirrored(topicId: string): boolean {
    const entry = this.#image().mirroredTopics.get(topicId as Uuid);
    return entry !== undefined && isTopicStillMirrored(entry);
  }

  isReadOnly(topicId: string): boolean {
    return topicStateVerdict(this.#image(), topicId as Uuid, 'write') !== 'allowed';
  }

  stateChangeRefusal(topicId: string, action: string): CallRefusal | undefined {
    return topicStateError(this.#image(), topicId, 'progress', action);
  }

  *names(): Iterable<string> {
    for (const { name, internal } of this.#image().topicsById.values()) if (!internal) yield name;
  }

  #catalogTopicOf(topic: LiveOrSoftDeletedTopic | undefined): CatalogTopic | undefined {
    if (topic === undefined || topic.internal) return undefined;
    const known = this.#known.get(topic);
    if (known !== undefined) return known;
    const { id: topicId, storageName, partitions } = topic;
    const name = topicLabelOf(topic);
    const racks = (partition: number): readonly string[] => {
      const { brokers } = this.#image();
      const all = (partitions[partition]?.replicas ?? []).map((id) => brokers.get(id)?.rack ?? '');
      return [...new Set(all)].filter((rack) => rack !== '');
    };
    const found = { topicId, name, storageName, partitionCount: partitions.length, racks };
    this.#known.set(topic, found);
    return found;
  }
}

/**
 * Returns the names of the topics that were created or deleted, or got more partitions. Internal
 * topics are left out.
 */
export function changedTopics(delta: MetadataDelta): ReadonlySet<string> {
  const names = new Set<string>();
  const note = (topic: LiveOrSoftDeletedTopic): void => {
    if (!topic.internal) names.add(topicLabelOf(topic));
  };
  delta.createdTopics.forEach(note);
  delta.removedTopics.forEach(note);
  delta.purgedTopics.forEach(note);
  for (const { topic, before } of delta.partitions) if (before === undefined) note(topic);
  return names;
}
