/**
 * The `range` assignor gives each member a consecutive range of each topic's partitions. If all
 * members read the same topics with equal partition counts, the member that gets `orders-3` also
 * gets `payments-3`, so it can join their records by key.
 */
import type { PartitionsByTopicId } from '../partitions.ts';
import type { AssignorInput } from './assignor.ts';

export function rangeAssignor({
  members,
  topics,
}: AssignorInput): ReadonlyMap<string, PartitionsByTopicId> {
  const assignment = new Map<string, Map<string, ReadonlySet<number>>>();
  for (const topic of topics.values()) {
    const readers = members.filter((member) => member.topics.has(topic.topicId));
    const share = Math.floor(topic.partitionCount / readers.length);
    const withOneMore = topic.partitionCount % readers.length;
    let next = 0;
    readers.forEach(({ id }, index) => {
      const end = next + share + (index < withOneMore ? 1 : 0);
      if (end === next) return;
      const range = new Set<number>();
      while (next < end) range.add(next++);
      const partitions = assignment.get(id) ?? new Map<string, ReadonlySet<number>>();
      assignment.set(id, partitions.set(topic.topicId, range));
    });
  }
  return assignment;
}
