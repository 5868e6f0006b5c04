/**
 * Recognizes a schedule's timing that is valid, but was probably written for another scheduler, unit or place. A new
 * timing of this kind is refused. A stored one goes on, with a warning.
 */
import type { Schedule, ScheduleTiming } from './schedules.ts';

const WEEKDAYS = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];
/** Matches the number of a weekday, but not the 2 of `MON#2` or of a step. */
const WEEKDAY_NUMBER = /(?<=^|[,-])[1-7]/g;

/** The abbreviations that are taken as time zones and have other common meanings: what each means here, and the alternatives. */
const ZONES = new Map<string, readonly [string, string]>([
  ['ACT', ['Darwin', 'Australia/Darwin, Australia/Canberra or America/Rio_Branco']],
  ['ART', ['Egypt', 'America/Argentina/Buenos_Aires or Africa/Cairo']],
  ['AST', ['Alaska', 'America/Halifax, Asia/Riyadh or America/Anchorage']],
  ['BST', ['Bangladesh', 'Europe/London or Asia/Dhaka']],
  ['CST', ['Chicago', 'America/Chicago, Asia/Shanghai or America/Havana']],
  ['ECT', ['Paris', 'America/Guayaquil or Europe/Paris']],
  ['EST', ['UTC-5 without daylight saving time', 'America/New_York or America/Panama']],
  ['IST', ['India', 'Asia/Kolkata, Europe/Dublin or Asia/Jerusalem']],
  ['MST', ['UTC-7 without daylight saving time', 'America/Denver or America/Phoenix']],
  ['NST', ['New Zealand', 'America/St_Johns or Pacific/Auckland']],
  ['PST', ['Los Angeles', 'America/Los_Angeles or Asia/Manila']],
  ['SST', ['the Solomon Islands', 'Asia/Singapore, Pacific/Pago_Pago or Pacific/Guadalcanal']],
]);

/** For each whole hour from UTC-11 to UTC+11, a zone that keeps it all year. */
const FIXED_ZONES =
  `Pacific/Pago_Pago Pacific/Honolulu Pacific/Gambier Pacific/Pitcairn America/Phoenix America/Regina
  America/Panama America/Puerto_Rico America/Cayenne America/Noronha Atlantic/Cape_Verde UTC Africa/Lagos
  Africa/Johannesburg Africa/Nairobi Asia/Dubai Indian/Maldives Asia/Dhaka Asia/Bangkok Asia/Singapore Asia/Tokyo
  Australia/Brisbane Pacific/Noumea`.split(/\s+/);

/** Returns what is probably wrong with a timing, and what to write instead. Undefined if nothing is. */
export function scheduleTimingWarning({
  everyMs,
  cron = '',
  timeZone = '',
}: ScheduleTiming): string | undefined {
  // Half hours, hours and days in seconds are multiples of 1,800. Meant as ms, they are odd intervals such as 86.4 s.
  if (everyMs !== undefined && everyMs % 1800 === 0 && everyMs % 1000 !== 0)
    return `everyMs ${everyMs} looks like seconds, but ticks every ${everyMs / 1000} s: for ${everyMs / 3600} h, write ${everyMs * 1000}; for ${everyMs / 1000} s, write ${everyMs + 1}`;
  return [cronDialectWarning(cron), zoneWarning(timeZone)].filter(Boolean).join('; ') || undefined;
}

/** Adds the `warning` to a listed schedule, if it needs one. */
export function withScheduleTimingWarning(schedule: Schedule): Schedule {
  const warning = scheduleTimingWarning(schedule);
  return warning === undefined ? schedule : { ...schedule, warning };
}

/** Recognizes the dialects of Amazon EventBridge and Quartz by their `?`, which stands for either the day or the weekday. */
export function cronDialectWarning(cron: string): string | undefined {
  const fields = cron.trim().split(/\s+/);
  const endsWithYear = fields.length === 6 && (fields[2] === '?' || fields[4] === '?');
  const own = endsWithYear ? fields.slice(0, 5) : fields;
  const weekdays = own.at(-1) ?? '';
  const named = weekdays.replaceAll(WEEKDAY_NUMBER, (day) => WEEKDAYS[Number(day) - 1] ?? day);
  const meant = [...own.slice(0, -1), named].join(' ').replaceAll('?', '*');
  if (endsWithYear)
    return `the cron expression looks like EventBridge's, which ends with the year, but here six fields begin with the second: write "${meant}"; if you mean seconds, write * for ?`;
  if (own.at(-3) === '?' && named !== weekdays)
    return `the cron expression may be from Quartz or EventBridge, where weekday 1 is Sunday, but here it is Monday: if so, write "${meant}"; if not, write * for ?`;
  return undefined;
}

function zoneWarning(timeZone: string): string | undefined {
  const [meaning, names] = ZONES.get(timeZone.toUpperCase()) ?? [];
  if (meaning !== undefined)
    return `the time zone ${timeZone} is ambiguous, and here means ${meaning}: write ${names}`;
  const hours = Number(/^Etc\/GMT([+-]\d+)$/i.exec(timeZone)?.[1]);
  const [meant, literal] = [hours, -hours].map((offset) => FIXED_ZONES[offset + 11]);
  // At 12 hours both readings show the same time of day, and beyond that only one of them exists.
  if (meant === literal) return undefined;
  const utc = (offset: number): string => `UTC${offset > 0 ? '+' : ''}${offset}`;
  return `the time zone ${timeZone} is ${Math.abs(hours)} h ${hours > 0 ? 'behind' : 'ahead of'} UTC: name your city, or write ${meant} for ${utc(hours)}, or ${literal} for ${utc(-hours)}`;
}
