/**
 * Limits for the content of metadata records. They are checked before a record is proposed, for
 * each entry from another controller, and for stored entries at the start, so that a node can
 * always read what it has stored. These limits are generous. The stricter ones for commands are
 * checked when the command is decided.
 */
import type { BrokerId } from '@relevo/base/ids';

const REPLICAS_MAX = 10_000;
/** The maximum length of ids, names and addresses, in characters. */
const TEXT_MAX = 512;
/**
 * The highest counter value, such as a broker epoch, that a record may have. It leaves room for the
 * counter to grow.
 */
export const COUNTER_MAX: number = Number.MAX_SAFE_INTEGER - 2 ** 32;

export function validateText(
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

export function validateMembers(ids: readonly BrokerId[], least: number): string | undefined {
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
