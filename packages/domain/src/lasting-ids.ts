/**
 * Brokers act as producers for writes with an idempotency key, MQTT QoS 2 messages and dead
 * letters, and may retry these much later than a client would. To detect such duplicates, logs must
 * not evict that producer's state before it expires. Such "lasting" producer ids have this value as
 * their last byte, so every replica can recognise them from the batch alone.
 */
const MARK = 0xa5;

export const isLastingId = (id: number): boolean => id % 256 === MARK;

/**
 * Adjusts the last byte of a new producer id, which encodes whether the id is "lasting". Logs never
 * evict the deduplication state of a lasting id before it expires.
 */
export function markedId(id: number, isLasting: boolean): number {
  if (isLasting) return id - (id % 256) + MARK;
  return isLastingId(id) ? id + 1 : id;
}
