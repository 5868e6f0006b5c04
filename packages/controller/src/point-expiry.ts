/**
 * Decides which restore points expire. As they age, only the first of each hour is kept, then of
 * each six hours, then of each day. Points that a user requested are kept for the whole retention
 * time.
 */
import type { PointChange } from './parts/archive.ts';

const HOUR_MS = 3_600_000;

function periodMs(ageMs: number): number {
  if (ageMs < HOUR_MS) return 1;
  if (ageMs < 24 * HOUR_MS) return HOUR_MS;
  return ageMs < 7 * 24 * HOUR_MS ? 6 * HOUR_MS : 24 * HOUR_MS;
}

/**
 * The restore points to delete, because they are past retention or thinned out with age. `points`
 * must be oldest first. The newest one never expires, nor does the newest whole one.
 */
export function expiredPoints<
  Point extends Pick<PointChange, 'timeMs' | 'isRequested' | 'isPartial'>,
>(points: readonly Point[], nowMs: number, retentionMs: number): Point[] {
  const lastWhole = points.findLast(({ isPartial }) => !isPartial);
  let keptMs = -Infinity;
  let keptWholeMs = -Infinity;
  return points.slice(0, -1).filter((point) => {
    const { timeMs, isRequested, isPartial } = point;
    const period = periodMs(nowMs - timeMs);
    // One restore point is kept per period, but a complete one is never dropped in favour of a
    // partial one.
    const rivalMs = isPartial ? keptMs : keptWholeMs;
    const isSpare = !isRequested && Math.floor(timeMs / period) === Math.floor(rivalMs / period);
    if (point !== lastWhole && (isSpare || nowMs - timeMs >= retentionMs)) return true;
    keptMs = timeMs;
    if (!isPartial) keptWholeMs = timeMs;
    return false;
  });
}
