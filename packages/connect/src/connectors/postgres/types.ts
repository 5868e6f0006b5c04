/** Converts values between PostgreSQL's text format and JSON, without losing the precision of numbers or times. */
import { Buffer } from 'node:buffer';
import { RefusedError } from '../../errors.ts';
import { bufferOf, stringifyJsonLosslessly } from '../../values.ts';
import type { PostgresColumn, PostgresValueType } from './catalog.ts';

type ToJson = (text: string) => string;

const ARRAY_TOKEN = /[{}]|"([^"\\]*(?:\\.[^"\\]*)*)"|[^{},]+/gs;

export const parseBytea = (bytea: string): Buffer => Buffer.from(bytea.slice('\\x'.length), 'hex');

export function postgresToJsonConverter({ typeName, isArray }: PostgresValueType): ToJson {
  const scalar = scalarWriter(typeName);
  if (!isArray) return scalar;
  const token = (text: string, inQuotes: string | undefined): string => {
    if (inQuotes !== undefined) return scalar(inQuotes.replace(/\\(.)/gs, '$1'));
    return text === '{' ? '[' : text === '}' ? ']' : text === 'NULL' ? 'null' : scalar(text);
  };
  // An array with explicit bounds, such as [0:1]={1,2}, has no JSON form and stays a string.
  return (text) => (text.startsWith('{') ? text.replace(ARRAY_TOKEN, token) : JSON.stringify(text));
}

function scalarWriter(typeName: string): ToJson {
  switch (typeName) {
    case 'smallint':
    case 'integer':
    case 'bigint':
      return (text) => text;
    case 'real':
    case 'double precision':
      return (text) => (/[NI]/.test(text) ? `"${text}"` : text === '-0' ? '-0.0' : text);
    case 'boolean':
      return (text) => String(text === 't');
    case 'bytea':
      return (text) => `"${parseBytea(text).toString('base64')}"`;
    default:
      return JSON.stringify;
  }
}

/** Converts a JSON value to PostgreSQL's text format for this column. Throws a RefusedError if it cannot. */
export function toPostgresText(value: unknown, column: PostgresColumn): string | null {
  if (value === null) return null;
  if (!column.isArray) return scalarInput(value, column);
  const element = (each: unknown): string => {
    if (Array.isArray(each)) return `{${each.map(element).join()}}`;
    return each === null ? 'NULL' : `"${scalarInput(each, column).replace(/["\\]/g, '\\$&')}"`;
  };
  return typeof value === 'string' ? value : element(value);
}

function scalarInput(value: unknown, { name, typeName }: PostgresColumn): string {
  if (value instanceof Uint8Array) return `\\x${bufferOf(value).toString('hex')}`;
  if (typeName === 'bytea') {
    if (typeof value !== 'string' || value.length % 4 !== 0 || !/^[A-Za-z\d+/]*={0,2}$/.test(value))
      throw new RefusedError(`"${name}" is of type bytea, and needs base64`);
    return `\\x${Buffer.from(value, 'base64').toString('hex')}`;
  }
  if (typeof value !== 'string') return stringifyJsonLosslessly(value);
  try {
    if (typeName === 'json' || typeName === 'jsonb') JSON.parse(value);
    return value;
  } catch {
    return JSON.stringify(value);
  }
}
