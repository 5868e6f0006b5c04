/** JSON whose numbers keep all their digits, and whose errors have a line and a column. */
import { SCHEMA_NESTING_DEPTH_MAX } from './limits.ts';

/** Holds the text of a JSON number that a JavaScript number might round, such as 9007199254740993. */
export class ExactNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export type Json = null | boolean | number | string | ExactNumber | Json[] | JsonObject;
/** A parsed JSON object. It has the usual prototype, so look up untrusted names with `Object.hasOwn`. */
export interface JsonObject {
  [name: string]: Json;
}

export const isJsonObject = (value: unknown): value is JsonObject =>
  typeof value === 'object' &&
  value !== null &&
  !Array.isArray(value) &&
  !(value instanceof ExactNumber);

const INDEX_MAX = 2 ** 30 - 1;

/** Sets an own property, even one that is called `__proto__`. */
export function setOwnProperty<T>(object: Record<string, T>, name: string, value: T): void {
  const first = name.charCodeAt(0);
  if (first >= 0x30 && first <= 0x39 && !(INDEX_MAX in object)) {
    // Setting and deleting a huge index makes V8 store this object's numeric keys in a hash table.
    // Otherwise {"1000":1} would allocate a 12 KiB array.
    object[INDEX_MAX] = value;
    delete object[INDEX_MAX];
  }
  if (name !== '__proto__') object[name] = value;
  else
    Object.defineProperty(object, name, {
      value,
      enumerable: true,
      writable: true,
      configurable: true,
    });
}

/**
 * Like `JSON.parse`, but it skips a byte order mark. Throws a `SyntaxError` that begins with
 * `line 1, column 2: ` and quotes nothing of the text.
 */
export function parseExactJson(
  text: string,
  depthMax: number = SCHEMA_NESTING_DEPTH_MAX,
  valuesMax: number = Infinity,
): Json {
  return new Parser(text, depthMax, valuesMax).document();
}

/** Returns where the value at `path` is in the text, as `line 1, column 2`. If it is missing, locates its parent. */
export function lineAndColumnOfJsonPath(text: string, path: readonly (string | number)[]): string {
  const parser = new Parser(text, Infinity, Infinity, path.map(String));
  parser.document();
  return parser.position(parser.foundAt);
}

/** Like `JSON.stringify` for plain data. A bigint or an `ExactNumber` is written as a number. */
export function exactJsonText(value: unknown, options?: { readonly sorted: boolean }): string {
  if (typeof value === 'bigint') return String(value);
  if (value instanceof ExactNumber) return value.text;
  if (Array.isArray(value)) return `[${value.map((item) => exactJsonText(item, options)).join()}]`;
  if (!isJsonObject(value)) return JSON.stringify(value ?? null);
  const names = Object.keys(value).filter((name) => value[name] !== undefined);
  if (options?.sorted) names.sort();
  return `{${names.map((name) => `${JSON.stringify(name)}:${exactJsonText(value[name], options)}`).join()}}`;
}

/** The number `sign × digits × 10^exponent`. The digits neither begin nor end with a zero. */
export interface DecimalDigitsAndExponent {
  readonly sign: number;
  readonly digits: string;
  readonly exponent: number;
}

/** Splits a number into digits and exponent. A double counts as its shortest text, so 0.1 is exactly one tenth. */
export function decimalDigitsAndExponentOf(number: number | ExactNumber): DecimalDigitsAndExponent {
  const text = typeof number === 'number' ? String(number) : number.text;
  const [, whole = '', fraction = '', power = '0'] = /(\d+)\.?(\d*)(?:e(.*))?/i.exec(text) ?? [];
  const all = whole + fraction;
  const start = all.search(/[1-9]/);
  if (start < 0) return { sign: 0, digits: '', exponent: 0 };
  let end = all.length;
  while (all[end - 1] === '0') end--;
  const exponent = Number(power) + whole.length - end;
  return { sign: text.startsWith('-') ? -1 : 1, digits: all.slice(start, end), exponent };
}

const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const NUMBER_LENGTH_MAX = 2000;
const EXPONENT_MAX = 1e9;

class Parser {
  foundAt = 0;
  #at = 0;
  #values = 0;
  readonly #text: string;
  readonly #depthMax: number;
  readonly #valuesMax: number;
  readonly #sought: readonly string[] | undefined;

  constructor(text: string, depthMax: number, valuesMax: number, sought?: readonly string[]) {
    this.#text = text.startsWith('\uFEFF') ? text.slice(1) : text;
    this.#depthMax = depthMax;
    this.#valuesMax = valuesMax;
    this.#sought = sought;
  }

