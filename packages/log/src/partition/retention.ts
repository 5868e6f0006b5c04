import type { Offset } from '@relevo/base/ids';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import { scanBatches } from '../segment/batch-scan.ts';
import type { Arrivals } from '../segment/arrivals.ts';
import type { LogConfig } from '../files/log-config.ts';
import type { Segment } from '../segment/segment.ts';

/** `retention.bytes` does not roll an active segment that is smaller than this. */
const ROLLED_BYTES_MIN = 2 ** 20;

export interface RetentionCheckInput {
  readonly config: LogConfig;
  readonly nowMs: number;
  readonly arrivals: Arrivals;
  /** Segments that end above the high watermark are kept. */
  readonly highWatermark: Offset;
  readonly localLogStartOffset: Offset;
  /**
   * Keep records past the retention time and size because they still have to be read, for example
   * by a consumer group. A record stays if any of them keeps it.
   */
  readonly holds: readonly RetentionHold[];
  /**
   * Whether these are the local retention limits of a tiered topic. If so, the age of a segment
   * whose timestamps lie in the future is counted from its last write, and arrivals do not count.
   */
  readonly isLocal?: boolean;
}

export type RetentionConfig = Pick<LogConfig, 'retentionMs' | 'retentionBytes'>;

/** Keeps segments that exceed the retention time or size, because somebody still has to read them. */
export interface RetentionHold {
  /** The lowest offset that a reader, such as a consumer group, still has to read. */
  readonly from: Offset;
  /** At most this many bytes are kept beyond the retention limits for readers that still need them. */
  readonly bytesMax: number;
  /** Records older than this are deleted even if they still have to be read. */
  readonly ageMaxMs: number;
  /**
   * If true, segments that exceed `retention.bytes` are deleted even if they still have to be read.
   * Default: false.
   */
  readonly yieldsToSize?: boolean;
  /**
   * Called with the total size of the segments that exceed the retention limits, and are kept only
   * because they still have to be read.
   */
  readonly kept: (bytes: number) => void;
}

/**
 * Whether retention needs the active segment to be rolled. Only whole segments are deleted, and
 * never the active one.
 */
export function isSegmentDueToRoll(active: Segment, limits: RetentionCheckInput): boolean {
  const { config, highWatermark, localLogStartOffset } = limits;
  const { retentionBytes } = config;
  if (retentionBytes >= 0 && active.sizeBytes >= Math.max(retentionBytes, ROLLED_BYTES_MIN))
    return true;
  if (active.sizeBytes === 0 || active.nextOffset > highWatermark) return false;
  return active.nextOffset <= localLogStartOffset || isOverAge(active, limits);
}

/** Whether all records of the segment exceed the retention time. `next`: the segment after it. */
function isOverAge(segment: Segment, limits: RetentionCheckInput, next?: Segment): boolean {
  const { config, nowMs, isLocal = false } = limits;
  if (config.retentionMs < 0) return false;
  if (isLocal && segment.maxTimestampMs(nowMs) > nowMs)
    return segment.writtenMs(nowMs) < nowMs - config.retentionMs;
  if (!isLocal && hasArrivedWithin(config.retentionMs, segment, limits)) return false;
  return isOlderThan(config.retentionMs, segment, nowMs, next);
}

const hasArrivedWithin = (ageMs: number, segment: Segment, limits: RetentionCheckInput): boolean =>
  limits.arrivals.latestMs(segment.baseOffset, segment.nextOffset) >
  Math.max(limits.nowMs - ageMs, -1);

/**
 * Whether the segment's newest record is more than `ageMs` old. A corrupt time index must not cause
 * an early deletion, so the last batch's timestamp is checked too. If that batch is unreadable, the
 * check uses the age of the `next` segment or, if there are no later records, the time of this
 * segment's last write.
 */
