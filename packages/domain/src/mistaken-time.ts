/** Recognizes a Unix time that was typed where an offset belongs. As an offset it would mean the end of the log. */

const PAST_MS = 5 * 366 * 86_400_000;
/** Allows for a clock that is ahead, and for a local time that was taken for UTC. */
const AHEAD_MS = 86_400_000;

/**
 * Returns the time in ms that `offset` probably stands for: the number is past the end of the log, and is also a time of
 * the last five years, in seconds or milliseconds. Undefined if it is a plausible offset. For several partitions,
 * `logEnd` is the highest of their ends.
 */
export function mistakenTimeMs(offset: number, logEnd: number, nowMs: number): number | undefined {
  if (offset <= logEnd) return undefined;
  return [offset, offset * 1000].find((ms) => ms >= nowMs - PAST_MS && ms <= nowMs + AHEAD_MS);
}
