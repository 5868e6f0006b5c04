/** The topics of the cluster, as far as a coordinator needs to know them. Without internal topics. */
export interface CatalogTopic {
  readonly topicId: string;
  readonly name: string;
  readonly partitionCount: number;
  /** Racks of the partition's replicas, without repeats; empty: unknown. */
  racks(partition: number): readonly string[];
}

export interface TopicCatalog {
  find(name: string): CatalogTopic | undefined;
  byId(topicId: string): CatalogTopic | undefined;
  names(): Iterable<string>;
}

export interface TopicPartitions {
  readonly topicId: string;
  readonly topic: string;
  readonly partitions: readonly number[];
}
