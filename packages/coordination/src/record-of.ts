import { encodeRecordKey, encodeRecordValue } from '@relevo/kafka-protocol/coordinator-record';
import type { RecordKind } from '@relevo/kafka-protocol/coordinator-record';
import type { CoordinatorRecord } from './shard.ts';

/** Encodes a record. Without a value it is a tombstone. */
export function recordOf<Key, Value>(
  kind: RecordKind<Key, Value>,
  key: Key,
  value?: Value,
): CoordinatorRecord {
  return {
    key: encodeRecordKey(kind, key),
    value: value === undefined ? null : encodeRecordValue(kind, value),
  };
}
