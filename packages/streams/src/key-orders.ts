/**
 * Stops an application whose JSON keys have the same properties in different orders or with different spacing. Keys
 * are compared as text, so `{"a":1,"b":2}` and `{"b":2,"a":1}` do not match. We cannot normalize
 * them, because they would no longer match the keys in existing stores and repartition topics.
 */
import { StateStoreCodecError } from './codec.ts';

/** The most distinct sets of property names to remember for one step. It bounds the memory used. */
const ORDERS_MAX = 1_000;
/** For each step, the order in which each set of property names was first seen at each place in a key. */
const steps = new WeakMap<object, Map<string, string>>();

/** Throws if an earlier key of this step or global table had another form. */
export function checkKeyOrder(step: object, key: string): void {
  if ((key[0] !== '{' && key[0] !== '[') || !/\{\s*"/.test(key)) return;
  const orders = steps.getOrInsertComputed(step, () => new Map());
  const spacing = /\s/.test(key.replace(/"(?:[^"\\]|\\.)*"?/g, '')) ? ' (with spaces)' : '';
  const values: [path: string, value: unknown][] = [['', parsed(key)]];
  for (const [path, value] of values) {
    if (typeof value !== 'object' || value === null) continue;
    for (const [name, member] of Object.entries(value))
      if (typeof member === 'object') values.push([`${path}.${name}`, member]);
    if (Array.isArray(value)) continue;
    const names = Object.keys(value);
    const order = `{ ${names.join(', ')} }${spacing}`;
    const place = `${path} ${names.sort().join()}`;
    const first = orders.get(place) ?? order;
    if (orders.size < ORDERS_MAX) orders.set(place, first);
    if (first !== order)
      throw new StateStoreCodecError(
        `there are keys with ${first} and with ${order}, which never join or group together; write them in one form, or make the key's text with keyBy, and rebuild the state with relevo streams reset`,
      );
  }
}

function parsed(key: string): unknown {
  try {
    return JSON.parse(key);
  } catch {
    return undefined;
  }
}
