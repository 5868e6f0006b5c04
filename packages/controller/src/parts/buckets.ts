/**
 * A large immutable map in the cluster image, split into hash buckets so that a change copies only
 * one bucket.
 */
import { sortedByKey } from './part.ts';
import type { MetadataPartDraft } from './part.ts';

type Key = string | number;

/** A map that is split into smaller maps by the hash of the key. Empty buckets are always removed. */
export type BucketedMap<K extends Key, Value> = ReadonlyMap<number, ReadonlyMap<K, Value>>;

const BUCKETS = 251;

export const bucketedMapGet = <K extends Key, Value>(
  map: BucketedMap<K, Value>,
  key: K,
): Value | undefined => map.get(bucketOf(key))?.get(key);

export const bucketedMapEntries = <K extends Key, Value>(
  map: BucketedMap<K, Value>,
): [K, Value][] => sortedByKey([...map.values()].flatMap((bucket) => [...bucket]));

/** Returns the map with `key` set to `value`, or without the key if `value` is undefined. */
export function bucketedMapWith<K extends Key, Value>(
  { writable }: Pick<MetadataPartDraft<unknown>, 'writable'>,
  map: BucketedMap<K, Value>,
  key: K,
  value: Value | undefined,
): BucketedMap<K, Value> {
  const at = bucketOf(key);
  const buckets = writable(map);
  const bucket = writable(map.get(at) ?? new Map<K, Value>());
  if (value === undefined) bucket.delete(key);
  else bucket.set(key, value);
  if (bucket.size === 0) buckets.delete(at);
  else buckets.set(at, bucket);
  return buckets;
}

function bucketOf(key: Key): number {
  if (typeof key === 'number') return key % BUCKETS;
  let hash = 0;
  for (let at = 0; at < key.length; at++) hash = (hash * 31 + key.charCodeAt(at)) % BUCKETS;
  return hash;
}
