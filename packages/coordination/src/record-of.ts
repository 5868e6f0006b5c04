import {
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import type { RecordKind } from '@relevo/kafka-protocol/coordinator-record';
import type { CoordinatorRecord } from './shard.ts';

/** Encodes a record. Without a value it is a tombstone. */
export function encodeCoordinatorRecord<Key, Value>(
  kind: RecordKind<Key, Value>,
  key: Key,
  value?: Value,
): CoordinatorRecord {
  return {
    key: encodeCoordinatorRecordKey(kind, key),
    value: value === undefined ? null : encodeCoordinatorRecordValue(kind, value),
  };
}
