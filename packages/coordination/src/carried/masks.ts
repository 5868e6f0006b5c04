/**
 * Redacts records of the coordinators' logs for a mirror that may see only some groups and topics. They
 * are overwritten rather than omitted, so that the mirror does not take them as compacted away:
 *
 *     hidden        key 7fff 00…   value 00…
 *     transaction   key 7ffe 00…   value PRODUCER_ID(8) IS_COMMITTING(1) 00…
 *
 * A transaction's record keeps only its producer id and whether it is committing, which a failover
 * needs.
 */
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import {
  offsetCommitRecord,
  shareDelayPageRecord,
  shareJobNoteRecord,
  shareSnapshotRecord,
  transactionLogRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import { scheduleIdInKey } from '../schedules/stored-schedule.ts';
import type { CoordinatorRecord } from '../shard.ts';
import { SHARE_STATE_RECORD_TYPES } from '../shares/share-states.ts';
import { TRANSACTION_STATES } from '../transactions/transaction.ts';

/** The internal topics that a mirror must read to fail over to one consistent point in time. */
export const CONSISTENT_FAILOVER_TOPICS: readonly string[] = [
  GROUPS_TOPIC,
  TRANSACTIONS_TOPIC,
  SHARE_STATE_TOPIC,
];

/** The internal topics that a mirror can read in redacted form. */
export const REDACTABLE_INTERNAL_TOPICS: readonly string[] = [
  ...CONSISTENT_FAILOVER_TOPICS,
  SCHEDULES_TOPIC,
];

const [HIDDEN, DECISION] = [0x7fff, 0x7ffe];

export interface MirrorVisibilityFilter {
  readonly showsOffset: (group: string, storageName: string) => boolean;
  readonly showsQueue: (group: string, topicId: string) => boolean;
  readonly showsSchedules: (topicId: string) => boolean;
  readonly stores: ReadonlySet<string>;
}

/** Redacts a record of a coordinator's internal topic in place, unless `mask` allows the mirror to see it. */
export function redactCoordinatorRecordForMirror(
  mask: MirrorVisibilityFilter,
  topic: string,
  record: CoordinatorRecord,
): void {
  if (isShown(mask, topic, record)) return;
  const { key, value } = record;
  const isTransaction =
    topic === TRANSACTIONS_TOPIC && coordinatorRecordType(key) === transactionLogRecord.type;
  const logged =
    isTransaction && value && decodeCoordinatorRecordValue(transactionLogRecord, value);
  viewOf(key.fill(0)).setInt16(0, logged ? DECISION : HIDDEN);
  value?.fill(0);
  if (!logged) return;
  viewOf(value).setBigInt64(0, BigInt(logged.producerId));
  value[8] = Number(TRANSACTION_STATES[logged.transactionStatus] === 'PrepareCommit');
}

/** Replays a redacted `__transaction_state` record, to track the ids of the producers in PrepareCommit. */
export function trackPrepareCommitProducers(
  committing: Set<number>,
  { key, value }: CoordinatorRecord,
): void {
  if (value === null || coordinatorRecordType(key) !== DECISION) return;
  const producerId = Number(viewOf(value).getBigInt64(0));
  if (value[8] === 1) committing.add(producerId);
  else committing.delete(producerId);
}

function isShown(
  mask: MirrorVisibilityFilter,
  topic: string,
  { key, value }: CoordinatorRecord,
): boolean {
  if (topic === SCHEDULES_TOPIC) return mask.showsSchedules(scheduleIdInKey(key)?.topicId ?? '');
  const type = coordinatorRecordType(key);
  if (topic === GROUPS_TOPIC && type === offsetCommitRecord.type) {
    const offset = decodeCoordinatorRecordKey(offsetCommitRecord, key);
    return mask.showsOffset(offset.group, offset.topic);
  }
  if (topic !== SHARE_STATE_TOPIC) return false;
  if (SHARE_STATE_RECORD_TYPES.includes(type)) {
    const { groupId, topicId } = decodeCoordinatorRecordKey(shareSnapshotRecord, key);
    return mask.showsQueue(groupId, topicId);
  }
  // A mirror may see all tombstones of delayed jobs and job results. They contain only ids and
  // numbers, and their queue may be deleted, which leaves nothing to check ACLs against.
  const showsStore = ({ storeId }: { storeId: string }): boolean =>
    value === null || mask.stores.has(storeId);
  if (type === shareJobNoteRecord.type)
    return showsStore(decodeCoordinatorRecordKey(shareJobNoteRecord, key));
  return (
    type === shareDelayPageRecord.type &&
    showsStore(decodeCoordinatorRecordKey(shareDelayPageRecord, key))
  );
}

const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
