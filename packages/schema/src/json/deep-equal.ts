import { isDeepStrictEqual } from 'node:util';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { isPlainJsonObject } from './payload.ts';

/** Compares deeply. A property that is `undefined` counts as absent, as in JSON. */
export function isDeepEqual(a: unknown, b: unknown, depth = 0): boolean {
  if (a === b) return true;
  if (depth > SCHEMA_NESTING_DEPTH_MAX) return isDeepStrictEqual(a, b);
  if (Array.isArray(a) && Array.isArray(b))
    return (
      a.length === b.length && a.every((item, index) => isDeepEqual(item, b[index], depth + 1))
    );
  if (!isPlainJsonObject(a) || !isPlainJsonObject(b)) return isDeepStrictEqual(a, b);
  return (
    Object.keys(a).every((name) => isDeepEqual(a[name], b[name], depth + 1)) &&
    Object.keys(b).every((name) => b[name] === undefined || Object.hasOwn(a, name))
  );
}
