/** The kinds of values of topic and group settings. Values are stored as text. */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { STORED_STRING_BYTES_MAX } from '@relevo/base/limits';

export type SettingKind =
  | {
      readonly type: 'integer';
      readonly min: number;
      readonly max: number;
      /** The effective minimum: smaller values are accepted, but are treated as this minimum. */
      readonly least?: number;
      /** The effective maximum: larger values are accepted, but are treated as this maximum. */
      readonly most?: number;
    }
  | { readonly type: 'fraction'; readonly min: number; readonly max: number }
  | { readonly type: 'oneOf'; readonly values: readonly string[] }
  /**
   * A comma-separated list, which may be empty. If `values` is given, only those items are allowed.
   */
  | { readonly type: 'list'; readonly values?: readonly string[]; readonly isOrdered?: boolean }
  | { readonly type: 'text' };

/** Numbers as Java reads them: +5, 007, 1.0E-4, 0.5d. */
const INTEGER = /^[+-]?0*\d{1,19}$/;
const FRACTION = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?[df]?$/i;
/** The value that means "no limit". Kafka's larger numbers, up to 2^63 - 1, are treated like it. */
const NO_LIMIT = Number.MAX_SAFE_INTEGER;

/**
 * The text to store for a value that a user has given. It may have spaces around it, TRUE instead of true, repeated
 * items, and numbers up to 2^63 - 1, as in Kafka. Throws INVALID_CONFIG.
 */
export function settingTextToStore(name: string, kind: SettingKind, given: string): string {
  const value = given.trim();
  if (utf8Encode(value).length > STORED_STRING_BYTES_MAX) {
    throw invalidSettingValueError(
      name,
      given,
      `a value of up to ${STORED_STRING_BYTES_MAX} bytes`,
    );
  }
  if (kind.type === 'text') return value;
  if (kind.type === 'list') {
    const items = itemsOf(value);
    const list = (kind.values === undefined ? items : [...new Set(items)]).join(',');
    if (parseStoredSetting(kind, list) !== undefined) return list;
    throw invalidSettingValueError(name, given, `${kind.values?.join(' or ')}, or a list of them`);
  }
  if (kind.type === 'oneOf') {
    const meant = kind.values.includes('true') ? value.toLowerCase() : value;
    if (kind.values.includes(meant)) return meant;
    throw invalidSettingValueError(name, given, kind.values.join(' or '));
  }
  const number = numberOf(kind, value) ?? Number.NaN;
  if (number >= kind.min && number <= kind.max) {
    return String(kind.type === 'integer' ? BigInt(value) : number);
  }
  const what = kind.type === 'integer' ? 'a whole number' : 'a number';
  throw invalidSettingValueError(name, given, `${what} from ${kind.min} to ${kind.max}`);
}

/**
 * Parses the stored text of a setting. Returns undefined for a value that this version does not
 * know.
 */
export function parseStoredSetting(
  kind: SettingKind,
  value: string,
): string | number | boolean | undefined {
  if (kind.type === 'text') return value;
  if (kind.type === 'list') {
    const items = itemsOf(value);
    const isKnown = items.every((item) => kind.values?.includes(item) ?? true);
    if (!isKnown) return undefined;
    return (kind.isOrdered === true ? items : items.toSorted()).join(',');
  }
  if (kind.type === 'oneOf') {
    if (!kind.values.includes(value)) return undefined;
    return value === 'true' || value === 'false' ? value === 'true' : value;
  }
  const number = numberOf(kind, value);
  if (number === undefined) return undefined;
  const { least = kind.min, most = kind.max } = kind.type === 'integer' ? kind : {};
  // Clamp the stored value, because the version that accepted it may have allowed a wider range.
  return Math.min(Math.max(number, least), most);
}

export type ReportedSettingDataType = 'boolean' | 'int' | 'long' | 'double' | 'list' | 'text';

export function settingTypeOfKind(kind: SettingKind): ReportedSettingDataType {
  if (kind.type === 'integer') return kind.max >= 2 ** 31 ? 'long' : 'int';
  if (kind.type === 'fraction') return 'double';
  if (kind.type === 'list') return 'list';
  return kind.type === 'oneOf' && isSwitch(kind.values) ? 'boolean' : 'text';
}

const isSwitch = (values: readonly string[]): boolean =>
  values.length === 2 && values.includes('true');

const itemsOf = (list: string): string[] => (list === '' ? [] : list.split(/\s*,\s*/));

function numberOf(kind: SettingKind & { readonly max: number }, value: string): number | undefined {
  if (!(kind.type === 'integer' ? INTEGER : FRACTION).test(value)) return undefined;
  const number = Number.parseFloat(value);
  return kind.max === NO_LIMIT ? Math.max(-NO_LIMIT, Math.min(number, NO_LIMIT)) : number;
}

export function invalidSettingValueError(name: string, value: string, valid: string): ApiError {
  const shown = value.length > 100 ? `${value.slice(0, 100)}…` : value;
  return new ApiError('INVALID_CONFIG', `${name} cannot be "${shown}": set it to ${valid}`);
}
