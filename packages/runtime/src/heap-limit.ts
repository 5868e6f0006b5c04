import { getHeapStatistics } from 'node:v8';

/**
 * Returns the heap limit for long-lived objects: the lower of `--max-old-space-size` and V8's
 * `heap_size_limit`. The latter alone can be far too high, as it includes the young generation.
 */
export function heapLimitBytes(): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const mebibytes = Number([...flags.matchAll(/--max.old.space.size=(\d+)/g)].at(-1)?.[1]);
  return Math.min(getHeapStatistics().heap_size_limit, mebibytes * 1024 * 1024 || Infinity);
}
