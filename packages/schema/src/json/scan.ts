/**
 * The broker's fast path for JSON Schema validation. It scans a payload's bytes, mostly without
 * building JavaScript values. It can only confirm that a payload is valid. If it cannot, the caller
 * parses the payload and runs the full validator, which also produces the error message.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import type { Json } from '../exact-json.ts';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from './budget.ts';
import { ANY_JSON_SCHEMA, JSON_TYPE_BITS } from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { JSON_DOCUMENT_VALUES_MAX } from './payload.ts';
import { validateAgainstSchemaNode } from './validate.ts';

const STEPS_MAX = 500_000;
/** The most required properties that the fast path handles, because it tracks them as the bits of one integer. */
const REQUIRED_MAX = 30;
/** A number with up to this many digits can be parsed with plain arithmetic, without losing precision. */
const DIGITS_MAX = 15;
const [QUOTE, COMMA, MINUS, DOT, ZERO, COLON] = [0x22, 0x2c, 0x2d, 0x2e, 0x30, 0x3a];
const [OPEN_ARRAY, BACKSLASH, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [
  0x5b, 0x5c, 0x5d, 0x7b, 0x7d,
];
const WORDS = [true, false, null].map((value) => ({ value, bytes: Buffer.from(String(value)) }));

interface Property {
  /** The property's name as JSON in UTF-8, including its quotes. */
  readonly bytes: Uint8Array;
  readonly node: JsonSchemaNode;
  readonly requiredBit: number;
  /** The property that followed this one in the previous payload. Guessing the same order saves a map lookup. */
  next: Property | undefined;
}

interface Properties extends Pick<Property, 'next'> {
  readonly byName: ReadonlyMap<string, Property>;
}

const tables = new WeakMap<JsonSchemaNode, Properties>();

export function passesFastJsonSchemaScan(root: JsonSchemaNode, bytes: Uint8Array): boolean {
  if (bytes.length > JSON_DOCUMENT_VALUES_MAX || !isUtf8(bytes)) return false;
  try {
    return new Scanner(bytes).document(root);
  } catch (error) {
    if (error instanceof SchemaWorkBudgetError || error instanceof SyntaxError) return false;
    throw error;
  }
}

class Scanner {
  readonly #bytes: Buffer;
  readonly #budget = new SchemaWorkBudget(STEPS_MAX);
  #at = 0;

  constructor({ buffer, byteOffset, length }: Uint8Array) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
  }

  document(root: JsonSchemaNode): boolean {
    return this.#value(root, 0) && this.#peek() === undefined;
  }

  #value(node: JsonSchemaNode, depth: number): boolean {
    const first = this.#peek();
    const start = this.#at;
    const isPlain = node.values === undefined && node.bounds.length + node.inPlace.length === 0;
    if (first === QUOTE) {
      const isBuilt = !isPlain || node.pattern !== undefined;
      const text = this.#string(isBuilt);
      return isBuilt
        ? this.#fits(node, text)
        : text !== undefined && (node.types & JSON_TYPE_BITS.string) > 0;
    }
    if (first !== OPEN_ARRAY && first !== OPEN_OBJECT) return this.#fits(node, this.#scalar());
    if (depth >= SCHEMA_NESTING_DEPTH_MAX) return false;
    if (!isPlain || !isWalkable(node))
      return this.#value(ANY_JSON_SCHEMA, depth) && this.#fits(node, this.#parsedFrom(start));
    this.#at++;
    if (first === OPEN_OBJECT)
      return (node.types & JSON_TYPE_BITS.object) > 0 && this.#object(node, depth + 1);
    if ((node.types & JSON_TYPE_BITS.array) === 0) return false;
    if (this.#take(CLOSE_ARRAY)) return true;
    do if (!this.#value(node.items ?? ANY_JSON_SCHEMA, depth + 1)) return false;
    while (this.#take(COMMA));
    return this.#take(CLOSE_ARRAY);
  }

  #object(node: JsonSchemaNode, depth: number): boolean {
    const table = tables.get(node) ?? tableOf(node);
    let missing = (1 << node.required.length) - 1;
    let last: Pick<Property, 'next'> = table;
    if (this.#take(CLOSE_OBJECT)) return missing === 0;
    do {
      if (this.#peek() !== QUOTE) return false;
      let property = last.next;
      if (property === undefined || !this.#takeAll(property.bytes)) {
        const name = this.#string(table.byName.size > 0);
        if (name === undefined) return false;
        property = table.byName.get(name);
      }
      if (property !== undefined) {
        missing &= ~property.requiredBit;
        last.next = property;
        last = property;
      }
      if (
        !this.#take(COLON) ||
        !this.#value(property?.node ?? node.additionalProperties ?? ANY_JSON_SCHEMA, depth)
      )
        return false;
    } while (this.#take(COMMA));
    return this.#take(CLOSE_OBJECT) && missing === 0;
  }

  /** Scans a JSON string; undefined if invalid. Pass `isBuilt: false` to skip decoding if the text is unused. */
  #string(isBuilt: boolean): string | undefined {
    const bytes = this.#bytes;
    const start = this.#at;
    let at = start + 1;
    let hasEscape = false;
    for (let byte; (byte = bytes[at++] ?? 0) !== QUOTE;) {
      if (byte < 0x20) return undefined;
      if (byte !== BACKSLASH) continue;
      hasEscape = true;
      at++;
    }
    this.#at = at;
    // The cast is safe: text in quotes parses to a string, or throws.
    if (hasEscape) return this.#parsedFrom(start) as string;
    return isBuilt ? bytes.toString('utf8', start + 1, at - 1) : '';
  }

  /** Scans a number, boolean or null. It stops at an exponent, which makes the caller give up the fast path. */
  #scalar(): Json | undefined {
    const bytes = this.#bytes;
    const start = this.#at;
    const from = bytes[start] === MINUS ? start + 1 : start;
    let at = from;
    let digits = 0;
    let divisor = 0;
    for (; ; at++) {
      const byte = bytes[at] ?? 0;
      if (byte >= ZERO && byte <= ZERO + 9) {
        digits = digits * 10 + byte - ZERO;
        divisor *= 10;
      } else if (byte === DOT && divisor === 0 && at > from) divisor = 1;
      else break;
    }
    if (at === from) return WORDS.find((word) => this.#takeAll(word.bytes))?.value;
    if (divisor === 1 || (bytes[from] === ZERO && at > from + 1 && bytes[from + 1] !== DOT))
      return undefined;
    this.#at = at;
    if (at - from <= DIGITS_MAX) return (from > start ? -digits : digits) / (divisor || 1);
    const text = bytes.toString('latin1', start, at);
    const number = Number(text);
    return Math.abs(number) <= Number.MAX_SAFE_INTEGER && String(number) === text
      ? number
      : undefined;
  }

  #fits(node: JsonSchemaNode, value: Json | undefined): boolean {
    return (
      value !== undefined && validateAgainstSchemaNode(node, value, this.#budget) === undefined
    );
  }

  #parsedFrom(start: number): Json {
    return JSON.parse(this.#bytes.toString('utf8', start, this.#at)) as Json;
  }

  #peek(): number | undefined {
    for (; this.#at < this.#bytes.length; this.#at++) {
      const byte = this.#bytes[this.#at];
      if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return byte;
    }
    return undefined;
  }

  #take(byte: number): boolean {
    if (this.#peek() !== byte) return false;
    this.#at++;
    return true;
  }

  #takeAll(expected: Uint8Array): boolean {
    const bytes = this.#bytes;
    const start = this.#at;
    for (let at = 0; at < expected.length; at++)
      if (bytes[start + at] !== expected[at]) return false;
    this.#at += expected.length;
    return true;
  }
}

/** Whether an array or object schema is simple enough to be validated on the raw bytes, without parsing them. */
const isWalkable = (node: JsonSchemaNode): boolean =>
  node.prefixItems.length + node.patternProperties.length === 0 &&
  node.required.length <= REQUIRED_MAX &&
  !node.uniqueItems &&
  (node.contains ?? node.propertyNames ?? node.unevaluatedItems ?? node.unevaluatedProperties) ===
    undefined;

function tableOf(parent: JsonSchemaNode): Properties {
  const byName = new Map<string, Property>();
  for (const [name, node] of parent.properties) {
    const at = parent.required.indexOf(name);
    const requiredBit = at < 0 ? 0 : 1 << at;
    byName.set(name, {
      bytes: Buffer.from(JSON.stringify(name)),
      node,
      requiredBit,
      next: undefined,
    });
  }
  const table = { byName, next: undefined };
  tables.set(parent, table);
  return table;
}
