import { MalformedMessage } from './versioned.ts';

/**
 * The limit on list items and tagged fields in a client's message. A few MiB can hold millions of
 * one-byte items, which would take seconds and all memory to decode. This many take about 0.15 s.
 * They suffice to name the 100,000 partitions of the largest tested cluster, and its topics.
 */
export const KAFKA_MESSAGE_ITEMS_MAX = 150_000;

/**
 * The size limit of a response, not counting records. A small request can ask for everything that a broker
 * knows about all groups or topics.
 */
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;

export function checkResponseBytes(bytes: number): void {
  if (bytes <= RESPONSE_BYTES_MAX) return;
  throw new MalformedMessage(
    `a response of ${bytes} bytes: at most ${RESPONSE_BYTES_MAX} are allowed; ask for fewer groups or topics at once`,
  );
}
