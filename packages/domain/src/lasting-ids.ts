/**
 * A broker may repeat a batch of its own much later than a client would: for an idempotency key, a
 * QoS 2 message or a dead letter. It writes those with a *lasting* producer id, which logs never
 * forget before it expires. The mark is the id's last byte, so every replica sees it in the batch.
 */
const MARK = 0xa5;

export const isLastingId = (id: number): boolean => id % 256 === MARK;

/** Sets or clears the mark in a new producer id's last byte that keeps logs from evicting its state early. */
export function markedId(id: number, isLasting: boolean): number {
  if (isLasting) return id - (id % 256) + MARK;
  return isLastingId(id) ? id + 1 : id;
}
