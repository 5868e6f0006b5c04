/**
 * Moments as people write them. Some forms leave the time zone or the unit open, so commands say what they understood.
 *
 *     2026-11-21T08:00:00Z   2026-11-21 09:00+01:00     with a zone
 *     2026-11-21T09:00       2026-11-21 09:00:00,250    local time
 *     2026-11-21                                        midnight in UTC
 *     @1795248000000         @1795248000                ms since 1970; ten digits are seconds
 */

/** In ms since 1970. Undefined: the text is not a time. */
export function parseTime(given: string): number | undefined {
  const ms = timeMs(given.trim());
  return Number.isSafeInteger(ms) ? ms : undefined;
}

function timeMs(given: string): number {
  if (/^@\d+$/.test(given)) {
    const number = Number(given.slice(1));
    // Microseconds and nanoseconds would be times after the year 5000.
    if (number >= 1e14) return NaN;
    return timestampLooksLikeSeconds(number) ? number * 1000 : number;
  }
  const text = given
    .replace(/^(\d{4})[/.](\d\d)[/.](\d\d)/, '$1-$2-$3')
    .replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/, '$1-$2-$3T$4:$5:$6')
    .replace(/(:\d\d),(\d)/, '$1.$2')
    .replace(/(:[\d.]+[+-]\d\d)$/, '$1:00');
  const [, month, day = '01'] = /^(\d{4}-\d\d)(?:-(\d\d))?(?:$|[T ])/i.exec(text) ?? [];
  // Reject dates such as 31 February, which Date.parse would roll over into March.
  const exists = month !== undefined && new Date(`${month}-${day}`).getUTCDate() === Number(day);
  return exists ? Date.parse(text) : NaN;
}

/** Whether a timestamp is probably in seconds: that gives the years 2001 to 2286, but as ms it is in early 1970. */
export const timestampLooksLikeSeconds = (timestamp: number): boolean =>
  timestamp >= 1e9 && timestamp < 1e10;

/** Tells how to give `parameter` a time, to somebody who gave it a bare number. */
export function timeFormatHint(parameter: string, given: number): string {
  const ms = [given * 1000, given].find((one) => timestampLooksLikeSeconds(one / 1000));
  return ms === undefined
    ? 'a time is written as 2026-11-21T08:00:00Z, or as @ and ms since 1970'
    : `for the time ${new Date(ms).toISOString()}, write ${parameter}=@${given}`;
}
