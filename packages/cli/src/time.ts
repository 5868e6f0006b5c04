/** Formats timestamps for output. */
import type { CliOutput } from './cli-output.ts';

/** Formats a timestamp in ISO 8601, or as a plain number if it is outside the range of `Date`. */
export const isoTime = (timestamp: number): string =>
  Math.abs(timestamp) <= 8.64e15 ? new Date(timestamp).toISOString() : String(timestamp);

/** If an option's value is a time, prints on stderr how it was interpreted. Prints nothing with --json. */
export function printParsedTimeOption(
  out: CliOutput,
  option: string,
  position: string | object,
): void {
  if (out.json || typeof position !== 'object' || !('timestamp' in position)) return;
  const ms = Number(position.timestamp);
  const offsetMs = new Date(ms).getTimezoneOffset() * 60_000;
  const local = offsetMs ? ` (${isoTime(ms - offsetMs).slice(0, -5)} local time)` : '';
  out.note(`${option} means ${isoTime(ms)}${local}`);
}
