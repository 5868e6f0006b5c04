/** Positions and times in options: --from, --until, --to, --deliver-at. */
import { parseDuration } from '@relevo/base/quantities';
import type { StartPosition } from '@relevo/client';
import { DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import { parseTime } from '@relevo/http-api/time';
import { usageError } from './exit-codes.ts';
import type { Output } from './output.ts';
import { noteMoment } from './time.ts';

/** Parses the value of `option`: `earliest`, `latest`, an offset, a time or an age. */
export function parsePosition(text: string, nowMs: number, option = '--from'): StartPosition {
  if (text === 'earliest' || text === 'latest') return text;
  if (/^\d+$/.test(text)) {
    const offset = Number(text);
    if (Number.isSafeInteger(offset)) return { offset };
  }
  const ageMs = parseDuration(text);
  const timestamp = ageMs === undefined ? parseTime(text) : nowMs - ageMs;
  if (timestamp !== undefined) return { timestamp };
  throw usageError(
    `${option} ${text}: use earliest, latest, an offset (42), a time (2026-11-21T08:00:00Z or ` +
      '@1795248000000) or an age (15m)',
  );
}

/** Parses a date or an age such as `15m` to a Unix timestamp in ms, and prints the resulting time on stderr. */
export function momentOption(
  out: Output,
  option: string,
  text: string | undefined,
): number | undefined {
  if (text === undefined) return undefined;
  const ageMs = parseDuration(text);
  const timestamp = ageMs === undefined ? parseTime(text) : Date.now() - ageMs;
  if (timestamp === undefined)
    throw usageError(`${option} ${text}: use a time (2026-11-21T08:00:00Z) or an age (15m)`);
  noteMoment(out, `${option} ${text}`, { timestamp });
  return Math.max(0, timestamp);
}

/** Parses --deliver-at, a delay or a date. Returns a function from a record's send time to its delivery time. */
export function parseDeliverAt(text: string, startMs: number): (nowMs: number) => number {
  const delayMs = parseDuration(text);
  const atMs = parseTime(text) ?? NaN;
  if ((delayMs ?? atMs - startMs) <= DELAY_MAX_MS)
    return (nowMs) => (delayMs === undefined ? atMs : nowMs + delayMs);
  throw usageError(
    `--deliver-at ${text}: use a delay (15m) or a time (2026-11-21T08:00:00Z or @1795248000000), at most 30 days ahead`,
  );
}
