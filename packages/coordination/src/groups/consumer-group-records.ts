/**
 * The records of consumer groups: Kafka's, and two of Relevo's that Kafka ignores, about when
 * members joined and why partitions moved.
 */
import { ZERO_UUID } from '@relevo/base/ids';
import type { RecordKind } from '@relevo/kafka-protocol/coordinator-record';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import type { TopicPartitions as OwnedTopic } from '@relevo/kafka-protocol/gen/consumer-group-current-member-assignment-value';
import {
  consumerGroupCurrentMemberAssignmentRecord,
  consumerGroupMemberMetadataRecord,
  consumerGroupMetadataRecord,
  consumerGroupRegularExpressionRecord,
  consumerGroupTargetAssignmentMemberRecord,
  consumerGroupTargetAssignmentMetadataRecord,
  groupMemberJoinRecord,
  groupRebalanceRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import type { ConsumerGroup, GroupMember, MemberMetadata } from './consumer-group.ts';
import type { OwnedPartitions, PartitionsByTopicId } from './partitions.ts';
import { sortedPartitionNumbers, partitionsByTopicIdFromList } from './partitions.ts';
import type { Rebalance } from './rebalance-history.ts';
import type { MemberAssignment, MemberReconciliationState } from './reconciliation.ts';

/** The member states, indexed by their number in Kafka's records. */
const STATES: readonly MemberReconciliationState[] = ['stable', 'unrevoked', 'unreleased'];

// ------------------------------------------------------------------------------------------ encoding

/** Encodes the group's epoch. Like the other encoders here, it makes a tombstone from an undefined value. */
export const groupEpochRecord = (
  groupId: string,
  epoch: { readonly epoch: number; readonly topicsHash: number } | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupMetadataRecord,
    { groupId },
    epoch && { epoch: epoch.epoch, metadataHash: epoch.topicsHash },
  );

export const memberMetadataRecord = (
  groupId: string,
  memberId: string,
  facts: MemberMetadata | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupMemberMetadataRecord,
    { groupId, memberId },
    facts && {
      instanceId: facts.instanceId ?? null,
      rackId: facts.rack ?? null,
      clientId: facts.caller.clientId,
      clientHost: facts.caller.host,
      subscribedTopicNames: facts.subscription.topics,
      subscribedTopicRegex: facts.subscription.topicPattern || null,
      rebalanceTimeoutMs: facts.rebalanceTimeoutMs,
      serverAssignor: facts.assignor ?? null,
      classicMemberMetadata: facts.classic
        ? {
            sessionTimeoutMs: facts.classic.sessionTimeoutMs,
            supportedProtocols: facts.classic.protocols,
          }
        : null,
    },
  );

export const subscriptionPatternRecord = (
  groupId: string,
  pattern: string,
  topics: ReadonlySet<string> | undefined,
  nowMs: number,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupRegularExpressionRecord,
    { groupId, regularExpression: pattern },
    topics && { topics: [...topics], version: 0, timestamp: nowMs },
  );

export const targetAssignmentEpochRecord = (
  groupId: string,
  assignmentEpoch: number | undefined,
  nowMs: number,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupTargetAssignmentMetadataRecord,
    { groupId },
    assignmentEpoch === undefined ? undefined : { assignmentEpoch, assignmentTimestamp: nowMs },
  );

export const targetAssignmentRecord = (
  groupId: string,
  memberId: string,
  target: PartitionsByTopicId | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupTargetAssignmentMemberRecord,
    { groupId, memberId },
    target && {
      topicPartitions: [...target].map(([topicId, numbers]) => ({
        topicId,
        partitions: sortedPartitionNumbers(numbers),
      })),
    },
  );

export const currentMemberAssignmentRecord = (
  groupId: string,
  memberId: string,
  assignment: MemberAssignment | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    consumerGroupCurrentMemberAssignmentRecord,
    { groupId, memberId },
    assignment && {
      memberEpoch: assignment.epoch,
      previousMemberEpoch: assignment.previousEpoch,
      state: STATES.indexOf(assignment.state),
      assignedPartitions: ownedTopics(assignment.assigned),
      partitionsPendingRevocation: ownedTopics(assignment.revoking),
    },
  );

const ownedTopics = (owned: OwnedPartitions): OwnedTopic[] =>
  [...owned].map(([topicId, partitions]) => ({
    topicId,
    partitions: [...partitions.keys()],
    assignmentEpochs: [...partitions.values()],
  }));

export const memberJoinRecord = (
  groupId: string,
  memberId: string,
  member: GroupMember | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    groupMemberJoinRecord,
    { groupId, memberId },
    member && { joinedMs: member.joinedMs, actors: member.actor ? [member.actor] : [] },
  );

export const rebalanceRecord = (
  groupId: string,
  epoch: number,
  rebalance: Rebalance | undefined,
): CoordinatorRecord =>
  encodeCoordinatorRecord(
    groupRebalanceRecord,
    { groupId, epoch },
    rebalance && {
      startedMs: rebalance.startedMs,
      tookMs: rebalance.tookMs ?? -1,
      reason: rebalance.reason,
      movedPartitions: rebalance.movedPartitions,
      waits: rebalance.waits,
      moves: [...rebalance.moves].map(([topicId, moves]) => ({
        topicId,
        partitions: [...moves.keys()],
        afterMs: [...moves.values()],
      })),
    },
  );

export const consumerGroupTombstones = ({
  id,
  patterns,
  targets,
  history,
}: ConsumerGroup): CoordinatorRecord[] => [
  ...[...patterns.keys()].map((pattern) => subscriptionPatternRecord(id, pattern, undefined, 0)),
  ...[...targets.keys()].map((memberId) => targetAssignmentRecord(id, memberId, undefined)),
  ...[...history.epochs()].map((epoch) => rebalanceRecord(id, epoch, undefined)),
  targetAssignmentEpochRecord(id, undefined, 0),
  groupEpochRecord(id, undefined),
];

// ---------------------------------------------------------------------------------------------- replay

/**
 * Applies a record to its consumer group, and returns the group. `groupOf` finds the group, and
 * creates a missing one unless the record is a tombstone.
 */
type Replay = (
  record: CoordinatorRecord,
  groupOf: (id: string, isDeletion: boolean) => ConsumerGroup | undefined,
) => ConsumerGroup | undefined;

const replayOf =
  <Key extends { readonly groupId: string }, Value>(
    kind: RecordKind<Key, Value>,
    apply: (group: ConsumerGroup, key: Key, value: Value | undefined) => void,
  ): Replay =>
  (record, groupOf) => {
    const key = decodeCoordinatorRecordKey(kind, record.key);
    const value =
      record.value === null ? undefined : decodeCoordinatorRecordValue(kind, record.value);
    const group = groupOf(key.groupId, value === undefined);
    if (group !== undefined) apply(group, key, value);
    return group;
  };

/** The function that applies each record of a consumer group, by record type. */
export const CONSUMER_GROUP_RECORD_APPLIERS: ReadonlyMap<number, Replay> = new Map([
  [
    consumerGroupMetadataRecord.type,
    replayOf(consumerGroupMetadataRecord, (group, _key, value) => {
      group.epoch = value?.epoch ?? 0;
      group.topicsHash = value?.metadataHash ?? 0;
    }),
  ],
  [
    consumerGroupMemberMetadataRecord.type,
    replayOf(consumerGroupMemberMetadataRecord, (group, { memberId }, value) => {
      const classic = value?.classicMemberMetadata ?? undefined;
      group.setMetadata(
        memberId,
        value && {
          instanceId: value.instanceId ?? undefined,
          rack: value.rackId ?? undefined,
          caller: { clientId: value.clientId, host: value.clientHost },
          subscription: {
            topics: value.subscribedTopicNames,
            topicPattern: value.subscribedTopicRegex ?? '',
          },
          assignor: value.serverAssignor ?? undefined,
          rebalanceTimeoutMs: value.rebalanceTimeoutMs,
          classic: classic && {
            sessionTimeoutMs: classic.sessionTimeoutMs,
            protocols: classic.supportedProtocols,
          },
        },
      );
    }),
  ],
  [
    consumerGroupRegularExpressionRecord.type,
    replayOf(consumerGroupRegularExpressionRecord, (group, { regularExpression }, value) => {
      if (value === undefined) group.patterns.delete(regularExpression);
      else group.patterns.set(regularExpression, new Set(value.topics));
    }),
  ],
  [
    consumerGroupTargetAssignmentMetadataRecord.type,
    replayOf(consumerGroupTargetAssignmentMetadataRecord, (group, _key, value) => {
      group.targetEpoch = value?.assignmentEpoch ?? 0;
    }),
  ],
  [
    consumerGroupTargetAssignmentMemberRecord.type,
    replayOf(consumerGroupTargetAssignmentMemberRecord, (group, { memberId }, value) => {
      if (value === undefined) group.targets.delete(memberId);
      else group.targets.set(memberId, partitionsByTopicIdFromList(value.topicPartitions));
    }),
  ],
  [
    consumerGroupCurrentMemberAssignmentRecord.type,
    replayOf(consumerGroupCurrentMemberAssignmentRecord, (group, { memberId }, value) => {
      group.setAssignment(
        memberId,
        value && {
          // Treat a state from a newer Kafka version as `unrevoked`, so that heartbeats recompute
          // it.
          state: STATES[value.state] ?? 'unrevoked',
          epoch: value.memberEpoch,
          previousEpoch: value.previousMemberEpoch,
          assigned: ownedFrom(value.assignedPartitions, value.memberEpoch),
          revoking: ownedFrom(value.partitionsPendingRevocation, value.memberEpoch),
        },
      );
    }),
  ],
  [
    groupMemberJoinRecord.type,
    replayOf(groupMemberJoinRecord, (group, { memberId }, value) => {
      if (value !== undefined) group.setJoined(memberId, value.joinedMs, value.actors[0]);
    }),
  ],
  [
    groupRebalanceRecord.type,
    replayOf(groupRebalanceRecord, (group, { epoch }, value) => {
      group.history.set(
        epoch,
        value && {
          epoch,
          startedMs: value.startedMs,
          tookMs: value.tookMs < 0 ? undefined : value.tookMs,
          reason: value.reason,
          movedPartitions: value.movedPartitions,
          waits: value.waits,
          moves: new Map(
            value.moves.map(({ topicId, partitions, afterMs }) => [
              topicId,
              new Map(partitions.map((partition, index) => [partition, afterMs[index] ?? 0])),
            ]),
          ),
        },
      );
    }),
  ],
]);

/** Decodes owned partitions. Kafka before 4.3 stored no assignment epochs, so the member epoch stands in. */
function ownedFrom(topics: readonly OwnedTopic[], memberEpoch: number): OwnedPartitions {
  const owned = new Map<string, ReadonlyMap<number, number>>();
  for (const { topicId, partitions, assignmentEpochs } of topics) {
    if (topicId === ZERO_UUID || partitions.length === 0) continue;
    const since = (index: number): number => assignmentEpochs?.[index] ?? memberEpoch;
    owned.set(topicId, new Map(partitions.map((partition, index) => [partition, since(index)])));
  }
  return owned;
}
