/**
 * A priority queue for deadlines that are often postponed, such as session timeouts. Postponing
 * takes constant time, because the heap entry is updated only when its old time is reached.
 */
interface Deadline {
  atMs: number;
  /** The time under which this deadline is stored in the heap; never later than `atMs`. */
  queuedMs: number;
}

interface Queued<Key> {
  readonly key: Key;
  atMs: number;
}

export class DeadlineQueue<Key> {
  readonly #deadlines = new Map<Key, Deadline>();
  /** A binary min-heap by time. Stale entries, whose time differs from the key's `queuedMs`, are skipped. */
  readonly #heap: Queued<Key>[] = [];
  readonly #isFirst: ((key: Key, other: Key) => boolean) | undefined;

  /** `isFirst` orders keys with the same deadline. Default: any order. */
  constructor(isFirst?: (key: Key, other: Key) => boolean) {
    this.#isFirst = isFirst;
  }

  get size(): number {
    return this.#deadlines.size;
  }

  /** Replaces the deadline of the key. */
  set(key: Key, atMs: number): void {
    const deadline = this.#deadlines.get(key);
    if (deadline === undefined) {
      this.#deadlines.set(key, { atMs, queuedMs: atMs });
      this.#push({ key, atMs });
    } else {
      deadline.atMs = atMs;
      if (atMs < deadline.queuedMs) {
        deadline.queuedMs = atMs;
        this.#push({ key, atMs });
      }
    }
  }

  get(key: Key): number | undefined {
    return this.#deadlines.get(key)?.atMs;
  }

  delete(key: Key): void {
    this.#deadlines.delete(key);
  }

  clear(): void {
    this.#deadlines.clear();
    this.#heap.length = 0;
  }

  /** Returns when to check for expired deadlines next. The time can be too early, but never too late. */
  nextMs(): number | undefined {
    for (let top = this.#heap[0]; top !== undefined; top = this.#heap[0]) {
      if (this.#deadlines.get(top.key)?.queuedMs === top.atMs) return top.atMs;
      this.#pop();
    }
    return undefined;
  }

  /** The key with the earliest deadline. It stays in the queue. */
  first(): Key | undefined {
    while (this.nextMs() !== undefined) {
      const [top] = this.#heap;
      const deadline = top && this.#deadlines.get(top.key);
      if (deadline === undefined || deadline.atMs === deadline.queuedMs) return top?.key;
      const entry = this.#pop();
      deadline.queuedMs = deadline.atMs;
      entry.atMs = deadline.atMs;
      this.#push(entry);
    }
    return undefined;
  }

  /** Removes and returns a key whose deadline has passed. */
  takeExpired(nowMs: number): Key | undefined {
    for (let next = this.nextMs(); next !== undefined && next <= nowMs; next = this.nextMs()) {
      const { key } = this.#pop();
      const deadline = this.#deadlines.get(key);
      if (deadline === undefined) continue;
      if (deadline.atMs <= nowMs) {
        this.#deadlines.delete(key);
        return key;
      }
      deadline.queuedMs = deadline.atMs;
      this.#push({ key, atMs: deadline.atMs });
    }
    return undefined;
  }

  #isBefore(entry: Queued<Key>, other: Queued<Key>): boolean {
    if (entry.atMs !== other.atMs) return entry.atMs < other.atMs;
    return this.#isFirst?.(entry.key, other.key) === true;
  }

  #push(entry: Queued<Key>): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(entry);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent];
      if (above === undefined || !this.#isBefore(entry, above)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = entry;
  }

  #pop(): Queued<Key> {
    const heap = this.#heap;
    const [top] = heap;
    const last = heap.pop();
    if (top === undefined || last === undefined) throw new RangeError('the heap is empty');
    if (heap.length === 0) return top;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      const left = heap[child];
      if (left === undefined) break;
      let least = left;
      const right = heap[child + 1];
      if (right !== undefined && this.#isBefore(right, left)) {
        least = right;
        child++;
      }
      if (!this.#isBefore(least, last)) break;
      heap[at] = least;
      at = child;
    }
    heap[at] = last;
    return top;
  }
}
