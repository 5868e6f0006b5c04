/** Works on JSON as text, because JSON.parse would round 9007199254740993, and turn 1.10 into 1.1. */
import { assert } from '@relevo/base/assert';
import { JSON_VALUES_MAX, JSON_NESTING_MAX } from './limits.ts';

/** Calls `see` for each of `{}[]:,` outside strings, with its nesting depth: 1 for the outermost brackets. */
function scan(json: string, see: (character: string, at: number, depth: number) => void): void {
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const character = json.charAt(at);
    if (character === '"') at = endOfString(json, at);
    else if (character === ':' || character === ',') see(character, at, depth);
    else if (character === '{' || character === '[') see(character, at, ++depth);
    else if (character === '}' || character === ']') see(character, at, depth--);
  }
}

function endOfString(json: string, start: number): number {
  for (let at = json.indexOf('"', start + 1); at >= 0; at = json.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (json[at - 1 - backslashes] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return json.length;
}

/** The texts of the members of a valid JSON object or array, by name or index. */
function membersOf(json: string): ReadonlyMap<unknown, string> {
  const members = new Map<unknown, string>();
  let start = 0;
  let name: unknown;
  scan(json, (character, at, depth) => {
    if (depth > 1) return;
    const text = json.slice(start, at).trim();
    if (character === ':') name = JSON.parse(text);
    else if (text !== '') members.set(name ?? members.size, text);
    start = at + 1;
  });
  return members;
}

/** Returns a function that gives the raw JSON text of a property or array item. Its first call scans the JSON. */
export function lazyRawJsonMembers(json: () => string): (name: string | number) => string {
  let members: ReadonlyMap<unknown, string> | undefined;
  return (name) => (members ??= membersOf(json())).get(name) ?? '';
}

/** Returns an error text if the JSON is nested too deeply or has too many values, otherwise undefined. */
export function whyJsonTooComplex(json: string): string | undefined {
  let [values, deepest] = [0, 0];
  scan(json, (character, at, depth) => {
    if (character === ',' || ('[{'.includes(character) && !']}'.includes(json.charAt(at + 1))))
      values++;
    deepest = Math.max(deepest, depth);
  });
  if (deepest > JSON_NESTING_MAX) return `it is nested more than ${JSON_NESTING_MAX} deep`;
  return values > JSON_VALUES_MAX ? `it has more than ${JSON_VALUES_MAX} values` : undefined;
}

/** Whether this valid JSON is a number that a double may change. Trailing zeros, as in 1.10, are no loss. */
export function losesPrecision(json: string): boolean {
  const number = Number(json);
  if (Number.isNaN(number)) return false;
  if (!/[.eE]/.test(json)) return !Number.isSafeInteger(number);
  return significantDigits(json) !== significantDigits(String(number));
}

const significantDigits = (number: string): string | undefined =>
  /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ''))?.[0];

/** Valid JSON that `stringifyWithRawJson` copies as it is. */
export class RawJson {
  /** All that JSON.stringify sees. No string can pass for the result, because its quotes would be escaped. */
  readonly rawJsonGoesHere = 0;
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  get text(): string {
    return this.#text;
  }
}

const PLACEHOLDER = JSON.stringify(new RawJson(''));

/**
 * JSON.stringify for plain data. JSON.rawJSON would not do, because it takes no objects or arrays. With `toJSON`
 * or a replacer, V8 would take three times as long.
 */
export function stringifyWithRawJson(value: unknown): string {
  const texts: string[] = [];
  collectRawJson(value, texts);
  const parts = JSON.stringify(value).split(PLACEHOLDER);
  assert(parts.length === texts.length + 1, 'each placeholder stands for raw JSON');
  return parts.reduce((json, part, at) => json + texts[at - 1] + part);
}

function collectRawJson(value: unknown, texts: string[]): void {
  if (typeof value !== 'object' || value === null) return;
  if (value instanceof RawJson) texts.push(value.text);
  else if (Array.isArray(value)) for (const item of value) collectRawJson(item, texts);
  else for (const name in value) collectRawJson(value[name as keyof object], texts);
}
