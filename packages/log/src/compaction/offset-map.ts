/**
 * The latest offset of each key in the part of a log that is compacted next. It stores digests
 * instead of keys (`key-digest.ts`), so an entry takes 24 bytes whatever the key. The memory is
 * allocated once and never grows: when the map is full, the rest of the log waits for the next pass.
 *
 * A hash table with linear probing. An offset is stored plus one, because 0 marks a free slot.
 */
import { assert } from '@relevo/base/assert';
import { KeyDigest } from './key-digest.ts';

const ENTRY_BYTES = 24;
/** Above this share of used slots, look-ups become slow. */
const LOAD_MAX = 0.8;

export class OffsetMap {
  readonly #keys: KeyDigest;
  readonly #digests: Int32Array;
  readonly #offsets: Float64Array;
  readonly #slots: number;
  readonly capacity: number;
  #size = 0;

  /** `bytes`: the memory to use, at least a kilobyte. `secret`: 16 random bytes. */
  constructor(bytes: number, secret: Uint8Array) {
    assert(bytes >= 1024, 'the map has at least a kilobyte', { bytes });
    this.#keys = new KeyDigest(secret);
    this.#slots = Math.floor(bytes / ENTRY_BYTES);
    this.capacity = Math.floor(this.#slots * LOAD_MAX);
    this.#digests = new Int32Array(this.#slots * 4);
    this.#offsets = new Float64Array(this.#slots);
  }

  /** The memory for this many keys. */
  static bytesFor(keys: number): number {
    return Math.max(1024, Math.ceil((keys + 1) / LOAD_MAX + 1) * ENTRY_BYTES);
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Notes that the key in `bytes`, from `from` up to `to`, has a record at `offset`. Offsets must
   * come in order. False, and nothing is noted, if the key is new and the map is full.
   */
  put(bytes: Uint8Array, from: number, to: number, offset: number): boolean {
    const slot = this.#find(bytes, from, to);
    if (this.#offsets[slot] === 0) {
      if (this.#size === this.capacity) return false;
      this.#digests.set(this.#keys.digest, slot * 4);
      this.#size++;
    }
    this.#offsets[slot] = offset + 1;
    return true;
  }

  /** The latest offset of the key; -1 if it is not in the map. */
  latest(bytes: Uint8Array, from: number, to: number): number {
    return (this.#offsets[this.#find(bytes, from, to)] ?? 0) - 1;
  }

  /** The slot of the key, or the free one where it belongs. */
  #find(bytes: Uint8Array, from: number, to: number): number {
    this.#keys.compute(bytes, from, to);
    const { digest } = this.#keys;
    const first = digest[0] ?? 0;
    const second = digest[1] ?? 0;
    const third = digest[2] ?? 0;
    const fourth = digest[3] ?? 0;
    const digests = this.#digests;
    let slot = Math.floor(((first >>> 0) / 2 ** 32) * this.#slots);
    while (this.#offsets[slot] !== 0) {
      const at = slot * 4;
      if (
        digests[at] === first &&
        digests[at + 1] === second &&
        digests[at + 2] === third &&
        digests[at + 3] === fourth
      ) {
        return slot;
      }
      slot = slot + 1 === this.#slots ? 0 : slot + 1;
    }
    return slot;
  }
}
