/**
 * The default serializer for output topics. Bytes are written unchanged, and all other values as
 * JSON. It converts what JSON has no type for but can hold, such as a Set, and refuses the rest.
 */
import { Buffer } from 'node:buffer';
import { inspect, types } from 'node:util';
import { bigintAsJsonNumber, invalidArgument, readJson, writeJson } from '@relevo/client/internal';
import { isAvroRecord } from './values.ts';

/** Throws if JSON would lose a part of the value. A bigint becomes a string. */
export const serializeOutput = (value: unknown): string | Uint8Array => serialize(value, convert);

/** JSON in which an integer beyond ±(2⁵³ - 1) is read as a `bigint`, and a `bigint` is written as a number. */
export function bigintJson<Value>(): {
  serialize(value: Value | null): string | Uint8Array | null;
  deserialize(bytes: Buffer | null): Value | null;
} {
  const exact = (part: unknown): unknown => convert(bigintAsJsonNumber(part));
  return {
    serialize: (value) => (value === null ? null : serialize(value, exact)),
    deserialize: (bytes) => bytes && (readJson(bytes, true) as Value),
  };
}

/** Serializes a dead letter's value. A value that JSON cannot hold is written as readable text instead. */
export function deadLetterValue(value: unknown): string | Uint8Array {
  try {
    return serializeOutput(value);
  } catch {
    const whole = { depth: null, maxArrayLength: null, maxStringLength: null };
    return JSON.stringify(inspect(value, { ...whole, compact: true, breakLength: Infinity }));
  }
}

export function checkedSerializerOutput(data: unknown): string | Uint8Array | null {
  if (typeof data === 'string' || data === null || types.isUint8Array(data)) return data;
  throw invalidArgument('what a serializer returns', 'a string, bytes or null', data);
}

/** Bytes are copied, because user code could change them before the commit. */
const serialize = (value: unknown, converter: typeof convert): string | Uint8Array =>
  bytesOf(value)?.slice() ?? writeJson(value, converter);

function bytesOf(value: unknown): Uint8Array | undefined {
  if (!ArrayBuffer.isView(value))
    return types.isAnyArrayBuffer(value) ? new Uint8Array(value) : undefined;
  return types.isUint8Array(value) || types.isDataView(value)
    ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
    : undefined;
}

function convert(part: unknown): unknown {
  if (typeof part === 'bigint') return String(part);
  if (typeof part !== 'object') return part;
  if (isAvroRecord(part)) return Object.assign({}, part);
  const bytes = bytesOf(part);
  if (bytes !== undefined) return Buffer.from(bytes).toJSON();
  if (types.isSet(part) || types.isTypedArray(part)) return [...part];
  if (!types.isMap(part)) return part;
  const fields: object = Object.fromEntries(part);
  const hasObjectKeys = [...part.keys()].some((key) => Object(key) === key);
  return !hasObjectKeys && Object.keys(fields).length === part.size ? fields : part;
}
