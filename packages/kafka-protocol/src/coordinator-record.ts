/**
 * The records in which Kafka's coordinators keep their state, in topics such as
 * `__consumer_offsets`:
 *
 *     key    int16 type of the record, then its key in version 0
 *     value  int16 version, then the value in that version; no value: the key was deleted
 *
 * `gen/record-kinds.ts` has all kinds.
 */
import { MalformedMessage } from './versioned.ts';
import type { MessageCodec } from './wire.ts';

export interface RecordKind<Key, Value> {
  readonly type: number;
  readonly key: MessageCodec<Key>;
  readonly value: MessageCodec<Value>;
}

const PREFIX_BYTES = 2;
const KEY_VERSION = 0;

export const encodeCoordinatorRecordKey = <Key, Value>(
  kind: RecordKind<Key, Value>,
  key: Key,
): Uint8Array => kind.key.encodeAfter(kind.type, key, KEY_VERSION);

export const encodeCoordinatorRecordValue = <Key, Value>(
  kind: RecordKind<Key, Value>,
  value: Value,
  version: number = kind.value.versions[1],
): Uint8Array => kind.value.encodeAfter(version, value, version);

/**
 * The type of the record with this key. Throws a MalformedMessage if the key is too short to have
 * one.
 */
export const coordinatorRecordType = (key: Uint8Array): number => prefixOf(key, 'key');

/** Decodes a record's key. The caller must have checked that `coordinatorRecordType(key)` is `kind.type`. */
export const decodeCoordinatorRecordKey = <Key, Value>(
  kind: RecordKind<Key, Value>,
  key: Uint8Array,
): Key => kind.key.decodeFrom(key, PREFIX_BYTES, KEY_VERSION);

export const decodeCoordinatorRecordValue = <Key, Value>(
  kind: RecordKind<Key, Value>,
  value: Uint8Array,
): Value => kind.value.decodeFrom(value, PREFIX_BYTES, prefixOf(value, 'value'));

function prefixOf(bytes: Uint8Array, what: string): number {
  const [high, low] = bytes;
  if (high === undefined || low === undefined) {
    throw new MalformedMessage(`a record's ${what} has only ${bytes.length} bytes`);
  }
  return ((high << 24) >> 16) | low;
}
