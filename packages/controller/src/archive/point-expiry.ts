/**
 * Decides which restore points expire. As they age, only the first of each hour is kept, then of
 * each six hours, then of each day. Points that a user requested are kept for the whole retention
 * time.
 */
import type { RestorePointChange } from '../parts/archive.ts';

const HOUR_MS = 3_600_000;

function periodMs(ageMs: number): number {
  if (ageMs < HOUR_MS) return 1;
  if (ageMs < 24 * HOUR_MS) return HOUR_MS;
  return ageMs < 7 * 24 * HOUR_MS ? 6 * HOUR_MS : 24 * HOUR_MS;
}

type Dated = Pick<RestorePointChange, 'timeMs'> & Partial<Pick<RestorePointChange, 'countedMs'>>;

/** A point that is dated in the future counts from when that was noticed. */
export const restorePointAgeMs = ({ timeMs, countedMs = 0 }: Dated, nowMs: number): number =>
  Math.max(nowMs - timeMs, countedMs);

/**
 * Returns the restore points to delete: those past retention, and old ones that are too close in
 * time to another. Always keeps the newest point, and the newest complete one. `points` is oldest
 * first.
 */
export function expiredRestorePoints<
  Point extends Dated & Pick<RestorePointChange, 'isRequested' | 'isPartial'>,
>(points: readonly Point[], nowMs: number, retentionMs: number): Point[] {
  const lastWhole = points.findLast(({ isPartial }) => !isPartial);
  let keptMs = -Infinity;
  let keptWholeMs = -Infinity;
  return points.slice(0, -1).filter((point) => {
    const { timeMs, isRequested, isPartial } = point;
    const ageMs = restorePointAgeMs(point, nowMs);
    const period = periodMs(ageMs);
    // Keep the first restore point of each period, such as an hour. If that one is incomplete, keep
    // the period's first complete point as well.
    const rivalMs = isPartial ? keptMs : keptWholeMs;
    const isSpare = !isRequested && Math.floor(timeMs / period) === Math.floor(rivalMs / period);
    if (point !== lastWhole && (isSpare || ageMs >= retentionMs)) return true;
    keptMs = timeMs;
    if (!isPartial) keptWholeMs = timeMs;
    return false;
  });
}
