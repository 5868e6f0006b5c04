/** Parses Avro's logical types, such as decimals and timestamps, and converts their values to and from text. */
import { Buffer } from 'node:buffer';
import { ExactNumber, decimalDigitsAndExponentOf } from '../exact-json.ts';
import type { JsonObject } from '../exact-json.ts';

/** Decimals are limited, because converting between digits and bytes takes more than linear time. */
const DECIMAL_DIGITS_MAX = 1000;
export const AVRO_DECIMAL_BYTES_MAX = 512;

export type AvroLogicalType =
  | AvroDecimalType
  | AvroTemporalType
  | { readonly family: 'uuid'; readonly name: 'uuid' };

export interface AvroDecimalType {
  readonly family: 'decimal';
  readonly name: string;
  readonly precision: number;
  readonly scale: number;
}

export interface AvroTemporalType {
  readonly family: 'date' | 'time' | 'timestamp' | 'local-timestamp';
  readonly name: string;
  readonly unitNs: bigint;
  /** The number of digits after the seconds. */
  readonly digits: number;
}

const SECOND_NS = 1_000_000_000n;
const DAY_NS = 86_400n * SECOND_NS;

const TEMPORALS = new Map<unknown, AvroTemporalType>([
  ['date', { family: 'date', name: 'date', unitNs: DAY_NS, digits: 0 }],
]);
for (const family of ['time', 'timestamp', 'local-timestamp'] as const) {
  for (const [unit, digits] of Object.entries({ millis: 3, micros: 6, nanos: 9 })) {
    const name = `${family}-${unit}`;
    const unitNs = 10n ** BigInt(9 - digits);
    if (name !== 'time-nanos') TEMPORALS.set(name, { family, name, unitNs, digits });
  }
}

/** Parses a logical type. An unknown or invalid one gives undefined, as the specification says to ignore it. */
export function avroLogicalTypeOf(kind: string, json: JsonObject): AvroLogicalType | undefined {
  const { logicalType: name, precision, scale = 0, size } = json;
  if (name === 'uuid') return kind === 'fixed' && size === 16 ? { family: name, name } : undefined;
  if (name !== 'decimal') {
    const base = name === 'date' || name === 'time-millis' ? 'int' : 'long';
    return kind === base ? TEMPORALS.get(name) : undefined;
  }
  if (
    (kind !== 'bytes' && kind !== 'fixed') ||
    !isNonNegativeInt32(precision) ||
    !isNonNegativeInt32(scale)
  )
    return undefined;
  if (kind === 'fixed' && precision > decimalDigitsInBytes(Number(size))) return undefined;
  const digits = Math.min(precision, DECIMAL_DIGITS_MAX);
  if (digits === 0 || scale > digits) return undefined;
  return { family: name, name: `decimal(${precision}, ${scale})`, precision: digits, scale };
}

export const isNonNegativeInt32 = (value: unknown): value is number =>
  typeof value === 'number' && value >= 0 && (value | 0) === value;

export const isAvroTemporalType = (type: AvroLogicalType | undefined): type is AvroTemporalType =>
  type !== undefined && 'unitNs' in type;

/** How many decimal digits a signed integer of this many bytes holds. The result is not rounded. */
export const decimalDigitsInBytes = (bytes: number): number => (8 * bytes - 1) * Math.log10(2);

export const floorDivide = (a: bigint, b: bigint): bigint => a / b - (a % b < 0n ? 1n : 0n);

export function decimalText(unscaled: bigint, scale: number): string {
  if (scale === 0) return String(unscaled);
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, '0');
  return `${unscaled < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** The number times 10^scale, if that is an integer of at most `precision` digits. */
export function toUnscaledDecimal(
  value: unknown,
  precision: number,
  scale: number,
): bigint | undefined {
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return undefined;
  const numeric = typeof value === 'number' || typeof value === 'bigint';
  const text = value instanceof ExactNumber ? value.text : numeric ? String(value) : value;
  if (typeof text !== 'string' || !/^-?\d{1,2000}(\.\d{1,2000})?(e[+-]?\d{1,9})?$/i.test(text))
    return undefined;
  const { sign, digits, exponent } = decimalDigitsAndExponentOf(new ExactNumber(text));
  if (sign === 0) return 0n;
  const zeros = exponent + scale;
  if (zeros < 0 || digits.length + zeros > precision) return undefined;
  return BigInt(sign) * BigInt(digits + '0'.repeat(zeros));
}

/** Encodes an integer in big-endian two's complement. Without `size`, the result is as short as possible. */
export function encodeTwosComplement(value: bigint, size?: number): Uint8Array {
  size ??= ((value < 0n ? ~value : value).toString(2).length >> 3) + 1;
  return Buffer.from(
    BigInt.asUintN(size * 8, value)
      .toString(16)
      .padStart(size * 2, '0'),
    'hex',
  );
}

/** Formats a date or time as ISO 8601. If it is out of range, returns the raw number `count` as a string. */
export function formatAvroTemporalAsIso(
  count: bigint,
  { family, unitNs, digits }: AvroTemporalType,
): string {
  const ns = count * unitNs;
  const seconds = floorDivide(ns, SECOND_NS);
  const date = new Date(Number(seconds) * 1000);
  if (Number.isNaN(date.getTime()) || (family === 'time' && (ns < 0n || ns >= DAY_NS)))
    return String(count);
  const iso = date.toISOString();
  if (family === 'date') return iso.slice(0, -14);
  const fraction = String(ns - seconds * SECOND_NS).padStart(9, '0');
  const zone = family === 'timestamp' ? 'Z' : '';
  return iso.slice(family === 'time' ? -13 : 0, -4) + fraction.slice(0, digits) + zone;
}

const ISO_8601 =
  /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)[T ](\d\d:\d\d)(?:(:\d\d)(?:\.(\d{1,9}))?)?(Z|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?)?$/i;

/** Parses an ISO 8601 date or time into Avro's integer. Only a `timestamp` has a UTC offset, and it must have one. */
export function parseIsoToAvroTemporal(text: string, type: AvroTemporalType): bigint | undefined {
  if (/^-?\d{1,19}$/.test(text))
    return formatAvroTemporalAsIso(BigInt(text), type) === text ? BigInt(text) : undefined;
  const { family, unitNs } = type;
  const full =
    family === 'date' ? `${text}T00:00` : family === 'time' ? `1970-01-01T${text}` : text;
  const [, day, time, seconds = ':00', fraction = '', zone, sign, hours = 0, minutes = 0] =
    ISO_8601.exec(full) ?? [];
  if (day === undefined || (zone !== undefined) !== (family === 'timestamp')) return undefined;
  const date = new Date(`${day}T${time}${seconds}Z`);
  // Reject impossible dates such as 30 February, which `Date` silently rolls over into March.
  if (date.getUTCDate() !== Number(day.slice(-2))) return undefined;
  const offset = (sign === '-' ? -60 : 60) * (Number(hours) * 60 + Number(minutes));
  const ns = BigInt(date.getTime() / 1000 - offset) * SECOND_NS + BigInt(fraction.padEnd(9, '0'));
  return ns % unitNs === 0n ? ns / unitNs : undefined;
}
