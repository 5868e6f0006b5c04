import type { Offset } from '@relevo/base/ids';

/** The offsets from `from` to `to - 1`. */
export interface OffsetRange {
  readonly from: Offset;
  readonly to: Offset;
}

/**
 * Limit for the length of a list of offset ranges. Further ranges are merged into the last one,
 * which then also covers the gaps between them.
 */
const RANGES_MAX = 100;

/** Adds a range that does not start before the last one. Neighbours are merged. */
export function appendMergedOffsetRange(ranges: OffsetRange[], from: Offset, to: Offset): void {
  if (to <= from) return;
  const last = ranges.at(-1);
  if (last === undefined || (last.to < from && ranges.length < RANGES_MAX)) {
    ranges.push({ from, to });
  } else if (to > last.to) ranges[ranges.length - 1] = { from: last.from, to };
}

/** Formats offset ranges for a message, for example `3, 20 to 39`. */
export const formatOffsetRangeList = (ranges: readonly OffsetRange[]): string =>
  ranges.map(({ from, to }) => (to === from + 1 ? `${from}` : `${from} to ${to - 1}`)).join(', ');
