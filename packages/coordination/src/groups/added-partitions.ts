/**
 * Commits offset 0 for partitions that are added to a topic that a group is already reading.
 * Otherwise consumers with `auto.offset.reset=latest` would skip the records that were written
 * before they noticed the new partitions.
 */
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { CoordinatorRecord, CoordinatorTime } from '../shard.ts';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { ConsumerGroupDraft } from './consumer-group-draft.ts';
import { LIFETIME_CODES } from './offset-codec.ts';
import { hasPartition } from './partitions.ts';
import type { NewPartitionOwners } from './partitions.ts';
import { topicNameInOffsetRecords } from './topic-catalog.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** The most newly added partitions for which the coordinator commits offset 0 in one rebalance. */
const ADDED_MAX = 1000;

export interface AddedPartitionsDeps {
  readonly topics: TopicCatalog;
  readonly hasOffset: (group: string, topic: string, partition: number) => boolean;
}

/** The partition count of each topic, by topic id. */
export type PartitionCounts = ReadonlyMap<string, number>;

/** Returns records that commit offset 0 for partitions that were added to a topic that the group already reads. */
export function commitsForAddedPartitions(
  { before, now }: ConsumerGroupDraft,
  moved: NewPartitionOwners,
  { topics, hasOffset }: AddedPartitionsDeps,
): CoordinatorRecord[] {
  const { id: group, history, targets } = before;
  const known = [...targets.values()];
  const records: CoordinatorRecord[] = [];
  for (const [topicId, partitions] of moved) {
    const topic = topics.byId(topicId)?.name;
    const wasRead = history.hasMoves(topicId) || known.some((target) => target.has(topicId));
    if (topic === undefined || !wasRead) continue;
    for (const [partition, owner] of partitions) {
      const isKnown =
        owner === undefined ||
        history.lastMove(topicId, partition) !== undefined ||
        before.ownerOf(topicId, partition) !== undefined ||
        known.some((target) => hasPartition(target, topicId, partition)) ||
        hasOffset(group, topic, partition);
      if (isKnown || records.length >= ADDED_MAX) continue;
      records.push(
        startOf({ group, topic: topicNameInOffsetRecords(topics, topic), partition }, topicId, now),
      );
    }
  }
  return records;
}

/** Returns records that commit offset 0 for partitions added since a classic group's last assignment. */
export function commitsForGrownTopics(
  group: string,
  before: PartitionCounts,
  now: CoordinatorTime,
  { topics, hasOffset }: AddedPartitionsDeps,
): CoordinatorRecord[] {
  const records: CoordinatorRecord[] = [];
  for (const [topicId, count] of before) {
    const { name: topic = '', partitionCount = 0 } = topics.byId(topicId) ?? {};
    for (let partition = count; partition < partitionCount; partition++) {
      if (records.length >= ADDED_MAX) return records;
      if (hasOffset(group, topic, partition)) continue;
      records.push(
        startOf({ group, topic: topicNameInOffsetRecords(topics, topic), partition }, topicId, now),
      );
    }
  }
  return records;
}

export function countPartitionsOf(names: Iterable<string>, topics: TopicCatalog): PartitionCounts {
  const counts = new Map<string, number>();
  for (const name of names) {
    const topic = topics.find(name);
    if (topic !== undefined) counts.set(topic.topicId, topic.partitionCount);
  }
  return counts;
}

const startOf = (
  key: { readonly group: string; readonly topic: string; readonly partition: number },
  topicId: string,
  now: CoordinatorTime,
): CoordinatorRecord =>
  encodeCoordinatorRecord(offsetCommitRecord, key, {
    offset: 0,
    leaderEpoch: -1,
    metadata: '',
    topicId,
    commitTimestamp: now.wallMs,
    expireTimestamp: -1,
    lifetime: LIFETIME_CODES.none,
    user: '',
  });
