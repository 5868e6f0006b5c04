import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';

const MIB = 1024 * 1024;
/** V8 sizes a semi-space by the memory that the process may use, and rounds it up to a power of two. */
const SEMI_SPACE = { share: 1 / 128, bytesMin: 2 * MIB, bytesMax: 32 * MIB };

/**
 * Returns the heap limit for long-lived objects, at which the process runs out of memory. V8's
 * `heap_size_limit` can be far higher, as it includes the young generation.
 */
export function heapLimitBytes(): number {
  const bothBytes = getHeapStatistics().heap_size_limit;
  return Math.min(bothBytes, configuredHeapBytes() ?? bothBytes - youngBytes());
}

/** The heap limit that the user has set with a flag of Node.js, if any. */
export function configuredHeapBytes(): number | undefined {
  const percent = flag('max.old.space.size.percentage');
  const shareBytes = Math.floor((percent * memoryBytes()) / 100);
  return shareBytes || flag('max.old.space.size') * MIB || undefined;
}

const memoryBytes = (): number => Math.min(process.constrainedMemory() || Infinity, totalmem());

/** V8's young generation counts as three semi-spaces. */
function youngBytes(): number {
  const chosenBytes = flag('max.semi.space.size') * MIB;
  if (chosenBytes > 0) return 3 * chosenBytes;
  const { share, bytesMin, bytesMax } = SEMI_SPACE;
  const roundedBytes = 2 ** Math.ceil(Math.log2(share * memoryBytes()));
  return 3 * Math.min(bytesMax, Math.max(bytesMin, roundedBytes));
}

/** The last value of a numeric flag of Node.js, or 0. The name is a pattern, as `-` and `_` are both allowed. */
function flag(name: string): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  return Number([...flags.matchAll(new RegExp(`--${name}[= ]([\\d.]+)`, 'g'))].at(-1)?.[1] ?? 0);
}
