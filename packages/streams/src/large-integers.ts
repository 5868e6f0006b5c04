/** Handles JSON integers that `JSON.parse` would silently round, such as 64-bit ids. */
import type { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { decodeUtf8WithoutBom } from './record-text.ts';
import { serializeOutput } from './output-format.ts';

const LARGE_DIGITS_MIN = 16;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** Bigints pass through `JSON.parse` and `JSON.stringify` as strings. This random prefix identifies those strings. */
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, 'g');

/** JSON in which an integer beyond ±(2⁵³ - 1) is read as a `bigint`, and a `bigint` is written as a number. */
export function bigintJson<Value>(): {
  serialize(value: Value | null): string | Uint8Array | null;
  deserialize(bytes: Buffer | null): Value | null;
} {
  return {
    serialize(value) {
      const data = value === null ? null : serializeOutput(value, MARK);
      return typeof data === 'string' ? data.replace(MARKED, '$1') : data;
    },
    deserialize: (bytes) => bytes && (parseWithBigints(decodeUtf8WithoutBom(bytes)) as Value),
  };
}

/** Whether the JSON text has an integer so large that `JSON.parse` would change its digits. */
export const jsonParseLosesDigits = (json: string): boolean =>
  hasManyDigits(json) &&
  (json.match(STRING_OR_NUMBER) ?? []).some(
    (token) => isLarge(token) && String(Number(token)) !== token,
  );

function parseWithBigints(json: string): unknown {
  // Parse first, so that invalid JSON throws: the regex below works only on valid JSON.
  const rounded: unknown = JSON.parse(json);
  if (!hasManyDigits(json)) return rounded;
  return JSON.parse(
    json.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${MARK}${token}"` : token)),
    (_, value: unknown) =>
      typeof value === 'string' && value.startsWith(MARK)
        ? BigInt(value.slice(MARK.length))
        : value,
  );
}

const isLarge = (token: string): boolean =>
  /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));

/** Whether the text has 16 digits in a row. For speed, it tests only every 16th character until it finds a digit. */
function hasManyDigits(text: string): boolean {
  let digits = 0;
  for (let at = LARGE_DIGITS_MIN - 1; at < text.length && digits < LARGE_DIGITS_MIN;) {
    const code = text.charCodeAt(at);
    digits = code >= 0x30 && code <= 0x39 ? digits + 1 : 0;
    at += digits > 0 ? -1 : LARGE_DIGITS_MIN;
  }
  return digits === LARGE_DIGITS_MIN;
}