function isOlderThan(ageMs: number, segment: Segment, nowMs: number, next?: Segment): boolean {
  const limit = nowMs - ageMs;
  const isBefore = (one?: Segment): boolean =>
    one !== undefined && one.sizeBytes > 0 && one.maxTimestampMs(nowMs) < limit;
  if (!isBefore(segment)) return false;
  const { offsets } = segment.indexes;
  const entry = offsets.entries - 1;
  let last = NO_TIMESTAMP;
  const from = entry < 0 ? 0 : offsets.positionAt(entry);
  const options = { file: segment.file(), from, to: segment.sizeBytes };
  const { error } = scanBatches(options, (header) => {
    last = header.maxTimestamp;
  });
  const isLast = next === undefined || next.sizeBytes === 0;
  if (error !== undefined && !(isLast ? segment.writtenMs(nowMs) < limit : isBefore(next)))
    return false;
  if (last <= (segment.latest?.timestamp ?? NO_TIMESTAMP)) return true;
  segment.rebuildIndexes();
  return isBefore(segment) && last < limit;
}

/**
 * Counts the oldest segments that can be deleted: they exceed the retention time or size, or lie
 * below the local log start offset. The active segment is never counted, nor are segments that
 * `limits.holds` keep because they still have to be read.
 */
export function countDeletableSegments(
  segments: readonly Segment[],
  limits: RetentionCheckInput,
): number {
  const due = segmentsDue(segments, limits);
  const bySize = withoutAgeLimit(limits);
  const held = limits.holds.map((hold) => {
    const first = hold.yieldsToSize === true ? segmentsDue(segments, bySize) : 0;
    return segmentsOnHold(segments.slice(first, due), hold, limits);
  });
  return due - Math.max(0, ...held);
}

/** Whether a segment must be rolled or deleted because of `retention.bytes` or the log start offset. */
export function isRetentionDueBySizeOrStart(
  segments: readonly Segment[],
  limits: RetentionCheckInput,
): boolean {
  const ageless = withoutAgeLimit(limits);
  const active = segments.at(-1);
  return (
    segmentsDue(segments, ageless) > 0 ||
    (active !== undefined && isSegmentDueToRoll(active, ageless))
  );
}

const withoutAgeLimit = (limits: RetentionCheckInput): RetentionCheckInput => ({
  ...limits,
  config: { ...limits.config, retentionMs: -1 },
});

function segmentsDue(segments: readonly Segment[], limits: RetentionCheckInput): number {
  const { config, highWatermark, localLogStartOffset } = limits;
  const sizeBytes = segments.reduce((sum, segment) => sum + segment.sizeBytes, 0);
  let spareBytes = config.retentionBytes < 0 ? -1 : sizeBytes - config.retentionBytes;
  let count = 0;
  for (const segment of segments.slice(0, -1)) {
    if (segment.nextOffset > highWatermark) break;
    const isOverSize = spareBytes >= segment.sizeBytes;
    const isBelow = segment.nextOffset <= localLogStartOffset;
    if (!isOverSize && !isBelow && !isOverAge(segment, limits, segments[count + 1])) break;
    count++;
    spareBytes -= segment.sizeBytes;
  }
  return count;
}

/**
 * Returns how many of the segments that are past retention (`due`) must be kept, because a reader
 * has not read them yet. `hold` caps their age and total size; the oldest go first.
 */
function segmentsOnHold(
  due: readonly Segment[],
  hold: RetentionHold,
  limits: RetentionCheckInput,
): number {
  const { nowMs, localLogStartOffset } = limits;
  const from = Math.max(hold.from, localLogStartOffset);
  let bytes = 0;
  let count = 0;
  for (const segment of due.toReversed()) {
    const isTooOld =
      isOlderThan(hold.ageMaxMs, segment, nowMs) &&
      !hasArrivedWithin(hold.ageMaxMs, segment, limits);
    if (segment.nextOffset <= from || isTooOld) break;
    if (bytes + segment.sizeBytes > hold.bytesMax) break;
    bytes += segment.sizeBytes;
    count++;
  }
  hold.kept(bytes);
  return count;
}
