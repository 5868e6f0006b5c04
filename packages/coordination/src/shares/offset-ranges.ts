import type { OffsetRange } from './share-types.ts';

export const offsetRangeSize = ({ firstOffset, lastOffset }: OffsetRange): number =>
  lastOffset - firstOffset + 1;

export const singleOffsetRange = (offset: number): OffsetRange => ({
  firstOffset: offset,
  lastOffset: offset,
});

export const offsetsInRange = (range: OffsetRange): number[] =>
  Array.from({ length: offsetRangeSize(range) }, (_, index) => range.firstOffset + index);

export const countOffsets = (ranges: readonly OffsetRange[]): number =>
  ranges.reduce((sum, range) => sum + offsetRangeSize(range), 0);

/** Returns some of the offsets in `ranges`, each with its range. `isDescending` is the order within a range. */
export function pageOfOffsets<Range extends OffsetRange>(
  ranges: readonly Range[],
  page: { readonly skip: number; readonly limit: number; readonly isDescending: boolean },
): [Range, number][] {
  const found: [Range, number][] = [];
  let { skip } = page;
  for (const range of ranges) {
    const size = offsetRangeSize(range);
    for (let at = skip; at < size && found.length < page.limit; at++)
      found.push([range, page.isDescending ? range.lastOffset - at : range.firstOffset + at]);
    skip = Math.max(0, skip - size);
  }
  return found;
}

/** Binary search: `holds` must be false up to some item, and true from there on. Returns the length if it never holds. */
export function firstIndexWhere<Item>(
  items: ArrayLike<Item>,
  holds: (item: Item) => boolean,
): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    const item = items[middle];
    if (item !== undefined && holds(item)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Appends an offset range to `ranges`, or merges it into the last one if they are adjacent and `areAlike`. */
export function appendOffsetRange<Range extends { firstOffset: number; lastOffset: number }>(
  ranges: Range[],
  range: Range,
  areAlike: (a: Range, b: Range) => boolean = () => true,
): void {
  const last = ranges.at(-1);
  if (last?.lastOffset === range.firstOffset - 1 && areAlike(last, range)) {
    last.lastOffset = range.lastOffset;
  } else ranges.push(range);
}
