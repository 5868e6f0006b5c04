import { getHeapStatistics } from 'node:v8';

/**
 * Returns the heap limit for long-lived objects. V8's `heap_size_limit` includes the young
 * generation, so it is much too high if `--max-old-space-size` is small. The lower one is used.
 */
export function heapLimitBytes(): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const mebibytes = Number([...flags.matchAll(/--max.old.space.size=(\d+)/g)].at(-1)?.[1]);
  return Math.min(getHeapStatistics().heap_size_limit, mebibytes * 1024 * 1024 || Infinity);
}
