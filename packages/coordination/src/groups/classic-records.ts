/** The record of a classic group, as Kafka writes it. */
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import type { GroupMetadataValue } from '@relevo/kafka-protocol/gen/group-metadata-value';
import { groupMetadataRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import type { CoordinatorRecord } from '../shard.ts';
import { ClassicGroup } from './classic-group.ts';

/** The newest version of the GroupMetadata record value that Kafka writes. */
const VALUE_VERSION = 3;

/** The largest stored size of a group. Its records are written together and must fit into one batch. */
export const GROUP_BYTES_MAX = 1_000_000;

export const coordinatorRecordsBytes = (records: readonly CoordinatorRecord[]): number =>
  records.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);

export function classicGroupRecord(group: ClassicGroup): CoordinatorRecord {
  const value: GroupMetadataValue = {
    protocolType: group.protocolType ?? '',
    generation: group.generation,
    protocol: group.protocol ?? null,
    leader: group.leaderId ?? null,
    currentStateTimestamp: group.stateSinceMs,
    members: [...group.members.values()].map((member) => ({
      memberId: member.id,
      groupInstanceId: member.instanceId ?? null,
      clientId: member.caller.clientId,
      clientHost: member.caller.host,
      rebalanceTimeout: member.rebalanceTimeoutMs,
      sessionTimeout: member.sessionTimeoutMs,
      subscription: group.metadataOf(member),
      assignment: member.assignment,
    })),
  };
  return {
    key: encodeCoordinatorRecordKey(groupMetadataRecord, { group: group.id }),
    value: encodeCoordinatorRecordValue(groupMetadataRecord, value, VALUE_VERSION),
  };
}

export const classicGroupTombstone = (groupId: string): CoordinatorRecord => ({
  key: encodeCoordinatorRecordKey(groupMetadataRecord, { group: groupId }),
  value: null,
});

/** Decodes the record of a classic group. `group` is undefined if the record is a tombstone. */
export function decodeClassicGroupRecord(record: CoordinatorRecord): {
  readonly id: string;
  readonly group: ClassicGroup | undefined;
} {
  const { group: id } = decodeCoordinatorRecordKey(groupMetadataRecord, record.key);
  if (record.value === null) return { id, group: undefined };
  const value = decodeCoordinatorRecordValue(groupMetadataRecord, record.value);
  const group = new ClassicGroup(id);
  group.generation = value.generation;
  group.protocol = value.protocol ?? undefined;
  for (const member of value.members) {
    const { memberId, groupInstanceId, rebalanceTimeout, sessionTimeout } = member;
    group.add(
      {
        id: memberId,
        instanceId: groupInstanceId ?? undefined,
        caller: { clientId: member.clientId, host: member.clientHost },
        sessionTimeoutMs: sessionTimeout,
        rebalanceTimeoutMs: rebalanceTimeout < 0 ? sessionTimeout : rebalanceTimeout,
        // Copy the bytes, because views of the record would keep its whole batch in memory.
        protocols: [{ name: value.protocol ?? '', metadata: member.subscription.slice() }],
        assignment: member.assignment.slice(),
        joinCall: undefined,
        readyMs: 0,
        syncCall: undefined,
        isNew: false,
        joinedMs: value.currentStateTimestamp,
      },
      value.protocolType,
    );
  }
  group.protocolType = value.protocolType === '' ? undefined : value.protocolType;
  group.leaderId = value.leader ?? undefined;
  group.restore(value.currentStateTimestamp);
  return { id, group };
}
