/**
 * Limits on the number of items in one request. A 16 MiB request could list a million partitions,
 * and handling them would block the event loop long enough to delay the broker's heartbeats.
 */
import { ApiError } from '@relevo/base/errors';

/** Limit for the number of topics, partitions or offsets in one request. */
export const REQUEST_ENTRIES_MAX = 20_000;
/** Limit for the number of settings in one request. */
export const REQUEST_SETTINGS_MAX = 1_000;
/** How many entries of a large request are handled per event-loop turn. */
export const REQUEST_ENTRIES_PER_TURN = 500;

/** A request has more entries than a limit allows. */
export class RequestLimitError extends ApiError {}

/**
 * Throws INVALID_REQUEST if `count` exceeds `max`. `what` names the entries in the message, for
 * example `partitions`.
 */
export function checkRequestEntryCount(
  what: string,
  count: number,
  max: number = REQUEST_ENTRIES_MAX,
): void {
  if (count <= max) return;
  throw new RequestLimitError(
    'INVALID_REQUEST',
    `${count} ${what} in one request: at most ${max} are allowed; use several requests`,
  );
}

/** Removes duplicates from a request's list. Throws INVALID_REQUEST if the list is too long. */
export function distinctRequestEntries<Entry extends string | number>(
  what: string,
  entries: readonly Entry[],
): Entry[] {
  checkRequestEntryCount(what, entries.length);
  return [...new Set(entries)];
}

export const receiveLimitAdvice = (bytesMax: number): string =>
  `this client can only receive messages of ${bytesMax} bytes: upgrade the SDK, or raise receive_bytes_max`;
