/** The kinds of values of topic and group settings. Values are stored as text. */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { TEXT_BYTES_MAX } from '@relevo/base/limits';

export type SettingKind =
  | {
      readonly type: 'integer';
      readonly min: number;
      readonly max: number;
      /** Smaller values are allowed, and mean this one. */
      readonly least?: number;
    }
  | { readonly type: 'fraction'; readonly min: number; readonly max: number }
  | { readonly type: 'oneOf'; readonly values: readonly string[] }
  | { readonly type: 'text' };

/** Java writes small numbers with an exponent: 1.0E-4. */
const FRACTION = /^(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
/** Older nodes read no more decimals than these, and no exponent. */
const STORED_DECIMALS = 6;
const INTEGER = /^-?\d{1,19}$/;
/** Kafka's largest numbers, 2^63 - 1, mean "no limit", as this one does here. */
const NO_LIMIT = Number.MAX_SAFE_INTEGER;

/**
 * The text to store for a value that a user has given. It may have spaces around it, TRUE instead of true, policies in
 * another order, and numbers up to 2^63 - 1, as in Kafka. Throws INVALID_CONFIG.
 */
export function storedValue(name: string, kind: SettingKind, given: string): string {
  const value = given.trim();
  if (utf8Encode(value).length > TEXT_BYTES_MAX) {
    throw invalidValue(name, given, `a value of up to ${TEXT_BYTES_MAX} bytes`);
  }
  if (kind.type === 'text') return value;
  if (kind.type === 'oneOf') {
    const meant = normalized(value, kind.values);
    const found = kind.values.find((one) => normalized(one, kind.values) === meant);
    if (found !== undefined) return found;
    throw invalidValue(name, given, kind.values.join(' or '));
  }
  const number = numberOf(kind, value) ?? Number.NaN;
  if (number >= kind.min && number <= kind.max) {
    return String(Number(number.toFixed(STORED_DECIMALS)));
  }
  const what = kind.type === 'integer' ? 'a whole number' : 'a number';
  throw invalidValue(name, given, `${what} from ${kind.min} to ${kind.max}`);
}

/** What a stored value means; undefined: this version does not know it. */
export function meaningOf(kind: SettingKind, value: string): string | number | boolean | undefined {
  if (kind.type === 'text') return value;
  if (kind.type === 'oneOf') {
    if (!kind.values.includes(value)) return undefined;
    return isSwitch(kind.values) ? value === 'true' : value;
  }
  const number = numberOf(kind, value);
  if (number === undefined) return undefined;
  const least = kind.type === 'integer' ? (kind.least ?? kind.min) : kind.min;
  // The allowed range may be smaller now than when the value was set.
  return Math.min(Math.max(number, least), kind.max);
}

export function typeOfKind(kind: SettingKind): 'boolean' | 'int' | 'long' | 'double' | 'text' {
  if (kind.type === 'integer') return kind.max >= 2 ** 31 ? 'long' : 'int';
  if (kind.type === 'fraction') return 'double';
  return kind.type === 'oneOf' && isSwitch(kind.values) ? 'boolean' : 'text';
}

const isSwitch = (values: readonly string[]): boolean => values.includes('true');

const normalized = (value: string, values: readonly string[]): string =>
  isSwitch(values)
    ? value.toLowerCase()
    : value
        .split(',')
        .map((part) => part.trim())
        .toSorted()
        .join(',');

function numberOf(kind: SettingKind & { readonly max: number }, value: string): number | undefined {
  const isNumber = value !== '' && (kind.type === 'integer' ? INTEGER : FRACTION).test(value);
  if (!isNumber) return undefined;
  return kind.max === NO_LIMIT ? Math.min(Number(value), NO_LIMIT) : Number(value);
}

export function invalidValue(name: string, value: string, valid: string): ApiError {
  const shown = value.length > 100 ? `${value.slice(0, 100)}…` : value;
  return new ApiError('INVALID_CONFIG', `${name} cannot be "${shown}": set it to ${valid}`);
}
