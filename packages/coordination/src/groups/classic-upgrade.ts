/** Turns classic groups into consumer groups, and back. `group-migrations.ts` decides when. */
import { ApiError } from '@relevo/base/errors';
import {
  decodeAssignment,
  decodeSubscription,
  encodeAssignment,
  subscriptionVersion,
} from '@relevo/kafka-protocol/consumer-protocol';
import type { ConsumerProtocolAssignment } from '@relevo/kafka-protocol/gen/consumer-protocol-assignment';
import type { ConsumerProtocolSubscription } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { MalformedMessage } from '@relevo/kafka-protocol/versioned';
import type { ClassicGroup, ClassicMember } from './classic-group.ts';
import { CONSUMER_PROTOCOL, ClassicGroup as Group } from './classic-group.ts';
import type { ConsumerGroup, GroupMember, ClassicGroupUpgrade } from './consumer-group.ts';
import {
  NO_PARTITIONS,
  addPartition,
  eachPartition,
  sortedPartitionNumbers,
} from './partitions.ts';
import type { OwnedPartitions, PartitionsByTopicId } from './partitions.ts';
import type { MemberAssignment } from './reconciliation.ts';
import { INITIAL_MEMBER_ASSIGNMENT } from './reconciliation.ts';
import type { TopicCatalog } from './topic-catalog.ts';

/** Converts a classic group's members to the consumer protocol. Throws if their metadata cannot be decoded. */
export function upgradeFromClassic(group: ClassicGroup, topics: TopicCatalog): ClassicGroupUpgrade {
  if (group.members.size > 0 && group.protocolType !== CONSUMER_PROTOCOL) {
    throw cannotUpgrade(group, `its members use the protocol type "${group.protocolType}"`);
  }
  const claims = [...group.members.values()].map((member) => claimOf(group, member, topics));
  // Track the assigned partitions, because a faulty client may have given one to two members.
  const taken = new Map<string, Set<number>>();
  const epoch = group.generation;
  const assigned = claims.map((claim) => take(claim.assigned, taken, epoch));
  const others = claims.map((claim) => take(claim.owned, taken, epoch));
  const members = claims.map(({ member, subscription }, index) =>
    upgradedMember(member, subscription, {
      ...INITIAL_MEMBER_ASSIGNMENT,
      epoch,
      previousEpoch: epoch,
      ...ownership(group, assigned[index] ?? NO_PARTITIONS, others[index] ?? NO_PARTITIONS),
    }),
  );
  return { epoch, members };
}

interface Claim {
  readonly member: ClassicMember;
  readonly subscription: ConsumerProtocolSubscription;
  readonly assigned: PartitionsByTopicId;
  readonly owned: PartitionsByTopicId;
}

function claimOf(group: ClassicGroup, member: ClassicMember, topics: TopicCatalog): Claim {
  try {
    const subscription = decodeSubscription(member.protocols[0]?.metadata ?? new Uint8Array());
    const { assignedPartitions } = decodeAssignment(member.assignment);
    return {
      member,
      subscription,
      assigned: partitionsByTopicIdFromNames(assignedPartitions, topics),
      owned: partitionsByTopicIdFromNames(subscription.ownedPartitions, topics),
    };
  } catch (error) {
    if (!(error instanceof MalformedMessage)) throw error;
    throw cannotUpgrade(group, `the subscription of member ${member.id} is malformed`);
  }
}

/**
 * Converts a classic member's partitions to a KIP-848 assignment. `others` are partitions that the
 * member says it owns, but is not assigned. If the group is stable, the member must revoke them.
 * During a rebalance, it keeps them for now.
 */
function ownership(
  { state }: ClassicGroup,
  assigned: OwnedPartitions,
  others: OwnedPartitions,
): Pick<MemberAssignment, 'state' | 'assigned' | 'revoking'> {
  if (others.size === 0) return { state: 'stable', assigned, revoking: NO_PARTITIONS };
  if (state === 'Stable') return { state: 'unrevoked', assigned, revoking: others };
  const both = new Map(assigned);
  for (const [topicId, partitions] of others) {
    both.set(topicId, new Map([...(both.get(topicId) ?? []), ...partitions]));
  }
  return { state: 'stable', assigned: both, revoking: NO_PARTITIONS };
}

