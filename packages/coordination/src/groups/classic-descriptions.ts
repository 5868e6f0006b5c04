import { partitionName } from '@relevo/base/ids';
import { decodeAssignment, decodeSubscription } from '@relevo/kafka-protocol/consumer-protocol';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import type { PartitionCounts } from './added-partitions.ts';
import type { ClassicGroup, ClassicMember } from './classic-group.ts';
import { CONSUMER_PROTOCOL, topicsOfSubscription } from './classic-group.ts';
import type {
  GroupDescription,
  GroupSummary,
  MemberDescription,
  GroupPartitionDescription,
  TopicPartitions,
} from './group-calls.ts';
import type { MemberSessions } from './member-sessions.ts';
import { toSortedTopicPartitions } from './partitions.ts';
import { partitionsByTopicIdFromNames } from './classic-upgrade.ts';
import type { TopicCatalog } from './topic-catalog.ts';

export const classicGroupSummary = (group: ClassicGroup): GroupSummary => ({
  group: group.id,
  type: 'classic',
  state: group.state,
  memberCount: group.members.size,
  protocolType: group.protocolType ?? '',
});

/** Describes a classic group for admin tools. `offsets` lists the partitions with a committed offset. */
export function describeClassicGroup(
  group: ClassicGroup,
  sessions: MemberSessions,
  nowMs: number,
  topics: TopicCatalog,
  offsets: readonly GroupPartitionDescription[],
): GroupDescription {
  const members = [...group.members.values()].map((member) =>
    describeMember(group, member, sessions.silentMs(group.id, member.id, nowMs), topics),
  );
  const partitions = new Map(
    offsets.map((described) => [partitionName(described.topic, described.partition), described]),
  );
  for (const { memberId, owned } of members) {
    for (const { topic, partitions: numbers } of owned) {
      for (const partition of numbers) {
        const name = partitionName(topic, partition);
        const move = group.history.lastMove(name);
        partitions.set(name, {
          topic,
          partition,
          memberId,
          assignedMs: move?.atMs ?? group.stateSinceMs,
          reason: move?.reason ?? '',
          committed: partitions.get(name)?.committed,
        });
      }
    }
  }
  return {
    ...classicGroupSummary(group),
    epoch: group.generation,
    assignor: group.protocol ?? '',
    members,
    partitions: [...partitions.values()].toSorted(
      (a, b) => (a.topic < b.topic ? -1 : Number(a.topic > b.topic)) || a.partition - b.partition,
    ),
    rebalances: group.history.rebalances,
  };
}

function describeMember(
  group: ClassicGroup,
  member: ClassicMember,
  silentMs: number,
  topics: TopicCatalog,
): MemberDescription {
  const owned = assignedTo(group, member, topics);
  const metadata = group.metadataOf(member);
  const subscribed = group.protocolType === CONSUMER_PROTOCOL && topicsOfSubscription(metadata);
  return {
    memberId: member.id,
    instanceId: member.instanceId,
    caller: member.caller,
    rack: undefined,
    memberEpoch: group.generation,
    subscription: { topics: subscribed || [], topicPattern: '' },
    owned,
    target: owned,
    joinedMs: member.joinedMs,
    silentMs,
    isDisconnected: false,
    classic: { metadata, assignment: member.assignment },
  };
}

/** The member that has each partition, by the partition's name. */
export function partitionOwnersIn(
  group: ClassicGroup,
  topics: TopicCatalog,
): ReadonlyMap<string, string> {
  const owners = new Map<string, string>();
  for (const member of group.members.values()) {
    for (const { topic, partitions } of assignedTo(group, member, topics)) {
      for (const partition of partitions) owners.set(partitionName(topic, partition), member.id);
    }
  }
  return owners;
}

/**
 * Infers how many partitions each topic had at the group's last rebalance, from the highest
 * partition number that a member is assigned or owned before. The latter matter because a
 * cooperative rebalance leaves revoked partitions unassigned for one generation.
 */
export function partitionCountsAtLastRebalance(
  group: ClassicGroup,
  topics: TopicCatalog,
): PartitionCounts {
  const counts = new Map<string, number>();
  for (const member of group.members.values()) {
    const before = ownedBefore(group, member, topics);
    for (const { topicId, partitions } of [...assignedTo(group, member, topics), ...before]) {
      for (const partition of partitions) {
        counts.set(topicId, Math.max(counts.get(topicId) ?? 0, partition + 1));
      }
    }
  }
  return counts;
}

/** Returns the partitions assigned to a member, or none if its assignment cannot be decoded. */
const assignedTo = (
  group: ClassicGroup,
  { assignment }: ClassicMember,
  topics: TopicCatalog,
): readonly TopicPartitions[] =>
  readable(group, topics, () => decodeAssignment(assignment).assignedPartitions);

/** Returns the partitions that the member owned when it joined this generation. Eager members own none. */
const ownedBefore = (
  group: ClassicGroup,
  member: ClassicMember,
  topics: TopicCatalog,
): readonly TopicPartitions[] =>
  readable(group, topics, () => decodeSubscription(group.metadataOf(member)).ownedPartitions);

function readable(
  { protocolType }: ClassicGroup,
  topics: TopicCatalog,
  read: () => Parameters<typeof partitionsByTopicIdFromNames>[0],
): readonly TopicPartitions[] {
  if (protocolType !== CONSUMER_PROTOCOL) return [];
  try {
    return toSortedTopicPartitions(partitionsByTopicIdFromNames(read(), topics), topics);
  } catch (error) {
    if (error instanceof MalformedMessage) return [];
    throw error;
  }
}
