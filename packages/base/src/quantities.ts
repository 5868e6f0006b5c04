/**
 * Numbers, durations and sizes as people write them, in options and in settings.
 *
 *     number     60000   60_000   604,800,000   8.64e+07
 *     duration   500ms   90s   1h30m   1.5h   7 days   1w   PT2H
 *     size       512B   64kB   1.5GB (powers of 1000)   64KiB   1Gi (powers of 1024)
 *
 * A parser returns undefined for text of another kind, and throws for text with two meanings.
 */

/** Thrown for input with two readings, such as `1.500`. The message says how to write each unambiguously. */
export class AmbiguousQuantityError extends Error {
  override readonly name = 'AmbiguityError';
}

/** The unit that is assumed for a plain number, such as `500`. */
export type DurationOrSizeUnit = 'ms' | 's' | 'min' | 'bytes';

const MS = { ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 } as const;
const TIME_UNITS: readonly (readonly [RegExp, number])[] = [
  [/^(?:ms|msecs?|millis|milliseconds?)$/i, MS.ms],
  [/^(?:s|secs?|seconds?)$/i, MS.s],
  [/^(?:m|mins?|minutes?)$/i, MS.min],
  [/^(?:h|hrs?|hours?)$/i, MS.h],
  [/^(?:d|days?)$/i, MS.d],
  [/^(?:w|weeks?)$/i, MS.w],
];
const ISO_DURATION = /^P(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?$/i;
const ISO_UNITS_MS = [MS.w, MS.d, MS.h, MS.min, MS.s];

/** Matches a decimal number. Exponents are allowed, because Helm templates write 86400000 as 8.64e+07. */
const DECIMAL = /^[+-]?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i;
const GROUPED = /^[+-]?[1-9]\d{0,2}([,._'’\s])\d{3}(?:\1\d{3})*$/;
/** Matches ambiguous numbers such as 1.500: the separator is a decimal point in some countries, but not in others. */
const THOUSANDS_OR_FRACTION = /^([+-]?[1-9]\d{0,2})[.,](\d{3})$/;

/** Parses a number as people write it. `unit` is the text after it, and is used only in the error message. */
export function parseNumber(given: string, unit = ''): number | undefined {
  const text = given.trim();
  const [, whole, rest] = THOUSANDS_OR_FRACTION.exec(text) ?? [];
  if (whole !== undefined) {
    // Before exactly three digits, a dot could be a thousands separator. So the error suggests
    // writing the fraction with fewer or more digits: 1.5 for 1.500, or 1.2340 for 1.234.
    const fraction = rest?.endsWith('0') ? Number(`${whole}.${rest}`) : `${whole}.${rest}0`;
    throw new AmbiguousQuantityError(
      `${text}${unit} is ambiguous: write ${whole}${rest}${unit} or ${fraction}${unit}`,
    );
  }
  if (GROUPED.test(text)) return Number(text.replaceAll(/[^\d-]/g, ''));
  return DECIMAL.test(text) ? Number(text) : undefined;
}

/** Parses a duration such as `1h30m` into ms. Every number needs a unit. */
export function parseDuration(given: string): number | undefined {
  const text = given.trim();
  const iso = /\d/.test(text) ? ISO_DURATION.exec(text) : null;
  if (iso !== null) {
    return counted(ISO_UNITS_MS.reduce((sum, ms, at) => sum + Number(iso[at + 1] ?? 0) * ms, 0));
  }
  if (!/^(?:\d[\d.,_]*\s*[a-z]+\s*)+$/i.test(text)) return undefined;
  let sum = 0;
  for (const [, amount = '', unit = ''] of text.matchAll(/([\d.,_]+)\s*([a-z]+)/gi)) {
    if (unit === 'M' && !/[DH]/.test(text)) {
      throw new AmbiguousQuantityError(
        `${amount}M is ambiguous: write ${amount}m for minutes, or days for months`,
      );
    }
    const [, ms = NaN] = TIME_UNITS.find(([name]) => name.test(unit)) ?? [];
    sum += (parseNumber(amount, unit) ?? NaN) * ms;
  }
  return counted(sum);
}

/** Parses a size such as `64KiB` into bytes. The number needs a unit. */
function parseSize(given: string): number | undefined {
  const [, amount, prefix = '', binary = '', bytes] =
    /^(\d[\d.,_]*)\s*(?:([kmgtp])(i)?)?(b|bytes?)?$/i.exec(given.trim()) ?? [];
  if (amount === undefined || (prefix === '' && bytes === undefined)) return undefined;
  if (binary === '' && bytes === undefined) {
    const start = `${amount}${prefix.toUpperCase()}`;
    throw new AmbiguousQuantityError(
      `${amount}${prefix} is ambiguous: write ${start}B for powers of 1000, or ${start}iB for powers of 1024`,
    );
  }
  const power = prefix === '' ? 0 : 'kmgtp'.indexOf(prefix.toLowerCase()) + 1;
  const unit = `${prefix}${binary}${bytes ?? ''}`;
  return counted((parseNumber(amount, unit) ?? NaN) * (binary === '' ? 1000 : 1024) ** power);
}

/** Rounds to an integer. Gives undefined for an amount such as 0.3, because 0 often switches a setting off. */
function counted(amount: number): number | undefined {
  const whole = Math.round(amount);
  return Number.isSafeInteger(whole) && (whole > 0 || amount === 0) ? whole : undefined;
}

/** Parses a number, duration or size into `unit`. With the unit `ms`, both `2000` and `2s` give 2000. */
export function parseQuantity(text: string, unit: DurationOrSizeUnit): number | undefined {
  const number = parseNumber(text);
  if (number !== undefined) return number;
  if (unit === 'bytes') return parseSize(text);
  const ms = parseDuration(text);
  return ms === undefined ? undefined : ms / MS[unit];
}

/** Returns examples of valid input, for the error message about a value that cannot be parsed. */
export const exampleQuantitiesOf = (unit: DurationOrSizeUnit): string =>
  unit === 'bytes'
    ? 'a size such as 64kB, 1GB or 1GiB'
    : 'a duration such as 90s, 1h30m, 7d or PT2H';

/** Derives a setting's unit from its name, as in `retention.ms`. Undefined if it is not a duration or size. */
export function unitOfSetting(name: string): DurationOrSizeUnit | undefined {
  if (name.endsWith('.ms')) return 'ms';
  if (name.endsWith('.minutes')) return 'min';
  return /\.bytes\b|\.buffer\.size$|\.throttled\.rate$/.test(name) ? 'bytes' : undefined;
}

/**
 * Converts a setting's value to Kafka's format: `1h` to 3600000, or `by_duration:1h` to
 * `by_duration:PT3600S`. Undefined if the value begins like a duration or size, but is none.
 */
export function parseSettingValue(name: string, value: string): string | undefined {
  const [, age = ''] = /^by_duration:(\d.*)/.exec(value) ?? [];
  const ageMs = parseDuration(age);
  if (ageMs !== undefined) return `by_duration:PT${ageMs / 1000}S`;
  const unit = unitOfSetting(name);
  // Plain integers are passed on as text, because Kafka's 64-bit values may not fit a double.
  if (unit === undefined || /^\s*[+-]?\d+\s*$/.test(value)) return value;
  const number = parseQuantity(value, unit);
  if (number !== undefined) return String(number);
  return /^\d/.test(value) ? undefined : value;
}

/** 1234 → "1.2 s"; 93_600_000 → "1 d 2 h" */
export function durationText(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1000);
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`;
  const hours = Math.floor(minutes / 60);
  return hours < 24
    ? `${hours} h ${minutes % 60} min`
    : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}
