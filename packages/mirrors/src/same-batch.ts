/** Tells whether a mirror's source still has the batch that was copied last. */
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';

const KEPT_BY_COMPACTION = [
  'baseOffset',
  'nextOffset',
  'producerId',
  'producerEpoch',
  'baseSequence',
] as const;

/**
 * Whether the copy and the source certainly have different batches at the same offset. Only the
 * first batch of each buffer is compared, ignoring differences that compaction can cause.
 */
export function batchesDiffer(copied: Uint8Array, atSource: Uint8Array): boolean {
  if (copied.length === 0 || atSource.length === 0) return false;
  const [own, theirs] = [readBatchHeader(copied), readBatchHeader(atSource)];
  const overlap = own.baseOffset < theirs.nextOffset && theirs.baseOffset < own.nextOffset;
  if (!overlap || own.recordCount === 0 || theirs.recordCount === 0) return false;
  if (KEPT_BY_COMPACTION.some((field) => own[field] !== theirs[field])) return true;
  // Even if compaction removes no record, it may store a delete horizon in the batch's base
  // timestamp. The CRCs then differ although the records are equal.
  const isRewritten =
    own.attributes !== theirs.attributes || own.baseTimestamp !== theirs.baseTimestamp;
  if (!isWhole(own) || !isWhole(theirs)) return false;
  return isRewritten ? own.maxTimestamp !== theirs.maxTimestamp : own.crc !== theirs.crc;
}

const isWhole = ({ recordCount, baseOffset, nextOffset }: BatchHeader): boolean =>
  recordCount === nextOffset - baseOffset;
