/**
 * What a log must contain, according to durable facts that survive a crash. A log that lacks any of
 * it counts as damaged, not just as shorter (invariant L6).
 *
 *     fact                               proves                     no longer valid after
 *     ────                               ──────                     ─────────────────────
 *     log-start-offset-checkpoint        the log starts there or    the log was emptied
 *                                        before: segments are only
 *                                        deleted after this is
 *                                        written
 *     recovery-point-offset-checkpoint   everything below it was    a truncation below it
 *                                        synced
 *     replication-offset-checkpoint      everything below it was    a truncation below it
 *                                        synced
 *     N.synced, in the log's directory   segment N exists, and      a truncation to N or below;
 *                                        everything below N was     a log start above N
 *                                        synced
 *
 * A truncation is recorded durably before it begins (`recovery-point.ts`). N.synced is created
 * after the sync that it proves and is not synced itself: it may be missing, but it is never wrong.
 * Above these offsets nothing is known: a missing end looks like one that a power cut removed.
 */
import type { Offset } from '@relevo/base/ids';
import type { UncheckpointedTruncation } from './recovery-point.ts';

export interface RequiredOffsetRangeInputs {
  /** The log start offset from the data directory's checkpoints. Undefined if unknown. */
  readonly logStart: Offset | undefined;
  readonly recoveryPoint: Offset | undefined;
  readonly highWatermark: Offset | undefined;
  /**
   * The highest N among the log's marker files `N.synced`. Such a file says that the segment with
   * base offset N exists, and that all earlier segments were synced.
   */
  readonly syncedSegment: Offset | undefined;
  /** A truncation that is in progress, or done but not in the checkpoints yet. */
  readonly truncation: UncheckpointedTruncation | undefined;
}

export interface RequiredOffsetRange {
  /** The saved log start offset, if known. If the first segment starts above it, segments were lost. */
  readonly start: Offset | undefined;
  /**
   * Everything below this offset was synced, with its indexes, epochs and producer state. It is not
   * checked again.
   */
  readonly recoveryPoint: Offset;
  /** Everything below this offset was synced and must exist. */
  readonly syncedEnd: Offset;
  /** The segment with this base offset must exist. */
  readonly segment: Offset | undefined;
}

export function requiredOffsetRange(facts: RequiredOffsetRangeInputs): RequiredOffsetRange {
  const { truncation, syncedSegment } = facts;
  const mayLackFrom = truncation?.to ?? Infinity;
  const start = truncation?.isEmptied === true ? undefined : facts.logStart;
  // The marker file `N.synced` says that segment N must exist. Ignore it if N was truncated away or
  // is below the log start offset, because the marker can outlive a deleted segment.
  const counts =
    syncedSegment !== undefined && syncedSegment < mayLackFrom && syncedSegment >= (start ?? 0);
  const segment = counts ? syncedSegment : undefined;
  const stated = Math.max(facts.recoveryPoint ?? 0, facts.highWatermark ?? 0);
  const recoveryPoint = Math.min(stated, mayLackFrom) as Offset;
  return {
    start,
    recoveryPoint,
    syncedEnd: Math.max(recoveryPoint, segment ?? 0) as Offset,
    segment,
  };
}
