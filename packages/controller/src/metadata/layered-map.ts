/**
 * Cheap copies of the image's large maps. A copy shares the original, which never changes again, and
 * keeps its own changes on top of it. A copy of a copy duplicates only those changes, until there are
 * about √n of them and they are merged. So one change among n entries costs about √n steps, not n.
 * Entries have the same order as in a `Map`.
 */

export interface WritableMap<Key, Value> extends ReadonlyMap<Key, Value> {
  set(key: Key, value: Value): this;
  delete(key: Key): boolean;
}

/** A map with fewer entries is copied in full, instead of sharing its entries with the copy. */
const LAYERED_SIZE_MIN = 256;
const DELETED = Symbol('deleted');

export class LayeredMap<Key, Value> implements WritableMap<Key, Value> {
  readonly #base: ReadonlyMap<Key, Value>;
  /** The keys of `#base` that this map overrides, each with its new value or `DELETED`. */
  readonly #replaced: Map<Key, Value | typeof DELETED>;
  /** The entries that are iterated after those of `#base`: new keys, and keys that were deleted and set again. */
  readonly #appended: Map<Key, Value>;
  size: number;

  private constructor(original: ReadonlyMap<Key, Value>) {
    const layers = isLayered(original) ? original : undefined;
    this.#base = layers ? layers.#base : original;
    this.#replaced = new Map(layers && layers.#replaced);
    this.#appended = new Map(layers && layers.#appended);
    this.size = original.size;
  }

  /** Returns a writable copy; `changes` is the expected number of writes. `original` must not change afterwards. */
  static copyOf<Key, Value>(
    original: ReadonlyMap<Key, Value>,
    changes = 1,
  ): WritableMap<Key, Value> {
    const earlier = isLayered(original) ? original.#replaced.size + original.#appended.size : 0;
    // A copy shares the original map only while few entries differ. The limit is at most a quarter
    // of the entries, because overwritten values in the shared map cannot be garbage-collected.
    const limit = Math.min(2 * Math.sqrt(original.size * changes), original.size / 4);
    if (original.size >= LAYERED_SIZE_MIN && earlier + changes <= limit)
      return new LayeredMap(original);
    const copy = new Map<Key, Value>();
    original.forEach((value, key) => copy.set(key, value));
    return copy;
  }

  get(key: Key): Value | undefined {
    if (this.#appended.has(key)) return this.#appended.get(key);
    const value = (this.#replaced.has(key) ? this.#replaced : this.#base).get(key);
    return value === DELETED ? undefined : value;
  }

  has(key: Key): boolean {
    return this.#appended.has(key) || this.#isInBase(key);
  }

  set(key: Key, value: Value): this {
    if (!this.has(key)) this.size++;
    (this.#isInBase(key) ? this.#replaced : this.#appended).set(key, value);
    return this;
  }

  delete(key: Key): boolean {
    if (!this.has(key)) return false;
    if (!this.#appended.delete(key)) this.#replaced.set(key, DELETED);
    this.size--;
    return true;
  }

  forEach(visit: (value: Value, key: Key, map: this) => void): void {
    this.#base.forEach((value, key) => {
      if (!this.#replaced.has(key)) visit(value, key, this);
      else if (this.#isInBase(key)) visit(this.get(key) as Value, key, this);
    });
    this.#appended.forEach((value, key) => visit(value, key, this));
  }

  *keys(): MapIterator<Key> {
    for (const key of this.#base.keys()) if (this.#replaced.get(key) !== DELETED) yield key;
    yield* this.#appended.keys();
  }

  values(): MapIterator<Value> {
    const values: Value[] = [];
    this.forEach((value) => values.push(value));
    return values.values();
  }

  entries(): MapIterator<[Key, Value]> {
    const entries: [Key, Value][] = [];
    this.forEach((value, key) => entries.push([key, value]));
    return entries.values();
  }

  [Symbol.iterator](): MapIterator<[Key, Value]> {
    return this.entries();
  }

  #isInBase(key: Key): boolean {
    return this.#base.has(key) && this.#replaced.get(key) !== DELETED;
  }
}

const isLayered = <Key, Value>(map: ReadonlyMap<Key, Value>): map is LayeredMap<Key, Value> =>
  map instanceof LayeredMap;
