import type { CallRefusal } from '../shard.ts';

/** What a coordinator needs to know about a topic. Internal topics are not in the catalog. */
export interface CatalogTopic {
  readonly topicId: string;
  readonly name: string;
  /** The topic name used in the keys of offset commit records. Default: `name`. */
  readonly storageName?: string;
  readonly partitionCount: number;
  /** Returns the distinct racks of the partition's replicas, or an empty list if they are unknown. */
  racks(partition: number): readonly string[];
}

export interface TopicCatalog {
  find(name: string): CatalogTopic | undefined;
  byId(topicId: string): CatalogTopic | undefined;
  names(): Iterable<string>;
  /** Finds a topic by the name in its offset records. Unlike `find`, it also finds soft-deleted topics. */
  findByStorageName(storageName: string): CatalogTopic | undefined;
  /** Whether the topic is deleted, but can be restored. Its state must be kept, and not shown. */
  isHidden(topicId: string): boolean;
  /** Whether the topic is being mirrored from another cluster, even if that mirror is paused. Default: false. */
  isMirrored?(topicId: string): boolean;
  /** Whether the topic is a mirror's copy, and not yet promoted. Default: false. */
  isReadOnly?(topicId: string): boolean;
  /** Returns an error if offsets and queue state in the topic may not change now, as during a cluster switchover. */
  stateChangeRefusal?(topicId: string, action: string): CallRefusal | undefined;
}

/** Returns the topic name used in offset commit records, or an empty string if the topic does not exist. */
export function topicNameInOffsetRecords(topics: TopicCatalog, name: string): string {
  const live = topics.find(name);
  return live === undefined ? '' : (live.storageName ?? name);
}

/** Maps the topic name in an offset record to the name that clients see. Undefined if the topic is deleted. */
export function clientTopicNameOfOffsetRecord(
  topics: TopicCatalog,
  storageName: string,
): string | undefined {
  const topic = topics.findByStorageName(storageName);
  return topic === undefined || topics.isHidden(topic.topicId) ? undefined : topic.name;
}

export interface TopicPartitions {
  readonly topicId: string;
  readonly topic: string;
  readonly partitions: readonly number[];
}
