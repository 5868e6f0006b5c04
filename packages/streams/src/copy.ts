/** Copies of values that a function of the user may change in place. */
import { types } from 'node:util';
import { copyReading } from '@relevo/client/internal';
import { isPlain } from './values.ts';

/** Deep-copies plain objects, arrays, Maps, Sets and Dates. Other instances stay shared, to keep their methods. */
export function copyOf(value: unknown, copies?: Map<object, unknown>): unknown {
  if (typeof value !== 'object' || value === null) return value;
  copies ??= new Map();
  if (copies.has(value)) return copies.get(value);
  const copy = shallowCopyOf(value);
  if (copy === undefined) return value;
  copies.set(value, copy);
  copyReading(value, copy);
  if (copy instanceof Map) for (const [key, item] of copy) copy.set(key, copyOf(item, copies));
  for (const [name, item] of Object.entries(copy))
    if (typeof item === 'object') Reflect.set(copy, name, copyOf(item, copies));
  return copy;
}

function shallowCopyOf(value: object): object | undefined {
  if (Array.isArray(value)) return value.slice();
  if (isPlain(value)) return Object.setPrototypeOf({ ...value }, Object.getPrototypeOf(value));
  if (types.isMap(value) && value.constructor === Map) return new Map(value);
  if (types.isSet(value) && value.constructor === Set) return new Set(value);
  return types.isDate(value) && value.constructor === Date ? new Date(value) : undefined;
}
