/** Decides which member of a group should read which partitions. */
import type { PartitionsByTopicId } from '../partitions.ts';
import type { CatalogTopic } from '../topic-catalog.ts';

export interface AssignorMember {
  readonly id: string;
  readonly rack: string | undefined;
  /** The ids of the subscribed topics that exist. */
  readonly topics: ReadonlySet<string>;
  /** The member's previous target assignment. It may contain partitions that no longer exist. */
  readonly previous: PartitionsByTopicId;
}

export interface AssignorInput {
  /** The group's members, sorted so that a restarted static member keeps its position, and so its assignment. */
  readonly members: readonly AssignorMember[];
  readonly topics: ReadonlyMap<string, CatalogTopic>;
}

/** Assigns each partition to one subscriber. The result is keyed by member id, and omits members that get none. */
export type Assignor = (input: AssignorInput) => ReadonlyMap<string, PartitionsByTopicId>;
