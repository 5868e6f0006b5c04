/**
 * The last byte that marks a producer id as "lasting": partitions keep its deduplication state
 * until it expires, and never evict it early. Brokers use such ids for writes that may be retried
 * much later: those with an idempotency key, MQTT QoS 2 messages and dead letters. The mark is part
 * of the id so that every replica can recognize it from the batch alone.
 */
const MARK = 0xa5;

export const isEvictionExemptProducerId = (id: number): boolean => id % 256 === MARK;

/**
 * Sets or avoids the last byte that marks a new producer id as "lasting". Partitions keep a lasting
 * producer's deduplication state until it expires, instead of evicting it early.
 */
export function withEvictionExemptProducerIdMark(id: number, isLasting: boolean): number {
  if (isLasting) return id - (id % 256) + MARK;
  return isEvictionExemptProducerId(id) ? id + 1 : id;
}
