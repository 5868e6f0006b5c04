/**
 * MongoDB takes `1`, `1.0` and `{"$numberLong":"1"}` for the same `_id`, and with a collation also "Ann" and "ann". Their
 * records have different keys, but must share a partition to keep their order. So the partition follows a canonical text.
 * Numbers get the type that the collection had first, so ids of a single type stay where their keys belong.
 * Different ids may get the same text: they then only share a partition.
 */
import { splitNumber } from 'lossless-json';
import type { CollationOptions } from 'mongodb';
import { doubleOf } from './from-bson.ts';

type NumberType = 'Int' | 'Long' | 'Double' | 'Decimal';
/** The BSON type to which each number in an `_id` is normalized, by its place in the id and its magnitude. */
export type NumberTypes = Readonly<Record<string, NumberType>>;

/** How many numbers in one `_id` get their own canonical type. Further numbers share the last one. */
const PLACES_MAX = 16;
const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`;
/** Tokenizes an id. ObjectIds, binary data, dates and field names match no group, and so stay unchanged. */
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

export class CanonicalIds {
  /** The BSON number types seen in ids so far. It is copied on change, so callers can tell when to commit it. */
  numberTypes: NumberTypes;
  readonly #collation: CollationOptions | undefined;

  constructor(numberTypes: NumberTypes = {}, collation?: CollationOptions) {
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
    if (canonical === 'Double') return doubleOf(value);
    if (range !== 'large') return `{"$number${canonical}":"${value}"}`;
    return `{"$number${canonical}":"${type === 'Double' ? BigInt(value) : wholePart(digits)}"}`;
  }
}

/** Removes from a JSON string what the collation ignores. */
function folded(
  json: string,
  { strength = 3, alternate, numericOrdering }: CollationOptions,
): string {
  // Such collations equate letters by language ("ae" and "ä"), so all strings share a partition.
  if (strength === 1 || alternate === 'shifted') return '""';
  let text = (JSON.parse(json) as string).normalize('NFKC').replace(/[\p{Cc}\p{DI}\u0640]/gu, '');
  if (numericOrdering) text = text.replace(/(?<!\d)0+(?=\d)/g, '');
  // Strength 2 ignores more than case outside ASCII (the kinds of kana), so keep only ASCII.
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
