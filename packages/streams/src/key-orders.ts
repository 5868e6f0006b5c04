/**
 * Warns if JSON keys use the same properties in different orders or with different spacing. Keys
 * are compared as text, so `{"a":1,"b":2}` and `{"b":2,"a":1}` do not match. We cannot normalize
 * them, because they would no longer match the keys in existing stores and repartition topics.
 */
import { emitWarning } from '@relevo/client/internal';
import type { ResolvedStreamsSettings } from './options.ts';

/** The most distinct sets of property names to remember from JSON record keys. It bounds the memory used. */
const ORDERS_MAX = 1_000;
/** For each application, the order in which each set of property names was first seen. */
const applications = new WeakMap<ResolvedStreamsSettings, Map<string, string> | 'warned'>();

export function warnIfJsonKeyFieldOrderVaries(
  settings: ResolvedStreamsSettings,
  key: string,
): void {
  if (key[0] !== '{' && key[0] !== '[') return;
  const orders = applications.get(settings) ?? new Map<string, string>();
  if (orders === 'warned' || !/\{\s*"/.test(key)) return;
  applications.set(settings, orders);
  const spacing = /\s/.test(key.replace(/"(?:[^"\\]|\\.)*"?/g, '')) ? ' (with spaces)' : '';
  const values = [parsed(key)];
  for (const value of values) {
    if (typeof value !== 'object' || value === null) continue;
    for (const member of Object.values(value)) values.push(member);
    if (Array.isArray(value)) continue;
    const names = Object.keys(value);
    const order = `{ ${names.join(', ')} }${spacing}`;
    const sorted = names.sort().join();
    const first = orders.get(sorted) ?? order;
    if (orders.size < ORDERS_MAX) orders.set(sorted, first);
    if (first === order) continue;
    applications.set(settings, 'warned');
    return emitWarning(
      `application "${settings.id}" has keys with ${first} and with ${order}, which never join or group together; write them in one form, or make the key's text with keyBy, and rebuild the state with relevo streams reset`,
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
