import { getHeapStatistics } from 'node:v8';

/**
 * The most memory that long-lived objects can take. V8 reports only a limit that includes the
 * young generation. That is a small part of a default heap, but `--max-old-space-size` does not shrink it.
 */
export function heapLimitBytes(): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const mebibytes = Number([...flags.matchAll(/--max.old.space.size=(\d+)/g)].at(-1)?.[1]);
  return Math.min(getHeapStatistics().heap_size_limit, mebibytes * 1024 * 1024 || Infinity);
}
