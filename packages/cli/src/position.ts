/** Positions and times in options: --from, --until, --deliver-at. */
import { DELAY_MAX_MS } from '@relevo/base/queue-headers';
import type { StartPosition } from '@relevo/client';
import { usageError } from './exit-codes.ts';

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/**
 * Parses the value of `option`: `earliest`, `latest`, an offset, a time (ISO 8601, or `@` and ms since 1970) or an age
 * (`90s`, `15m`, `2h`, `1d`).
 */
export function parsePosition(text: string, nowMs: number, option = '--from'): StartPosition {
  if (text === 'earliest' || text === 'latest') return text;
  if (/^\d+$/.test(text)) {
    const offset = Number(text);
    if (Number.isSafeInteger(offset)) return { offset };
  }
  const ageMs = spanMs(text);
  if (ageMs !== undefined) return { timestamp: nowMs - ageMs };
  const timestamp = timeMs(text);
  if (Number.isSafeInteger(timestamp)) return { timestamp };
  throw usageError(
    `${option} ${text}: use earliest, latest, an offset (42), a time (2026-11-21T08:00:00Z or ` +
      '@1795248000000) or an age (15m)',
  );
}

/** Parses --deliver-at. The result gives the time for a record that is written at `nowMs`. */
export function parseDeliverAt(text: string, startMs: number): (nowMs: number) => number {
  const delayMs = spanMs(text);
  const atMs = timeMs(text);
  if ((delayMs ?? atMs - startMs) <= DELAY_MAX_MS)
    return (nowMs) => (delayMs === undefined ? atMs : nowMs + delayMs);
  throw usageError(
    `--deliver-at ${text}: use a delay (15m) or a time (2026-11-21T08:00:00Z or @1795248000000), at most 30 days ahead`,
  );
}

function spanMs(text: string): number | undefined {
  const span = /^(\d+)(ms|s|m|h|d)$/.exec(text);
  return span === null ? undefined : Number(span[1]) * (UNIT_MS[span[2] ?? ''] ?? 0);
}

/** NaN: the text is not a time. */
const timeMs = (text: string): number =>
  /^@\d+$/.test(text) ? Number(text.slice(1)) : isoTimeMs(text);

function isoTimeMs(text: string): number {
  const [, month, day = '01'] = /^(\d{4}-\d\d)(?:-(\d\d))?(?:$|[T ])/i.exec(text) ?? [];
  // Date.parse takes 31 February as a day in March.
  const exists = month !== undefined && new Date(`${month}-${day}`).getUTCDate() === Number(day);
  return exists ? Date.parse(text) : NaN;
}