/** Returns the `wanted` partitions that are not in `taken` yet, and adds them to it. */
function take(
  wanted: PartitionsByTopicId,
  taken: Map<string, Set<number>>,
  epoch: number,
): OwnedPartitions {
  const got = new Map<string, Map<number, number>>();
  for (const [topicId, partition] of eachPartition(wanted)) {
    if (taken.get(topicId)?.has(partition) === true) continue;
    addPartition(taken, topicId, partition);
    const partitions = got.get(topicId);
    if (partitions === undefined) got.set(topicId, new Map([[partition, epoch]]));
    else partitions.set(partition, epoch);
  }
  return got;
}

const cannotUpgrade = ({ id }: ClassicGroup, why: string): ApiError =>
  new ApiError('GROUP_ID_NOT_FOUND', `group "${id}" cannot become a consumer group: ${why}`);

const upgradedMember = (
  member: ClassicMember,
  subscription: ConsumerProtocolSubscription,
  assignment: MemberAssignment,
): GroupMember => ({
  id: member.id,
  facts: {
    instanceId: member.instanceId,
    rack: subscription.rackId || undefined,
    caller: member.caller,
    subscription: { topics: [...new Set(subscription.topics)].toSorted(), topicPattern: '' },
    assignor: undefined,
    rebalanceTimeoutMs: member.rebalanceTimeoutMs,
    classic: { sessionTimeoutMs: member.sessionTimeoutMs, protocols: member.protocols },
  },
  assignment,
  joinedMs: member.joinedMs,
});

/** Converts a list of partitions from topic names to ids. Partitions that do not exist are left out. */
export function partitionsByTopicIdFromNames(
  list: ConsumerProtocolAssignment['assignedPartitions'],
  topics: TopicCatalog,
): PartitionsByTopicId {
  const partitions = new Map<string, Set<number>>();
  for (const { topic, partitions: numbers } of list) {
    const found = topics.find(topic);
    if (found === undefined) continue;
    for (const partition of numbers) {
      if (partition >= 0 && partition < found.partitionCount) {
        addPartition(partitions, found.topicId, partition);
      }
    }
  }
  return partitions;
}

/** Encodes a classic member's partitions in the protocol version of its subscription. */
export function encodeClassicAssignment(
  { facts, assignment }: Pick<GroupMember, 'facts' | 'assignment'>,
  topics: TopicCatalog,
): Uint8Array {
  const metadata = facts.classic?.protocols[0]?.metadata;
  if (metadata === undefined) return new Uint8Array();
  const assignedPartitions = [...assignment.assigned].flatMap(([topicId, partitions]) => {
    const topic = topics.byId(topicId)?.name;
    return topic === undefined
      ? []
      : [{ topic, partitions: sortedPartitionNumbers(partitions.keys()) }];
  });
  return encodeAssignment({ assignedPartitions, userData: null }, subscriptionVersion(metadata));
}

/** Converts a KIP-848 group to a classic one. Members keep their partitions. */
export function downgradeToClassic(
  group: ConsumerGroup,
  topics: TopicCatalog,
  nowMs: number,
): ClassicGroup {
  const classic = new Group(group.id);
  for (const member of group.members.values()) {
    const { id, facts, joinedMs } = member;
    if (facts.classic === undefined) continue;
    classic.generation = Math.max(classic.generation, member.assignment.epoch);
    classic.add(
      {
        id,
        instanceId: facts.instanceId,
        caller: facts.caller,
        sessionTimeoutMs: facts.classic.sessionTimeoutMs,
        rebalanceTimeoutMs: facts.rebalanceTimeoutMs,
        protocols: facts.classic.protocols,
        assignment: encodeClassicAssignment(member, topics),
        joinCall: undefined,
        readyMs: 0,
        syncCall: undefined,
        isNew: false,
        joinedMs,
      },
      CONSUMER_PROTOCOL,
    );
  }
  classic.protocol = classic.selectProtocol();
  // The group must rebalance after its conversion to the classic protocol. Store it without a
  // leader: if this coordinator fails first, the next one rebalances any group that has no leader.
  classic.leaderId = undefined;
  classic.restore(nowMs);
  return classic;
}