  document(): Json {
    const value = this.#value(0, this.#sought);
    if (this.#peek() !== undefined) this.#expected('the end of the text');
    return value;
  }

  position(at: number): string {
    let [line, start] = [1, 0];
    for (let index = 0; index < at; index++) {
      if (this.#text[index] !== '\n') continue;
      line++;
      start = index + 1;
    }
    return `line ${line}, column ${at - start + 1}`;
  }

  /** Parses one JSON value. `sought` is the path of a value whose position in the text the caller wants to find. */
  #value(depth: number, sought: readonly string[] | undefined): Json {
    const first = this.#peek();
    if (sought !== undefined) this.foundAt = this.#at;
    if (++this.#values > this.#valuesMax)
      this.#fail(`there are more than ${this.#valuesMax} values and names`);
    if (first === '"') return this.#string();
    if (first !== '[' && first !== '{') return this.#scalar();
    if (depth >= this.#depthMax) this.#fail(`the nesting is deeper than ${this.#depthMax} levels`);
    this.#at++;
    if (first === '[') {
      const items: Json[] = [];
      if (this.#take(']')) return items;
      do {
        const onPath = sought !== undefined && sought[depth] === String(items.length);
        items.push(this.#value(depth + 1, onPath ? sought : undefined));
      } while (this.#take(','));
      return this.#take(']') ? items : this.#expected('"," or "]"');
    }
    const object: JsonObject = {};
    if (this.#take('}')) return object;
    do {
      if (this.#peek() !== '"') this.#expected('a name in double quotes');
      const name = this.#string();
      this.#values++;
      if (!this.#take(':')) this.#expected('":"');
      setOwnProperty(
        object,
        name,
        this.#value(depth + 1, sought?.[depth] === name ? sought : undefined),
      );
    } while (this.#take(','));
    return this.#take('}') ? object : this.#expected('"," or "}"');
  }

  #string(): string {
    const text = this.#text;
    const start = this.#at++;
    let escaped = false;
    for (let code; (code = text.charCodeAt(this.#at)) !== 0x22; this.#at++) {
      if (!(code >= 0x20)) this.#expected('a closing quote, or an escape for a control character');
      if (code !== 0x5c) continue;
      ESCAPE.lastIndex = this.#at++;
      escaped = ESCAPE.test(text) || this.#expected('an escape; write a backslash as \\\\');
    }
    const end = this.#at++;
    return escaped ? String(JSON.parse(text.slice(start, end + 1))) : text.slice(start + 1, end);
  }

  #scalar(): Json {
    NUMBER.lastIndex = this.#at;
    if (!NUMBER.test(this.#text)) {
      if (this.#take('true')) return true;
      if (this.#take('false')) return false;
      return this.#take('null') ? null : this.#expected('a JSON value');
    }
    const text = this.#text.slice(this.#at, NUMBER.lastIndex);
    if (text.length > NUMBER_LENGTH_MAX)
      this.#fail(`a number is longer than ${NUMBER_LENGTH_MAX} characters`);
    this.#at += text.length;
    const number = Number(text);
    const size = Math.abs(number);
    const safe = size <= Number.MAX_SAFE_INTEGER;
    if (safe && ((text.length <= 15 && size > 1e-300) || String(number) === text)) return number;
    if (number === 0 && text.length <= 5) return number;
    // An exact number counts as three values against the limit, because it is slow to parse.
    this.#values += 2;
    const exact = new ExactNumber(text);
    const { digits, exponent } = decimalDigitsAndExponentOf(exact);
    if (Math.abs(exponent) > EXPONENT_MAX) this.#fail(`an exponent is beyond ${EXPONENT_MAX}`);
    return safe && digits.length <= 17 && decimalDigitsAndExponentOf(number).digits === digits
      ? number
      : exact;
  }

  #peek(): string | undefined {
    for (; ; this.#at++) {
      const next = this.#text[this.#at];
      if (next !== ' ' && next !== '\n' && next !== '\r' && next !== '\t') return next;
    }
  }

  #take(token: string): boolean {
    if (this.#peek() !== token[0]) return false;
    if (token.length > 1 && !this.#text.startsWith(token, this.#at)) return false;
    this.#at += token.length;
    return true;
  }

  #expected(what: string): never {
    const next = this.#text[this.#at];
    if (next === '/') this.#fail(`expected ${what}; JSON has no comments`);
    this.#fail(`${next === undefined ? 'the text ends too early; ' : ''}expected ${what}`);
  }

  #fail(cause: string): never {
    throw new SyntaxError(`${this.position(this.#at)}: ${cause}`);
  }
}
