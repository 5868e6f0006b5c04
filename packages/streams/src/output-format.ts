/**
 * The default serializer for output topics. Bytes are written unchanged, and all other values as
 * JSON. Plain `JSON.stringify` would silently lose data: it writes NaN as null, and a Set as `{}`.
 */
import { Buffer } from 'node:buffer';
import { inspect, types } from 'node:util';
import { RelevoError } from '@relevo/client';
import { invalidArgument } from '@relevo/client/internal';
import { isAvroRecord, isJsonSafe, isPlainObject, isThenable } from './values.ts';

/** Throws if JSON would lose a part of the value. A bigint becomes a string that begins with `bigintPrefix`. */
export function serializeOutput(value: unknown, bigintPrefix: string = ''): string | Uint8Array {
  if (isJsonSafe(value)) return JSON.stringify(value);
  // Bytes are copied, because user code could change them before the commit.
  return (
    bytesOf(value)?.slice() ??
    JSON.stringify(value, function (this: Record<string, unknown>, name: string, item: unknown) {
      const replaced = replace.call(this, name, item);
      return typeof replaced === 'bigint' ? `${bigintPrefix}${replaced}` : replaced;
    })
  );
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

function bytesOf(value: unknown): Uint8Array | undefined {
  if (types.isAnyArrayBuffer(value)) return new Uint8Array(value);
  return types.isUint8Array(value) || types.isDataView(value)
    ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
    : undefined;
}

/** The replacer for `JSON.stringify`. `value` is the result of `toJSON`, and `this[name]` is the original. */
function replace(this: Record<string, unknown>, name: string, value: unknown): unknown {
  if (isThenable(this[name])) throw notJson(name, this[name]);
  if (typeof value === 'object' && value !== null) return replaceObject(name, value);
  const isLost =
    typeof value === 'symbol' ||
    (typeof value === 'number' && !Number.isFinite(value)) ||
    (value === null && types.isDate(this[name])) ||
    // A function in a class instance is a method, so omitting it loses no data.
    (typeof value === 'function' && (isPlainObject(this) || Array.isArray(this)));
  if (isLost) throw notJson(name, this[name]);
  return value;
}

function replaceObject(name: string, value: object): unknown {
  if (Array.isArray(value) || isPlainObject(value) || isAvroRecord(value)) return value;
  const bytes = bytesOf(value);
  if (bytes !== undefined) return Buffer.from(bytes).toJSON();
  if (types.isSet(value) || types.isTypedArray(value)) return [...value];
  if (types.isBoxedPrimitive(value)) return replace.call({ [name]: value }, name, value.valueOf());
  if (types.isMap(value)) {
    const fields: object = Object.fromEntries(value);
    const hasObjectKeys = [...value.keys()].some((key) => Object(key) === key);
    if (!hasObjectKeys && Object.keys(fields).length === value.size) return fields;
  } else if (!types.isNativeError(value) && Object.keys(value).length > 0) return value;
  throw notJson(name, value);
}

function notJson(name: string, value: unknown): RelevoError {
  const [shown = ''] = inspect(value, { depth: 0, breakLength: Infinity }).split('\n');
  const where = name === '' ? '' : ` in the field ${JSON.stringify(name)}`;
  return new RelevoError(
    'SERIALIZATION_FAILED',
    `JSON cannot hold ${shown.slice(0, 80)}${where}; convert it, or use a serializer`,
  );
}
