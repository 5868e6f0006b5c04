import { encodeClassicAssignment } from './classic-upgrade.ts';
import type { CommittedOffsets } from './committed-offsets.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import type {
  GroupDescription,
  GroupSummary,
  MemberDescription,
  GroupPartitionDescription,
} from './group-calls.ts';
import type { MemberSessions } from './member-sessions.ts';
import {
  addPartition,
  eachPartition,
  sortedPartitionNumbers,
  toSortedTopicPartitions,
} from './partitions.ts';
import type { PartitionsByTopicId } from './partitions.ts';
import { KEPT_ACROSS_PROTOCOLS_REASON } from './reasons.ts';
import { preferredAssignor } from './rebalance.ts';
import { clientTopicNameOfOffsetRecord, topicNameInOffsetRecords } from './topic-catalog.ts';
import type { TopicCatalog } from './topic-catalog.ts';

interface DescriptionDeps {
  readonly topics: TopicCatalog;
  readonly committed: CommittedOffsets;
}

export const consumerGroupSummary = (group: ConsumerGroup): GroupSummary => ({
  group: group.id,
  type: 'consumer',
  state: group.state,
  memberCount: group.members.size,
  protocolType: 'consumer',
});

export const offsetsOnlyGroupSummary = (group: string): GroupSummary => ({
  group,
  type: 'offsets',
  state: 'Empty',
  memberCount: 0,
  protocolType: '',
});

export const describeOffsetsOnlyGroup = (
  group: string,
  deps: DescriptionDeps,
): GroupDescription => ({
  ...offsetsOnlyGroupSummary(group),
  epoch: 0,
  assignor: '',
  members: [],
  partitions: describePartitions(group, undefined, deps),
  rebalances: [],
});

export const describeConsumerGroup = (
  group: ConsumerGroup,
  sessions: MemberSessions,
  nowMs: number,
  deps: DescriptionDeps,
): GroupDescription => ({
  ...consumerGroupSummary(group),
  epoch: group.epoch,
  assignor: preferredAssignor(group.members.values()),
  members: describeMembers(group, sessions, nowMs, deps.topics),
  partitions: describePartitions(group.id, group, deps),
  rebalances: group.history.latest().map(({ moves: _moves, ...rebalance }) => rebalance),
});

const describeMembers = (
  group: ConsumerGroup,
  sessions: MemberSessions,
  nowMs: number,
  topics: TopicCatalog,
): MemberDescription[] =>
  [...group.members.values()].map(({ id, facts, assignment, joinedMs }) => ({
    memberId: id,
    instanceId: facts.instanceId,
    caller: facts.caller,
    rack: facts.rack,
    memberEpoch: assignment.epoch,
    subscription: facts.subscription,
    owned: toSortedTopicPartitions(ownedBy(assignment), topics),
    target: toSortedTopicPartitions(group.target(id), topics),
    joinedMs,
    silentMs: sessions.silentMs(group.id, id, nowMs),
    isDisconnected: sessions.isDisconnected(group.id, id),
    ...sessions.reported(group.id, id),
    classic: facts.classic && {
      metadata: facts.classic.protocols[0]?.metadata ?? new Uint8Array(),
      assignment: encodeClassicAssignment({ facts, assignment }, topics),
    },
  }));

/** Returns a member's assigned partitions, plus those that it has not yet given up. */
function ownedBy({
  assigned,
  revoking,
}: {
  assigned: OwnedOf;
  revoking: OwnedOf;
}): PartitionsByTopicId {
  const owned = new Map<string, Set<number>>();
  for (const partitions of [assigned, revoking]) {
    for (const [topicId, partition] of eachPartition(partitions)) {
      addPartition(owned, topicId, partition);
    }
  }
  return owned;
}
type OwnedOf = Parameters<typeof eachPartition>[0];

/** Describes the partitions that are in a member's target assignment or have a committed offset. */
function describePartitions(
  groupId: string,
  group: ConsumerGroup | undefined,
  { topics, committed }: DescriptionDeps,
): GroupPartitionDescription[] {
  const byTopic = new Map<string, Set<number>>();
  for (const target of group?.targets.values() ?? []) {
    for (const [topicId, partition] of eachPartition(target)) {
      const name = topics.byId(topicId)?.name;
      if (name !== undefined) addPartition(byTopic, name, partition);
    }
  }
  const offsets = committed.topics(groupId);
  for (const [storageName, topic] of offsets) {
    const name = clientTopicNameOfOffsetRecord(topics, storageName);
    if (name === undefined) continue;
    for (const partition of topic.partitions()) addPartition(byTopic, name, partition);
  }
  const names = [...byTopic.keys()].toSorted();
  const beginsMs = group?.history.beginsMs ?? 0;
  return names.flatMap((topic) => {
    const topicId = topics.find(topic)?.topicId ?? '';
    return sortedPartitionNumbers(byTopic.get(topic) ?? []).map((partition) => {
      const move = group?.history.lastMove(topicId, partition);
      const committed = offsets.get(topicNameInOffsetRecords(topics, topic))?.get(partition);
      const memberId = group?.ownerOf(topicId, partition);
      const isKept = memberId !== undefined && move === undefined;
      return {
        topic,
        partition,
        memberId,
        assignedMs: isKept ? beginsMs : (move?.atMs ?? 0),
        reason: isKept ? KEPT_ACROSS_PROTOCOLS_REASON : (group?.history.reasonOf(move) ?? ''),
        committed: committed !== undefined && committed.offset >= 0 ? committed : undefined,
      };
    });
  });
}
