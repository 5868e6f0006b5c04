import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';

const MIB = 1024 * 1024;
/** V8's young generation, which is three semi-spaces: its size beside the old one, and its largest size. */
const YOUNG =
  Number.parseInt(process.versions.node, 10) >= 24
    ? { share: 3 / 32, bytesMax: 192 * MIB }
    : { share: 3 / 128, bytesMax: 48 * MIB };
/** Beside an old generation of up to this size, V8 keeps the young one at its minimum. */
const SMALL_OLD_BYTES = 256 * MIB;
const YOUNG_BYTES_MIN = 3 * MIB;

/**
 * Returns the heap limit for long-lived objects, at which the process runs out of memory. V8's
 * `heap_size_limit` can be far higher, as it includes the young generation.
 */
export function heapLimitBytes(): number {
  const bothBytes = getHeapStatistics().heap_size_limit;
  return Math.min(bothBytes, configuredHeapBytes() ?? bothBytes - youngBytes(bothBytes));
}

/** The heap limit that the user has set with a flag of Node.js, if any. */
export function configuredHeapBytes(): number | undefined {
  const percent = flag('max.old.space.size.percentage');
  const memoryBytes = Math.min(process.constrainedMemory() || Infinity, totalmem());
  return Math.floor((percent * memoryBytes) / 100) || flag('max.old.space.size') * MIB || undefined;
}

function youngBytes(bothBytes: number): number {
  const chosenBytes = 3 * flag('max.semi.space.size') * MIB;
  if (chosenBytes > 0) return chosenBytes;
  if (bothBytes <= SMALL_OLD_BYTES + YOUNG_BYTES_MIN) return YOUNG_BYTES_MIN;
  return Math.min(YOUNG.bytesMax, Math.round((bothBytes * YOUNG.share) / (1 + YOUNG.share)));
}

/** The last value of a numeric flag of Node.js, or 0. The name is a pattern, as `-` and `_` are both allowed. */
function flag(name: string): number {
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  return Number([...flags.matchAll(new RegExp(`--${name}[= ]([\\d.]+)`, 'g'))].at(-1)?.[1] ?? 0);
}
