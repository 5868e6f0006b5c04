/** Keys and values as text and as JSON, without loss. */
import { Buffer, isUtf8 } from 'node:buffer';
import { LosslessNumber, isInteger, parse } from 'lossless-json';

/** Decodes UTF-8. Returns undefined if the bytes are not valid UTF-8. */
export const textOf = (bytes: Uint8Array): string | undefined =>
  isUtf8(bytes) ? bufferOf(bytes).toString() : undefined;

export const bufferOf = (data: Uint8Array | string): Buffer =>
  typeof data === 'string'
    ? Buffer.from(data)
    : Buffer.from(data.buffer, data.byteOffset, data.length);

/** What may be a number that `JSON.parse` changes: many digits, an exponent, a zero at the end of a fraction, or many at its start. */
const INEXACT = /(?:^|[:,[])\s*-?(?:[\d.]{16}|[\d.]+[eE]|\d+\.\d*0\b|0\.0{6})/;

/** A number that would lose digits becomes a `bigint` if it is whole, else a `LosslessNumber`. Throws a SyntaxError. */
export function parseJson(text: string): unknown {
  return INEXACT.test(text)
    ? parse(text, null, { parseNumber, onDuplicateKey: ({ newValue }) => newValue })
    : JSON.parse(text);
}

function parseNumber(digits: string): number | bigint | LosslessNumber {
  const number = Number(digits);
  if (isInteger(digits)) return Number.isSafeInteger(number) ? number : BigInt(digits);
  return String(number) === digits ? number : new LosslessNumber(digits);
}

/** The reverse of `parseJson`. Bytes become base64. */
export function jsonOf(value: unknown): string {
  // The library's own `stringify` takes any object with a field `isLosslessNumber` for a number.
  if (typeof value === 'bigint' || value instanceof LosslessNumber) return value.toString();
  if (value instanceof Uint8Array) return `"${bufferOf(value).toString('base64')}"`;
  if (Array.isArray(value)) return `[${Array.from(value, jsonOf).join()}]`;
  if (!isObject(value)) return JSON.stringify(value) ?? 'null';
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${jsonOf(field)}`).join()}}`;
}

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);

/** A JSON object or array is parsed, other text stays a string, and the rest stays bytes. */
export function decode(data: Uint8Array | string | null): unknown {
  const text = data instanceof Uint8Array ? textOf(data) : data;
  if (typeof text !== 'string') return data;
  try {
    return /^\s*[[{]/.test(text) ? parseJson(text) : text;
  } catch {
    return text;
  }
}

/** The reverse of `decode`. */
export function encode(value: unknown): Buffer | null {
  if (value === null || value === undefined) return null;
  return bufferOf(typeof value === 'string' || value instanceof Uint8Array ? value : jsonOf(value));
}
