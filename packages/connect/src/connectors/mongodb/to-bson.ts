/** Converts parsed JSON to BSON. Objects become Maps, so that the driver gives no field name a special meaning. */
import { LosslessNumber, compareNumber } from 'lossless-json';
import { RefusedError } from '../../errors.ts';
import { isObject, stringifyJsonLosslessly, parseJson } from '../../values.ts';
import type { MongoDriver } from './connection.ts';

const DEPTH_MAX = 100;
/** Matches the comma-joined keys of an Extended JSON value, such as `$oid` in `{"$oid":"…"}`. */
const WRAPPER =
  /^\$(oid|date|number(Int|Long|Double|Decimal)|binary|uuid|timestamp|regularExpression|symbol|(min|max)Key|undefined|code(,\$scope)?)$/;

const NUMERIC_NAME = /([{,]\s*")(?=\d+"\s*:)/g;
const MARKED_NAME = /"\\u0000#(?=\d+":)/g;
/** The prefix that `parseJsonKeepingOrder` gives numeric field names. No BSON name has a zero byte, so it cannot clash. */
const MARK = '\0#';

/**
 * Parses JSON and keeps the order of its fields. JavaScript would move a name such as "7" to the
 * front, so such names get a temporary prefix, which `toBson` removes.
 */
export const parseJsonKeepingOrder = (text: string): unknown =>
  parseJson(text.replace(NUMERIC_NAME, '$1\\u0000#'));

const unmarked = (name: string): string => (name.startsWith(MARK) ? name.slice(MARK.length) : name);

/** Throws if BSON cannot hold the value. */
export function toBson(mongodb: MongoDriver, json: unknown, isExtended: boolean): unknown {
  const convert = (value: unknown, depth: number): unknown => {
    if (depth > DEPTH_MAX) throw new RefusedError(`it has more than ${DEPTH_MAX} levels`);
    if (typeof value === 'number')
      return Number.isSafeInteger(value) && (value | 0) !== value ? BigInt(value) : value;
    if (typeof value === 'bigint')
      return fits(value, 64) ? value : new mongodb.Decimal128(String(value));
    if (value instanceof LosslessNumber) {
      const double = Number(value.value);
      const isExact =
        Number.isFinite(double) && compareNumber(double.toExponential(), value.value) === 0;
      return isExact ? new mongodb.Double(double) : new mongodb.Decimal128(value.value);
    }
    if (Array.isArray(value)) return value.map((each) => convert(each, depth + 1));
    if (!isObject(value)) return value;
    const names = Object.keys(value);
    if (names.some((name) => unmarked(name).includes('\0')))
      throw new RefusedError('the name of a field has a zero byte');
    if (isExtended && names.join() === '$binary,$type')
      return unwrap(mongodb, { $binary: { base64: value['$binary'], subType: value['$type'] } });
    if (isExtended && WRAPPER.test(names.join())) return unwrap(mongodb, value);
    return new Map(names.map((name) => [unmarked(name), convert(value[name], depth + 1)]));
  };
  return convert(json, 0);
}

/** Converts an Extended JSON wrapper. Refuses a value out of range, which the driver would silently change. */
function unwrap({ BSON }: MongoDriver, wrapper: Record<string, unknown>): unknown {
  const { $date, $numberInt, $numberLong } = wrapper;
  const value: unknown =
    typeof $date === 'number'
      ? new Date($date)
      : BSON.EJSON.parse(stringifyJsonLosslessly(wrapper).replace(MARKED_NAME, '"'), {
          relaxed: false,
        });
  const digits = $numberInt ?? $numberLong;
  const isValid =
    typeof digits === 'string'
      ? fits(BigInt(digits), $numberInt === undefined ? 64 : 32)
      : !(value instanceof Date && Number.isNaN(value.getTime()));
  if (isValid) return value;
  throw new RefusedError(`a value of ${Object.keys(wrapper).join()} is not valid, or out of range`);
}

const fits = (value: bigint, bits: number): boolean => BigInt.asIntN(bits, value) === value;
