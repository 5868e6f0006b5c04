/** The state of share groups, and its records in `__consumer_offsets`. They have Kafka's formats. */
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import type { RecordKind } from '@relevo/kafka-protocol/coordinator-record';
import {
  shareGroupCurrentMemberAssignmentRecord as ASSIGNMENT,
  shareGroupMemberMetadataRecord as MEMBER,
  shareGroupMetadataRecord as EPOCH,
  shareGroupStatePartitionMetadataRecord as TOPICS,
} from '@relevo/kafka-protocol/gen/record-kinds';
import type { ShareGroupCurrentMemberAssignmentValue } from '@relevo/kafka-protocol/gen/share-group-current-member-assignment-value';
import type { ShareGroupMemberMetadataValue } from '@relevo/kafka-protocol/gen/share-group-member-metadata-value';
import type { CoordinatorRecord } from '../shard.ts';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { TopicPartitions } from './group-calls.ts';

export type ShareMemberMetadata = ShareGroupMemberMetadataValue;
export type ShareAssignment = Omit<ShareGroupCurrentMemberAssignmentValue, 'state'>;

export interface ShareGroup {
  readonly id: string;
  /** The group epoch. It increases when a member joins, leaves, or gets other topics or partitions. */
  epoch: number;
  /** When the group epoch was last incremented, in ms since 1970. */
  changedMs: number;
  /** The topics for which the share coordinator may have state of the group. */
  topicIds: ReadonlySet<string>;
  /** `members` and `assignments` are keyed by member id, and are always written or deleted together. */
  readonly members: Map<string, ShareMemberMetadata>;
  readonly assignments: Map<string, ShareAssignment>;
}

/** Kafka's number for the stable member state. Members of share groups never wait for each other. */
const STABLE = 0;

export const shareEpochRecord = (groupId: string, epoch: number): CoordinatorRecord =>
  encodeCoordinatorRecord(EPOCH, { groupId }, { epoch, metadataHash: 0 });

/** Returns the records that store a member, or its tombstones if `member` is missing. */
export const shareMemberRecords = (
  groupId: string,
  memberId: string,
  member?: ShareMemberMetadata & ShareAssignment,
): CoordinatorRecord[] => [
  encodeCoordinatorRecord(MEMBER, { groupId, memberId }, member),
  encodeCoordinatorRecord(
    ASSIGNMENT,
    { groupId, memberId },
    member && { ...member, state: STABLE },
  ),
];

export function shareTopicsRecord(
  groupId: string,
  topics: readonly TopicPartitions[],
): CoordinatorRecord {
  const initializedTopics = topics.map((one) => ({ ...one, topicName: one.topic }));
  return encodeCoordinatorRecord(
    TOPICS,
    { groupId },
    { initializingTopics: [], initializedTopics, deletingTopics: [] },
  );
}

/** Returns the tombstones that delete a share group without members. */
export const shareGroupTombstones = (groupId: string): CoordinatorRecord[] => [
  encodeCoordinatorRecord(TOPICS, { groupId }, undefined),
  encodeCoordinatorRecord(EPOCH, { groupId }, undefined),
];

export const SHARE_RECORD_TYPES: ReadonlySet<number> = new Set(
  [ASSIGNMENT, MEMBER, EPOCH, TOPICS].map(({ type }) => type),
);

/**
 * Applies a log record to its share group. Unless it is a tombstone, the group is created if it is
 * missing. Compaction may have removed the record that first created the group.
 */
export function replayShareRecord(
  groups: Map<string, ShareGroup>,
  type: number,
  record: CoordinatorRecord,
  timestampMs: number,
  onChange?: (groupId: string) => void,
): void {
  const on = <Key extends { readonly groupId: string }, Value>(
    kind: RecordKind<Key, Value>,
    apply: (group: ShareGroup, value: Value | undefined, key: Key) => void,
  ): void => {
    if (kind.type !== type) return;
    const key = decodeCoordinatorRecordKey(kind, record.key);
    const value =
      record.value === null ? undefined : decodeCoordinatorRecordValue(kind, record.value);
    const { groupId } = key;
    onChange?.(groupId);
    if (value !== undefined && !groups.has(groupId)) groups.set(groupId, newShareGroup(groupId));
    const group = groups.get(groupId);
    if (group !== undefined) apply(group, value, key);
  };
  on(MEMBER, ({ members }, value, { memberId }) => setOrDelete(members, memberId, value));
  on(ASSIGNMENT, ({ assignments }, value, { memberId }) =>
    setOrDelete(assignments, memberId, value),
  );
  on(TOPICS, (group, value) => {
    group.topicIds = new Set(value?.initializedTopics.map(({ topicId }) => topicId));
  });
  on(EPOCH, (group, value) => {
    if (value === undefined) groups.delete(group.id);
    group.epoch = value?.epoch ?? 0;
    group.changedMs = timestampMs;
  });
}

export const newShareGroup = (id: string): ShareGroup => ({
  id,
  epoch: 0,
  changedMs: 0,
  topicIds: new Set(),
  members: new Map(),
  assignments: new Map(),
});

function setOrDelete<Value>(map: Map<string, Value>, key: string, value: Value | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
