/** Formats numbers, sizes and times for display. Times are in the local time zone, and name it. */
export const UNKNOWN_VALUE_TEXT = '–';

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
const TIME_UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const;

export const formatCount = (value: number | undefined): string =>
  value === undefined ? UNKNOWN_VALUE_TEXT : WHOLE.format(value);

export const formatCompact = (value: number): string => SHORT.format(value);

export const plural = (value: number, noun: string): string =>
  `${formatCount(value)} ${noun}${value === 1 ? '' : 's'}`;

export function formatBytes(value: number | undefined): string {
  if (value === undefined) return UNKNOWN_VALUE_TEXT;
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), BYTE_UNITS.length - 1);
  return `${rounded(value / 1024 ** power)} ${BYTE_UNITS[power]}`;
}

export function formatDuration(ms: number | undefined): string {
  if (ms === undefined || ms < 0) return UNKNOWN_VALUE_TEXT;
  const [unit, unitMs] = TIME_UNITS.find(([, size]) => ms >= size) ?? ['ms', 1];
  return `${rounded(ms / unitMs)} ${unit}`;
}

export function formatTrend(perSecond: number | undefined): string {
  if (perSecond === undefined) return UNKNOWN_VALUE_TEXT;
  return Math.abs(perSecond) < 0.05
    ? 'steady'
    : `${perSecond > 0 ? '↑' : '↓'} ${formatCompact(rounded(Math.abs(perSecond)))}/s`;
}

/** The browser's time zone, such as `Europe/Berlin`. */
export const LOCAL_TIME_ZONE_NAME = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Formats the local zone's offset at a time, as `UTC`, `UTC-8` or `UTC+5:30`. */
export function formatZoneOffset(ms: number): string {
  const ahead = -Math.round(new Date(ms).getTimezoneOffset());
  if (!ahead) return 'UTC';
  const [hours, minutes] = [Math.floor(Math.abs(ahead) / 60), Math.abs(ahead) % 60];
  const rest = minutes === 0 ? '' : `:${String(minutes).padStart(2, '0')}`;
  return `UTC${ahead > 0 ? '+' : '-'}${hours}${rest}`;
}

function localTime(ms: number): string {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime())
    ? String(ms)
    : local.toISOString().replace('T', ' ').slice(0, -1);
}

/** Formats a local time as `2030-01-31 23:59:59.999 UTC+1`. */
export const formatExactTime = (ms: number): string => `${localTime(ms)} ${formatZoneOffset(ms)}`;

export const formatRecordTime = (ms: number): string =>
  ms === -1 ? 'no timestamp' : formatExactTime(ms);

/** Formats the local time of day without its zone, for the axis of a chart that names the zone once. */
export const formatTimeOfDay = (ms: number): string => localTime(ms).slice(11, 19);

/** Formats a local time, and leaves out the date if it is today. */
export function formatTime(ms: number | undefined): string {
  if (ms === undefined || ms <= 0) return UNKNOWN_VALUE_TEXT;
  const isToday = new Date(ms).toDateString() === new Date().toDateString();
  return `${isToday ? formatTimeOfDay(ms) : localTime(ms).slice(0, 19)} ${formatZoneOffset(ms)}`;
}

export const sum = <Item>(
  items: readonly Item[],
  valueOf: (item: Item) => number | undefined,
): number => items.reduce((total, item) => total + (valueOf(item) ?? 0), 0);

const rounded = (value: number): number => Number(value.toFixed(value < 10 ? 1 : 0));
