import { parseDuration } from '@relevo/base/quantities';
import { invalidArgument } from '@relevo/client/internal';

/** A number of ms, or a text such as `'500ms'`, `'10s'`, `'5m'`, `'1h'` or `'7d'`. */
export type Duration = number | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

const DAY_MS = 86_400_000;
const UNITS = [
  ['d', DAY_MS],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
] as const;

/** Converts a duration to milliseconds. Throws INVALID_ARGUMENT if it is malformed or out of range. */
export function durationToMs(
  name: string,
  duration: Duration,
  minMs = 0,
  maxMs: number = 36_500 * DAY_MS,
): number {
  const ms = typeof duration === 'string' ? parseDuration(duration) : duration;
  if (ms !== undefined && Number.isInteger(ms) && ms >= minMs && ms <= maxMs) return ms;
  throw invalidArgument(
    name,
    `a duration such as '10s' or '5m', from ${durationText(minMs)} to ${durationText(maxMs)}`,
    duration,
  );
}

/** Formats a duration exactly and canonically, because stored topologies are compared by this text. */
export function durationText(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, size]) => ms > 0 && ms % size === 0) ?? ['ms', 1];
  return `${ms / unitMs}${unit}`;
}
