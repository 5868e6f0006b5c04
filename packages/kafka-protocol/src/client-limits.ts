import { MalformedMessage } from './versioned.ts';

/**
 * Items of all lists of one message from a client, with its tagged fields. An item may have only one or two bytes, so a
 * message of some MiB has room for millions. Decoding them would take seconds, and all the memory. This many take at
 * most about 0.1 s. A request for 20,000 partitions needs 40,000, if each has a topic of its own.
 */
export const CLIENT_ITEMS_MAX = 100_000;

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
