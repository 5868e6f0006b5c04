/**
 * Which part of a log can be compacted, and whether it is worth it.
 *
 *     │ compacted before │ new      │ too young, not committed, or not synced │ active segment │
 *     first segment      from       upTo
 *
 * Only whole segments are compacted, and never the active one.
 */
import type { Offset } from '@relevo/base/ids';
import type { LogConfig } from '../files/log-config.ts';
import type { Segment } from '../segment/segment.ts';

/** Offsets in a segment are relative to its base offset, as 31-bit numbers. */
const OFFSETS_MAX = 2 ** 31 - 1;

/** The part of a log that waits for compaction. */
export interface DirtyRange {
  readonly from: Offset;
  readonly upTo: Offset;
  /** Bytes that were compacted before, and bytes that were not. */
  readonly cleanBytes: number;
  readonly dirtyBytes: number;
  /** The dirty ratio: `dirtyBytes / (cleanBytes + dirtyBytes)`. */
  readonly dirtyShare: number;
  /** The timestamp of the oldest batch that has not been compacted yet; undefined if there is none. */
  readonly oldestMs: number | undefined;
  /** Whether the oldest uncompacted records have waited for `max.compaction.lag.ms`. */
  readonly isOverdue: boolean;
  /** The log should be compacted now. */
  readonly isDue: boolean;
  /**
   * Whether tombstones in the compacted part may have expired, so that compaction is worthwhile
   * even without new records.
   */
  readonly areTombstonesDue: boolean;
}

export interface DirtyRangeCriteria {
  readonly config: LogConfig;
  /** Everything below this offset was compacted before. */
  readonly compactedTo: Offset;
  /** Segments that end above this offset are not compacted. */
  readonly end: Offset;
  /** The earliest time at which a tombstone in the compacted part may be removed. */
  readonly horizonMs: number;
  readonly nowMs: number;
  /** Records below this offset are treated as older than `max.compaction.lag.ms`, which forces their compaction. */
  readonly overdueBelow: number;
}

export function findDirtyRange(
  segments: readonly Segment[],
  limits: DirtyRangeCriteria,
): DirtyRange {
  const { config, compactedTo, end, horizonMs, nowMs } = limits;
  const from = Math.max(compactedTo, segments[0]?.baseOffset ?? 0) as Offset;
  let upTo = from;
  let cleanBytes = 0;
  let dirtyBytes = 0;
  let oldestMs: number | undefined;
  for (const segment of segments) {
    if (segment.isActive || segment.nextOffset > end) break;
    if (segment.nextOffset <= from) {
      cleanBytes += segment.sizeBytes;
      continue;
    }
    if (isTooYoung(segment, config, nowMs)) break;
    oldestMs ??= segment.firstBatchTimestampMs(nowMs);
    dirtyBytes += segment.sizeBytes;
    upTo = segment.nextOffset;
  }
  const dirtyShare = dirtyBytes === 0 ? 0 : dirtyBytes / (cleanBytes + dirtyBytes);
  const isOverdue =
    oldestMs !== undefined &&
    (nowMs - oldestMs >= config.maxCompactionLagMs || from < limits.overdueBelow);
  const isDue = dirtyBytes > 0 && (isOverdue || dirtyShare >= config.minCleanableDirtyRatio);
  const areTombstonesDue = cleanBytes > 0 && upTo <= end && horizonMs <= nowMs;
  // If the only reason to compact is that tombstones have expired, leave the uncompacted records
  // alone. Compacting them would give their tombstones an expiry time. That expiry would cause
  // another compaction, and so on, even though `min.cleanable.dirty.ratio` is never reached.
  if (areTombstonesDue && !isDue) upTo = from;
  return {
    from,
    upTo,
    cleanBytes,
    dirtyBytes,
    dirtyShare,
    oldestMs,
    isOverdue,
    isDue,
    areTombstonesDue,
  };
}

function isTooYoung(segment: Segment, { minCompactionLagMs }: LogConfig, nowMs: number): boolean {
  if (minCompactionLagMs === 0) return false;
  return segment.maxTimestampMs(nowMs) > nowMs - minCompactionLagMs;
}

/** Groups neighbouring segments that are small enough to be compacted into one. */
export function groupSegmentsForCompaction(
  segments: readonly Segment[],
  segmentBytes: number,
): readonly (readonly Segment[])[] {
  const groups: Segment[][] = [];
  let bytes = 0;
  for (const segment of segments) {
    const group = groups.at(-1);
    const base = group?.[0]?.baseOffset ?? segment.baseOffset;
    const fits = bytes + segment.sizeBytes <= segmentBytes;
    if (group !== undefined && fits && segment.nextOffset - base <= OFFSETS_MAX) {
      group.push(segment);
      bytes += segment.sizeBytes;
    } else {
      groups.push([segment]);
      bytes = segment.sizeBytes;
    }
  }
  return groups;
}
