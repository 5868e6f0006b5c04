/** Copies of values that a function of the user may change in place. */
import { Buffer } from 'node:buffer';
import { types } from 'node:util';
import { copySchemaTransformOrigin, isPlainObject } from '@relevo/client/internal';
import { copySourceBytes } from './codec.ts';
import { isAvroRecord } from './values.ts';

/** Maps each object of a value to its copy. */
type Copies = Map<unknown, object>;

/** Remembers a value as it is now, for a step that uses it later or more than once. */
export class DeepCopiedValueSnapshot {
  readonly #original: unknown;
  readonly #copies: Copies | undefined;
  readonly #copy: unknown;

  constructor(value: unknown) {
    this.#original = value;
    this.#copies = typeof value === 'object' ? new Map() : undefined;
    this.#copy = deepCopy(value, this.#copies);
  }

  /** Returns the value as it was: the original if that is unchanged, so that it keeps its identity, or else a copy. */
  get(): unknown {
    const copies = this.#copies;
    if (copies === undefined) return this.#original;
    for (const [original, copy] of copies)
      if (!isUnchanged(original as object, copy, copies)) return this.copy();
    return this.#original;
  }

  /** Returns a copy of the value as it was, for when code that still runs may change the original. */
  copy(): unknown {
    return deepCopy(this.#copy);
  }
}

/** Deep-copies plain objects, arrays, Maps, Sets, Dates and bytes. Other instances stay shared, to keep their methods. */
export function deepCopy(value: unknown, copies?: Copies): unknown {
  if (typeof value !== 'object' || value === null) return value;
  copies ??= new Map();
  const known = copies.get(value);
  if (known !== undefined) return known;
  const copy = shallowCopyOf(value);
  if (copy === undefined) return value;
  copies.set(value, copy);
  copySchemaTransformOrigin(value, copy);
  copySourceBytes(value, copy);
  if (Array.isArray(copy))
    for (let index = 0; index < copy.length; index++) {
      if (typeof copy[index] === 'object') copy[index] = deepCopy(copy[index], copies);
    }
  else if (copy instanceof Map)
    for (const [key, item] of copy) copy.set(key, deepCopy(item, copies));
  else if (copy instanceof Set)
    for (const item of value as Set<unknown>) copy.add(deepCopy(item, copies));
  else if (!ArrayBuffer.isView(copy))
    for (const name of Object.keys(copy)) {
      const item: unknown = Reflect.get(copy, name);
      if (typeof item === 'object') Reflect.set(copy, name, deepCopy(item, copies));
    }
  return copy;
}

/** Copies bytes that are not written at once, because the user's code may fill its buffer again. Other data is returned as it is. */
export const copyIfBytes = <Data>(data: Data): Data | Buffer =>
  typeof data === 'object' && types.isUint8Array(data) ? Buffer.from(data) : data;

/** Copies the top level of a value. The copy of a Set is empty, because its items cannot be replaced in order. */
function shallowCopyOf(value: object): object | undefined {
  if (Array.isArray(value)) return value.slice();
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return { ...value };
  if (isPlainObject(value) || isAvroRecord(value))
    return Object.setPrototypeOf({ ...value }, prototype);
  if (Buffer.isBuffer(value)) return Buffer.from(value);
  if (types.isTypedArray(value)) return value.slice();
  if (types.isMap(value) && value.constructor === Map) return new Map(value);
  if (types.isSet(value) && value.constructor === Set) return new Set();
  return types.isDate(value) && value.constructor === Date ? new Date(value) : undefined;
}

/** Whether the top level of an object still holds what it held when it was copied. */
function isUnchanged(original: object, copy: object, copies: Copies): boolean {
  if (ArrayBuffer.isView(original) && ArrayBuffer.isView(copy))
    return bytesIn(original).equals(bytesIn(copy));
  const now = partsOf(original);
  const before = partsOf(copy);
  return (
    now.length === before.length &&
    now.every((part, at) => Object.is(part, before[at]) || isCopy(before[at], part, copies))
  );
}

const isCopy = (copy: unknown, original: unknown, copies: Copies): boolean =>
  copy !== undefined && copies.get(original) === copy;

const bytesIn = ({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer =>
  Buffer.from(buffer, byteOffset, byteLength);

function partsOf(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value;
  if (value instanceof Map || value instanceof Set) return [...value.keys(), ...value.values()];
  if (value instanceof Date) return [value.getTime()];
  return [...Object.keys(value), ...Object.values(value)];
}
