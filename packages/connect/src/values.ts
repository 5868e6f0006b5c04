/** Keys and values as text and as JSON, without loss. */
import { Buffer, isUtf8 } from 'node:buffer';
import { jsonNumber, writeJson } from '@relevo/client/internal';
import { LosslessNumber, isInteger, parse } from 'lossless-json';

/** Decodes UTF-8. Returns undefined if the bytes are not valid UTF-8. */
export const decodeUtf8IfValid = (bytes: Uint8Array): string | undefined =>
  isUtf8(bytes) ? bufferOf(bytes).toString() : undefined;

export const bufferOf = (data: Uint8Array | string): Buffer =>
  typeof data === 'string'
    ? Buffer.from(data)
    : Buffer.from(data.buffer, data.byteOffset, data.length);

/** Finds numbers whose text may not survive `JSON.parse`, such as 12345678901234567, 1e3, 1.50 or 0.0000001. */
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
export const stringifyJsonLosslessly = (value: unknown): string =>
  JSON.stringify(value, function (this: Record<string, unknown>, name: string, part: unknown) {
    return withDigitsAndBytes(part, this[name]);
  }) ?? 'null';

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);

/** Decodes a key or value: a JSON object or array is parsed, other UTF-8 becomes a string, and binary stays bytes. */
export function decode(data: Uint8Array | string | null): unknown {
  const text = data instanceof Uint8Array ? decodeUtf8IfValid(data) : data;
  if (typeof text !== 'string') return data;
  try {
    return /^\s*[[{]/.test(text) ? parseJson(text) : text;
  } catch {
    return text;
  }
}

/** Serializes a key or value: bytes as they are, strings as UTF-8, and other values as JSON. Throws if that would lose a part. */
export function encode(value: unknown): Buffer | null {
  if (value === null || value === undefined) return null;
  return bufferOf(
    typeof value === 'string' || value instanceof Uint8Array
      ? value
      : writeJson(value, withDigitsAndBytes),
  );
}

function withDigitsAndBytes(part: unknown, original: unknown): unknown {
  if (original instanceof Uint8Array) return bufferOf(original).toString('base64');
  const isExact = typeof original === 'bigint' || original instanceof LosslessNumber;
  return isExact ? jsonNumber(original.toString()) : part;
}
