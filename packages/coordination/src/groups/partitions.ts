/** Sets of partitions, by topic id. */
import type { TopicPartitions } from './group-calls.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** Partition numbers by topic id. A topic without partitions has no entry. */
export type PartitionsByTopicId = ReadonlyMap<string, ReadonlySet<number>>;
/** A member's partitions: topic id → partition → the epoch in which it was assigned. No inner map is empty. */
export type OwnedPartitions = ReadonlyMap<string, ReadonlyMap<number, number>>;
/** The new owner of each reassigned partition, by topic id. Undefined means that nobody gets it. */
export type NewPartitionOwners = ReadonlyMap<string, ReadonlyMap<number, string | undefined>>;
type AnyPartitions = ReadonlyMap<string, ReadonlySet<number> | ReadonlyMap<number, unknown>>;

export const NO_PARTITIONS: ReadonlyMap<string, never> = new Map<string, never>();

export const hasPartition = (
  partitions: AnyPartitions,
  topicId: string,
  partition: number,
): boolean => partitions.get(topicId)?.has(partition) === true;

export function countPartitions(partitions: AnyPartitions): number {
  let count = 0;
  for (const numbers of partitions.values()) count += numbers.size;
  return count;
}

export function* eachPartition(
  partitions: AnyPartitions,
): Generator<readonly [topicId: string, partition: number]> {
  for (const [topicId, numbers] of partitions) {
    for (const partition of numbers.keys()) yield [topicId, partition];
  }
}

export function isPartitionSubset(partitions: AnyPartitions, others: AnyPartitions): boolean {
  for (const [topicId, numbers] of partitions) {
    const known = others.get(topicId);
    for (const partition of numbers.keys()) if (known?.has(partition) !== true) return false;
  }
  return true;
}

export const samePartitions = (a: AnyPartitions, b: AnyPartitions | undefined): boolean =>
  a === b ||
  (b !== undefined && countPartitions(a) === countPartitions(b) && isPartitionSubset(a, b));

export function arePartitionsDisjoint(a: AnyPartitions, b: AnyPartitions): boolean {
  for (const [topicId, numbers] of a) {
    const others = b.get(topicId);
    for (const partition of numbers.keys()) if (others?.has(partition) === true) return false;
  }
  return true;
}

export function partitionsByTopicIdFromList(
  list: readonly Pick<TopicPartitions, 'topicId' | 'partitions'>[],
): PartitionsByTopicId {
  const partitions = new Map<string, Set<number>>();
  for (const { topicId, partitions: numbers } of list) {
    for (const partition of numbers) addPartition(partitions, topicId, partition);
  }
  return partitions;
}

export function addPartition(
  partitions: Map<string, Set<number>>,
  topicId: string,
  partition: number,
): void {
  partitions.getOrInsertComputed(topicId, () => new Set()).add(partition);
}

export const sortedPartitionNumbers = (numbers: Iterable<number>): number[] =>
  [...numbers].toSorted((a, b) => a - b);

/** Lists partitions for a response, sorted and with topic names. Deleted topics are left out. */
export function toSortedTopicPartitions(
  partitions: AnyPartitions,
  topics: TopicCatalog,
): TopicPartitions[] {
  const list: TopicPartitions[] = [];
  for (const [topicId, numbers] of partitions) {
    const topic = topics.byId(topicId)?.name;
    if (topic !== undefined)
      list.push({ topicId, topic, partitions: sortedPartitionNumbers(numbers.keys()) });
  }
  return list.toSorted((a, b) => (a.topic < b.topic ? -1 : 1));
}
