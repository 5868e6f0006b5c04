/**
 * A hash of the cluster's metadata image, to check invariant K4: every node has the same image at
 * the same log index. The hash does not depend on how the image was built, and is never stored or
 * sent.
 *
 * It walks the image itself, not its snapshot: so it covers new fields, and shows if a snapshot
 * loses one. Images share immutable objects, so each object is hashed only once.
 */
import { assert } from '@relevo/base/assert';
import type { ClusterImage } from '../image.ts';
import { LayeredMap } from './layered-map.ts';

/** A hash of everything in the image, including its index and term, as 16 hex digits. */
export const imageHash = (image: ClusterImage): string =>
  hashOf(image).toString(16).padStart(16, '0');

const hashes = new WeakMap<object, number>();

function hashOf(value: unknown): number {
  if (typeof value !== 'object' || value === null) {
    const hash = new Hash();
    hash.text(JSON.stringify(value) ?? 'undefined');
    return hash.value();
  }
  return hashes.getOrInsertComputed(value, () => hashOfObject(value));
}

function hashOfObject(value: object): number {
  if (value instanceof Map || value instanceof LayeredMap || value instanceof Set)
    return unordered(value.entries());
  if (Symbol.iterator in value) return ordered(value as Iterable<unknown>);
  // Only plain objects may get here: `Object.entries` would miss a class instance's private fields.
  assert(value.constructor === Object, 'a class in the image is iterable');
  return unordered(Object.entries(value));
}

function ordered(items: Iterable<unknown>): number {
  const hash = new Hash();
  for (const item of items) hash.number(hashOf(item));
  return hash.value();
}

/**
 * Hashes entries regardless of their order, by adding their hashes. The sum stays below 2^53, so
 * that it is exact.
 */
function unordered(entries: Iterable<readonly [unknown, unknown]>): number {
  let sum = 0;
  for (const entry of entries) sum = (sum + (ordered(entry) % 2 ** 52)) % 2 ** 52;
  return sum;
}

/**
 * A 53-bit hash: two 32-bit lanes of multiply and xor-shift, combined at the end (as in cyrb53).
 */
class Hash {
  #a = 0xdeadbeef | 0;
  #b = 0x41c6ce57 | 0;

  #word(word: number): void {
    this.#a = Math.imul(this.#a ^ word, 2654435761);
    this.#b = Math.imul(this.#b ^ word, 1597334677);
    this.#a ^= this.#a >>> 15;
    this.#b ^= this.#b >>> 13;
  }

  number(value: number): void {
    this.#word(value | 0);
    this.#word(Math.floor(value / 2 ** 32));
  }

  text(text: string): void {
    this.#word(text.length);
    for (let i = 0; i < text.length; i++) this.#word(text.charCodeAt(i));
  }

  value(): number {
    let a = this.#a;
    let b = this.#b;
    a = Math.imul(a ^ (a >>> 16), 2246822507) ^ Math.imul(b ^ (b >>> 13), 3266489909);
    b = Math.imul(b ^ (b >>> 16), 2246822507) ^ Math.imul(a ^ (a >>> 13), 3266489909);
    return 2 ** 32 * (b & 0x1f_ffff) + (a >>> 0);
  }
}
