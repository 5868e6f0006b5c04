/**
 * Computes when a schedule ticks. Croner parses cron expressions and finds the next matching local
 * time, which is written here as ms since 1970, as if the zone were UTC. This file turns local
 * times into real ones, by the rules of Unix cron:
 *
 *                                 clocks go forward           clocks go back
 *     fixed times, `30 2 * * *`   ticks when the gap ends     ticks in the first pass only
 *     others, `30 * * * *`        no tick in the gap          ticks in both passes
 *
 * Croner's own time zones are not used, because some expressions keep it busy for seconds in a gap.
 * Nor is `Temporal`: it refuses zones that stored schedules may have, such as `SystemV/EST5EDT`.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { cronDialectWarning } from '@relevo/domain/mistaken-timing';
import type { ScheduleTiming } from '@relevo/domain/schedules';
import { CronDate, CronPattern } from 'croner';

const DAY_MS = 86_400_000;
const [EVERY_MIN_MS, EVERY_MAX_MS] = [1_000, 366 * DAY_MS];
const CRON_LENGTH_MAX = 200;
// oxlint-disable no-restricted-globals -- `Date` only converts given times here, and never reads the clock

/** Croner searches up to the year 9999, so this time stands for "never". */
const NEVER_MS = Date.UTC(10_000, 0);
/** The calendar repeats every 28 years, so a search from this time quickly shows whether an expression ever matches. */
const LAST_CYCLE_MS = Date.UTC(9_970, 0);
/** An expression counts as never matching after this many of its matches in a row were in skipped hours. */
const GAPS_MAX = 30;

/** Formatters are slow to create. There is at most one for each zone that exists, by its name in lower case. */
const formats = new Map<string, Intl.DateTimeFormat>();

/** Returns the timing in its stored form. Throws an ApiError that names what is wrong with it. */
export function validateScheduleTiming({
  everyMs,
  cron,
  timeZone,
}: ScheduleTiming): ScheduleTiming {
  if (everyMs !== undefined && cron === undefined && timeZone === undefined) {
    if (everyMs >= EVERY_MIN_MS && everyMs <= EVERY_MAX_MS) return { everyMs };
    throw invalid(`everyMs is ${everyMs}: use ${EVERY_MIN_MS} to ${EVERY_MAX_MS} (366 days)`);
  }
  if (everyMs !== undefined || cron === undefined)
    throw invalid('a schedule needs either everyMs, or cron with an optional timeZone');
  if (cron.length > CRON_LENGTH_MAX)
    throw invalid(`cron ${quoted(cron)} is longer than ${CRON_LENGTH_MAX} characters`);
  const timing = { cron: cron.trim().replaceAll(/\s+/g, ' '), timeZone: timeZone ?? 'UTC' };
  if (nextScheduledTime(timing, LAST_CYCLE_MS) < NEVER_MS) return timing;
  throw invalid(`cron ${quoted(cron)} never fires in the time zone ${timing.timeZone}`);
}

export function nextScheduledTime(
  { everyMs, cron = '', timeZone = 'UTC' }: ScheduleTiming,
  afterMs: number,
): number {
  if (everyMs !== undefined) return (Math.floor(afterMs / everyMs) + 1) * everyMs;
  const pattern = parse(cron);
  return (pattern.isFixedTime ? nextFixed : nextRecurring)(pattern, formatOf(timeZone), afterMs);
}

/** Finds when the zone's clocks first reach or pass a matching time that they have never shown. */
function nextFixed(pattern: CronPattern, zone: Intl.DateTimeFormat, afterMs: number): number {
  const near = changeNear(zone, afterMs);
  const shownMs =
    afterMs < near.atMs
      ? afterMs + near.oldOffsetMs
      : Math.max(afterMs + near.newOffsetMs, near.atMs - 1 + near.oldOffsetMs);
  const localMs = nextLocal(pattern, shownMs);
  if (localMs === undefined) return NEVER_MS;
  const { atMs, oldOffsetMs, newOffsetMs } = changeNear(zone, localMs);
  return localMs - oldOffsetMs < atMs
    ? localMs - oldOffsetMs
    : Math.max(atMs, localMs - newOffsetMs);
}

/** Finds when the zone's clocks next show a matching time. */
function nextRecurring(pattern: CronPattern, zone: Intl.DateTimeFormat, afterMs: number): number {
  let fromMs = afterMs + 1;
  for (let step = 0; step < 2 * GAPS_MAX; step++) {
    const { atMs, oldOffsetMs, newOffsetMs } = changeNear(zone, fromMs);
    const offsetMs = fromMs < atMs ? oldOffsetMs : newOffsetMs;
    const localMs = nextLocal(pattern, fromMs - 1 + offsetMs);
    if (localMs === undefined) break;
    const tickMs = localMs - offsetMs;
    // If the offset may change before the match, search again from that change or from near the match.
    if (fromMs < atMs && atMs <= tickMs) fromMs = atMs;
    else if (tickMs > fromMs + DAY_MS) fromMs = tickMs - DAY_MS / 2;
    else return tickMs;
  }
  return NEVER_MS;
}

const nextLocal = (pattern: CronPattern, afterMs: number): number | undefined =>
  new CronDate(new Date(afterMs), 0).increment(pattern, {}, false)?.getTime();

/** Finds the change of a zone's UTC offset within a day of `timeMs`. Without one, `atMs` is Infinity. */
function changeNear(
  zone: Intl.DateTimeFormat,
  timeMs: number,
): Record<'atMs' | 'oldOffsetMs' | 'newOffsetMs', number> {
  let [lowMs, atMs] = [timeMs - DAY_MS, timeMs + DAY_MS];
  const [oldOffsetMs, newOffsetMs] = [offsetAt(zone, lowMs), offsetAt(zone, atMs)];
  if (oldOffsetMs === newOffsetMs) return { atMs: Infinity, oldOffsetMs, newOffsetMs };
  while (atMs - lowMs > 1) {
    const middleMs = Math.floor((lowMs + atMs) / 2);
    if (offsetAt(zone, middleMs) === oldOffsetMs) lowMs = middleMs;
    else atMs = middleMs;
  }
  return { atMs, oldOffsetMs, newOffsetMs };
}

function offsetAt(zone: Intl.DateTimeFormat, timeMs: number): number {
  const [, sign, hours = 0, minutes = 0] = /GMT(.)(\d+):(\d+)/.exec(zone.format(timeMs)) ?? [];
  return (sign === '+' ? 1 : -1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

function formatOf(timeZone: string): Intl.DateTimeFormat {
  try {
    // Only some versions of Node.js take an offset such as +01:00, and all brokers must agree.
    if (!/^[a-z]/i.test(timeZone)) throw new RangeError('not a name');
    const format =
      formats.get(timeZone.toLowerCase()) ??
      new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
    formats.set(timeZone.toLowerCase(), format);
    return format;
  } catch {
    throw invalid(`timeZone ${quoted(timeZone)} is unknown: use a name such as Europe/Berlin`);
  }
}

function parse(cron: string): CronPattern {
  try {
    const options = {
      mode: '5-or-6-parts',
      sloppyRanges: true,
      fixedTimeRule: 'no-wildcard',
    } as const;
    return new CronPattern(cron, undefined, options);
  } catch (error) {
    const reasons = [
      errorMessageOf(error).replace('CronPattern: ', ''),
      cronDialectWarning(cron) ?? [],
    ];
    throw invalid(`cron ${quoted(cron)} is not valid: ${reasons.flat().join('; ')}`);
  }
}

const quoted = (text: string): string => JSON.stringify(text.slice(0, CRON_LENGTH_MAX));
const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);
