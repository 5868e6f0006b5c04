/** Describes the offset ranges that a read or search has skipped, such as deleted or aborted records. */
import { ApiError } from '@relevo/base/errors';
import type { SearchSkippedOffsetRange } from '@relevo/node/peers/calls/search';

const DETAILS = {
  openTransaction:
    'a transaction is open at the first of these offsets, and hides all of them until it ends',
  aborted: 'the records of aborted transactions among these offsets are left out',
  deleted: 'these records were deleted, by retention or on request',
  afterEndTime:
    'these were written long after the end time was reached; a search also finds late records there',
};

/**
 * Describes the skipped offsets from `from` up to `to`. Returns no entry if that range is empty.
 */
export const skippedRange = (
  reason: keyof typeof DETAILS,
  partition: number,
  from: number,
  to: number,
): SearchSkippedOffsetRange[] =>
  from < to ? [{ partition, from, to, reason, detail: DETAILS[reason] }] : [];

/**
 * Describes a partition that was skipped because of an ApiError. Any other error is a bug, and is
 * thrown again.
 */
export function skippedPartition(partition: number, error: unknown): SearchSkippedOffsetRange {
  if (!(error instanceof ApiError)) throw error;
  return { partition, reason: 'unavailable', detail: error.message };
}

/**
 * Merges the skipped offset ranges that have the same partition and reason into one range that
 * covers them all, so that the list stays short.
 */
export function mergeSkippedRanges(
  parts: readonly SearchSkippedOffsetRange[],
): SearchSkippedOffsetRange[] {
  const spans = new Map<string, SearchSkippedOffsetRange>();
  for (const part of parts) {
    const key = `${part.partition} ${part.reason}`;
    const { from = Infinity, to = 0 } = spans.get(key) ?? {};
    spans.set(key, {
      ...part,
      from: part.from && Math.min(from, part.from),
      to: part.to && Math.max(to, part.to),
    });
  }
  return [...spans.values()].sort((a, b) => a.partition - b.partition);
}
