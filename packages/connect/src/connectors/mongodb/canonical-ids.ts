/**
 * Normalizes `_id` values before they are hashed to choose a partition. MongoDB treats `1`, `1.0`
 * and `{"$numberLong":"1"}` as the same `_id`, and with a collation also "Ann" and "ann". Changes
 * to that document must share a partition to stay in order. So numbers are converted to the first
 * number type seen in the collection, which leaves ids unchanged if they all have the same type.
 */
import { splitNumber } from 'lossless-json';
import type { CollationOptions } from 'mongodb';
import { doubleToJson } from './from-bson.ts';

type NumberType = 'Int' | 'Long' | 'Double' | 'Decimal';
/**
 * The BSON types to which the numbers in an `_id` are normalized for partitioning. For example, `{
 * "1 small": "Long" }` means that an id's first number becomes a Long if it is a 32-bit integer.
 */
export type BsonIdNumberTypes = Readonly<Record<string, NumberType>>;

/** A compound `_id` can hold many numbers. A BSON type is remembered separately for only this many of them. */
const PLACES_MAX = 16;
const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`;
/** Finds the numbers and strings in an `_id`'s JSON, skipping field names, ObjectIds, binary data and dates. */
const TOKEN = new RegExp(
  [
    String.raw`\{"\$(?:oid|binary|date|timestamp)":[^}]*\}`,
    `${STRING}:`,
    String.raw`\{"\$number(Long|Double|Decimal)":"([^"]*)"\}`,
    String.raw`(-?\d[\d.e+-]*)`,
    String.raw`\{"\$symbol":(${STRING})\}`,
    `(${STRING})`,
  ].join('|'),
  'g',
);

export class CanonicalMongoIds {
  /** The BSON number types seen in ids so far. It is copied on change, so callers can tell when to commit it. */
  numberTypes: BsonIdNumberTypes;
  readonly #collation: CollationOptions | undefined;

  constructor(numberTypes: BsonIdNumberTypes = {}, collation?: CollationOptions) {
    this.numberTypes = numberTypes;
    this.#collation = collation;
  }

  /** Returns the canonical text of an `_id`, given as the Extended JSON that BsonReader produces. */
  of(id: string): string {
    if (id.startsWith('{"$oid"')) return id;
    let place = 0;
    return id.replace(TOKEN, (token, type?: NumberType, ...groups: (string | undefined)[]) => {
      const [wrapped, plain, symbol, string = symbol] = groups;
      if (string !== undefined) return this.#collation ? folded(string, this.#collation) : string;
      const digits = wrapped ?? plain;
      if (digits === undefined) return token;
      place = Math.min(place + 1, PLACES_MAX);
      return this.#number(digits, type ?? (/[.e]/.test(digits) ? 'Double' : 'Int'), place);
    });
  }

  #number(digits: string, type: NumberType, place: number): string {
    // The addition turns -0 into 0.
    const value = Number(digits) + 0;
    const range = (value | 0) === value ? 'small' : Number.isInteger(value) ? 'large' : 'fraction';
    const slot = `${place} ${range}`;
    if (!(slot in this.numberTypes)) this.numberTypes = { ...this.numberTypes, [slot]: type };
    const canonical = this.numberTypes[slot];
    if (canonical === 'Int') return String(value);
    if (canonical === 'Double') return doubleToJson(value);
    if (range !== 'large') return `{"$number${canonical}":"${value}"}`;
    return `{"$number${canonical}":"${type === 'Double' ? BigInt(value) : wholePart(digits)}"}`;
  }
}

/** Removes from a JSON string what the collation ignores. */
function folded(
  json: string,
  { strength = 3, alternate, numericOrdering }: CollationOptions,
): string {
  // These collations have language rules that we cannot reproduce, such as "ae" = "ä". So map every
  // string to the same text, which sends them all to one partition.
  if (strength === 1 || alternate === 'shifted') return '""';
  let text = (JSON.parse(json) as string).normalize('NFKC').replace(/[\p{Cc}\p{DI}\u0640]/gu, '');
  if (numericOrdering) text = text.replace(/(?<!\d)0+(?=\d)/g, '');
  // Strength 2 ignores case, and also some non-ASCII differences, such as hiragana versus katakana.
  // To be safe, drop all non-ASCII characters.
  if (strength === 2)
    text = text
      .toLowerCase()
      .toUpperCase()
      .toLowerCase()
      .normalize('NFD')
      .replace(/[^ -~]/g, '');
  return JSON.stringify(text.normalize());
}

function wholePart(number: string): string {
  const { sign, digits, exponent } = splitNumber(number);
  return sign + digits.padEnd(exponent + 1, '0').slice(0, exponent + 1);
}
