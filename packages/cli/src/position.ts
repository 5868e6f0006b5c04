/** Positions and times in options: --from, --until, --to, --deliver-at. */
import { ApiError } from '@relevo/base/errors';
import { parseDuration } from '@relevo/base/quantities';
import type { ResetPosition, StartPosition } from '@relevo/client';
import { mistakenDeliverAtText, timeMistakenForOffsetMs } from '@relevo/domain/mistaken-time';
import { JOB_DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import { parseTime } from '@relevo/http-api/time';
import { usageError } from './exit-codes.ts';
import type { CliOutput } from './cli-output.ts';
import { isoTime, printParsedTimeOption } from './time.ts';

/** Parses the value of `option`: `earliest`, `latest`, an offset, a time or an age. */
export function parseLogPositionOption(
  text: string,
  nowMs: number,
  option = '--from',
): StartPosition {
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

/**
 * Refuses an offset that was probably meant as a time. `logEnds` is called only for a number that looks like one.
 * `advice` gets the right spelling of that time.
 */
export async function refuseTimeAsOffset(
  offset: number,
  logEnds: () => Promise<readonly number[]> | readonly number[],
  advice: (time: string) => string,
): Promise<void> {
  const nowMs = Date.now();
  if (timeMistakenForOffsetMs(offset, 0, nowMs) === undefined) return;
  const logEnd = (await logEnds()).reduce((highest, end) => Math.max(highest, end), 0);
  const timeMs = timeMistakenForOffsetMs(offset, logEnd, nowMs);
  if (timeMs === undefined) return;
  throw new ApiError(
    'OFFSET_OUT_OF_RANGE',
    `offset ${offset} is past the end of the log, and looks like the time ${isoTime(timeMs)}; ${advice(`@${offset}`)}`,
  );
}

/** Like `refuseTimeAsOffset`, for an option that also takes times. */
export async function refuseTimeAsOffsetInPositionOption(
  option: string,
  position: ResetPosition,
  logEnds: () => Promise<readonly number[]>,
): Promise<void> {
  if (typeof position !== 'object' || !('offset' in position)) return;
  const advice = (time: string): string => `for that time, write ${option} ${time}`;
  await refuseTimeAsOffset(position.offset, logEnds, advice);
}

/** Parses a date or an age such as `15m` to a Unix timestamp in ms, and prints the resulting time on stderr. */
export function parseAndPrintTimestampOption(
  out: CliOutput,
  option: string,
  text: string | undefined,
): number | undefined {
  if (text === undefined) return undefined;
  const ageMs = parseDuration(text);
  const timestamp = ageMs === undefined ? parseTime(text) : Date.now() - ageMs;
  if (timestamp === undefined)
    throw usageError(`${option} ${text}: use a time (2026-11-21T08:00:00Z) or an age (15m)`);
  printParsedTimeOption(out, `${option} ${text}`, { timestamp });
  return Math.max(0, timestamp);
}

/** Parses --deliver-at, a delay or a date. Returns a function from a record's send time to its delivery time. */
export function parseDeliverAt(text: string, startMs: number): (nowMs: number) => number {
  const delayMs = parseDuration(text);
  const atMs = parseTime(text) ?? NaN;
  if (mistakenDeliverAtText(text, atMs) !== undefined)
    throw usageError(
      `--deliver-at ${text} means ${isoTime(atMs)}, and looks like a delay: write a delay with its unit (15m); for a job that is due at once, leave the option out`,
    );
  if ((delayMs ?? atMs - startMs) <= JOB_DELAY_MAX_MS)
    return (nowMs) => (delayMs === undefined ? atMs : nowMs + delayMs);
  throw usageError(
    `--deliver-at ${text}: use a delay (15m) or a time (2026-11-21T08:00:00Z or @1795248000000), at most 30 days ahead`,
  );
}
