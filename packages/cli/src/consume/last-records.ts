/**
 * Finds where the last records of partitions begin, for --last. Not every offset has a record: markers, aborted transactions
 * and compaction leave gaps. So it reads backwards from the end, in windows that double in size.
 */
import type { OffsetRange } from './ranges.ts';
import type { UndecodedConsumedRecord } from './stdout-record-printer.ts';

/** The most offsets per partition that are read at a time while searching backwards. It bounds the memory. */
const WINDOW_MAX = 200_000;

/** Shrinks each partition's offset range to its last `count` records. */
export async function narrowRangesToLastRecords(
  ranges: readonly OffsetRange[],
  count: number,
  read: (windows: readonly OffsetRange[]) => AsyncIterable<readonly UndecodedConsumedRecord[]>,
): Promise<readonly OffsetRange[]> {
  const searches = ranges.map((range) => ({ range, start: range.end, missing: count }));
  for (let size = count; ; size = Math.min(2 * size, WINDOW_MAX)) {
    const open = searches.filter(({ range, start, missing }) => missing > 0 && start > range.start);
    if (open.length === 0) return searches.map(({ range, start }) => ({ ...range, start }));
    const windows = open.map(({ range, start }) => ({
      ...range,
      start: Math.max(range.start, start - size),
      end: start,
    }));
    const found = new Map<number, number[]>(windows.map(({ partition }) => [partition, []]));
    for await (const records of read(windows)) {
      for (const { partition, offset } of records) found.get(partition)?.push(offset);
    }
    for (const search of open) {
      const offsets = found.get(search.range.partition) ?? [];
      search.start =
        offsets.at(-search.missing) ?? Math.max(search.range.start, search.start - size);
      search.missing -= offsets.length;
    }
  }
}
