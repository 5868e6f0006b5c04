/**
 * Generous limits for the fields of metadata records; controller commands have stricter ones. The
 * same limits apply when a record is created, received from another controller, or loaded from
 * disk. So a node never stores a record that it would refuse after a restart.
 */
import type { BrokerId } from '@relevo/base/ids';

const REPLICAS_MAX = 10_000;
/** The maximum length of ids, names and addresses, in characters. */
const TEXT_MAX = 512;
/** The highest broker epoch or other counter in a metadata record. It is far enough below 2^53 to keep growing. */
export const METADATA_COUNTER_MAX: number = Number.MAX_SAFE_INTEGER - 2 ** 32;

export function validateTextLength(
  what: string,
  text: string,
  least: number,
  most: number = TEXT_MAX,
): string | undefined {
  if (text.length < least) return `${what} is empty`;
  if (text.length > most) return `${what} has ${text.length} characters; the limit is ${most}`;
  // Reject control characters, because this text may be printed in logs and terminals.
  return /\p{Cc}/u.test(text) ? `${what} has a control character` : undefined;
}

export function validateBrokerIdList(ids: readonly BrokerId[], least: number): string | undefined {
  if (ids.length < least || ids.length > REPLICAS_MAX) return `it has ${ids.length} replicas`;
  if (ids.some((id) => id < 0)) return 'a replica has an invalid broker id';
  return hasDuplicates(ids) ? 'a broker appears twice in a list of replicas' : undefined;
}

/**
 * Whether an id occurs twice. Lists of replicas are usually short, and then no set is allocated.
 */
const hasDuplicates = (ids: readonly BrokerId[]): boolean =>
  ids.length > 16
    ? new Set(ids).size < ids.length
    : ids.some((id, index) => ids.indexOf(id) !== index);
