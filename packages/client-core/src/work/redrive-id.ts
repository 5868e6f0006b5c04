import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { sha256Hex } from '@relevo/base/sha256';
import { TRANSACTIONAL_ID_LENGTH_MAX } from '@relevo/domain/transactions-topic';

const SUFFIX = '.redrive';

/**
 * The transactional id of a queue's redrives, and the group that has their position. If it would be too
 * long, it has the beginning of the queue's name and a digest of the whole name.
 */
export function redriveId(queue: string): string {
  const whole = queue + SUFFIX;
  if (whole.length <= TRANSACTIONAL_ID_LENGTH_MAX) return whole;
  const bytes = utf8Encode(queue);
  return `${utf8Decode(bytes.subarray(0, 100))}~${sha256Hex(bytes)}${SUFFIX}`;
}

export const isRedriveId = (id: string): boolean => id.endsWith(SUFFIX);
