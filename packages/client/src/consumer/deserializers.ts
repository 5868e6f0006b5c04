import { serializersOf } from '@relevo/client-connection/options';
import { bytes } from '../serializers.ts';
import type { Serializer } from '../serializers.ts';
import type { ReadingOptions } from './consumer-options.ts';

export interface Deserializers<Key, Value> {
  readonly key: Serializer<never, Key>;
  readonly value: Serializer<never, Value>;
}

/** Returns the configured deserializers, or by default ones that return Buffers. Throws INVALID_ARGUMENT. */
export function deserializersOf<Key, Value>(
  options: Pick<ReadingOptions<Key, Value>, 'key' | 'value' | 'serializers'>,
): Deserializers<Key, Value> {
  // The casts are safe: without a deserializer, `Key` and `Value` default to what `bytes` returns.
  const plain = bytes as Serializer<never, unknown>;
  const { key, value } = serializersOf(options, 'deserialize');
  return {
    key: key ?? (plain as Serializer<never, Key>),
    value: value ?? (plain as Serializer<never, Value>),
  };
}
