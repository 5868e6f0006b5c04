/**
 * Holds a deep copy of a small JSON value for a state store's cache. Copying is several times
 * faster than `JSON.stringify` and `JSON.parse`. The value is then serialized once per commit,
 * instead of at every update.
 */
import { schemaTransformOriginOf } from '@relevo/client/internal';

/** Values above this size are not copied. The limit also stops endless recursion on circular references. */
const BYTES_MAX = 2048;
const ITEM_BYTES = 16;

export class CachedStateValueCopy {
  bytes = 0;
  #value: unknown;

  /** Copies a value. Returns undefined if it is too large, or not JSON. */
  static of(value: unknown): CachedStateValueCopy | undefined {
    const snapshot = new CachedStateValueCopy();
    snapshot.#value = snapshot.#copy(value);
    return snapshot.#value === undefined ? undefined : snapshot;
  }

  value(): unknown {
    this.bytes = 0;
    return this.#copy(this.#value);
  }

  toString(): string {
    return JSON.stringify(this.#value);
  }

  #copy(value: unknown): unknown {
    this.bytes += ITEM_BYTES + (typeof value === 'string' ? value.length : 0);
    if (this.bytes > BYTES_MAX) return undefined;
    // Turn -0 into 0, as a round trip through JSON would.
    if (typeof value === 'number')
      return value === 0 ? 0 : Number.isFinite(value) ? value : undefined;
    if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value;
    // Do not copy an object that its topic's schema has transformed. Its original JSON is
    // remembered by object identity, and could not be found for the copy.
    if (typeof value !== 'object' || schemaTransformOriginOf(value)?.keepsType) return undefined;
    if (Array.isArray(value)) return value.length > BYTES_MAX ? undefined : this.#copyArray(value);
    return Object.getPrototypeOf(value) === Object.prototype
      ? this.#copyObject(value as Record<string, unknown>)
      : undefined;
  }

  #copyArray(items: readonly unknown[]): unknown[] | undefined {
    const copy = [...items];
    for (let index = 0; index < copy.length; index++) {
      const item = this.#copy(copy[index]);
      if (item === undefined) return undefined;
      copy[index] = item;
    }
    return copy;
  }

  #copyObject(fields: Record<string, unknown>): object | undefined {
    const copy: Record<string, unknown> = {};
    for (const name in fields) {
      this.bytes += name.length;
      const item = this.#copy(fields[name]);
      if (item === undefined || name === '__proto__') return undefined;
      copy[name] = item;
    }
    return copy;
  }
}
