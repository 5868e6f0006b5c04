import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { sha256Hex } from '@relevo/base/sha256';
import { REDRIVE_SUFFIX } from '@relevo/domain/redrive-position';
import { TRANSACTIONAL_ID_LENGTH_MAX } from '@relevo/domain/transactions-topic';

/**
 * Returns the id with which a queue's dead letters are resent ("redriven"). It is used both as the
 * transactional id and as the group that stores the progress. A long queue name is cut and hashed.
 */
export function redriveTransactionalAndGroupId(queue: string): string {
  const whole = queue + REDRIVE_SUFFIX;
  if (whole.length <= TRANSACTIONAL_ID_LENGTH_MAX) return whole;
  const bytes = utf8Encode(queue);
  return `${utf8Decode(bytes.subarray(0, 100))}~${sha256Hex(bytes)}${REDRIVE_SUFFIX}`;
}

/** The id for the dead letters that `group` has written to `topic`. Those without a group share an id that names the topic. */
export const redriveGroupId = (topic: string, group: string): string =>
  redriveTransactionalAndGroupId(group || `${topic}:`);

export const isRedriveId = (id: string): boolean => id.endsWith(REDRIVE_SUFFIX);
