/**
 * Waiting requests: produces wait for the high watermark, fetches for new records.
 *
 * Progress wakes them at a cost that does not depend on the number of waiting requests. Deadlines
 * are checked in one sweep when the earliest known one may have passed; most requests finish long
 * before, and finished ones cost nothing.
 */
import { assert } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';

interface WaitingProduce<Value> {
  readonly endOffset: Offset;
  readonly deadlineMs: number;
  readonly value: Value;
}

/** The queue's array is compacted after this many entries were removed from its front. */
const COMPACT_AFTER = 1024;

/** The waiting produces of one partition, ordered by offset. */
export class ProducePurgatory<Value> {
  #queue: (WaitingProduce<Value> | undefined)[] = [];
  #head = 0;
  #earliestMs = Infinity;

  get size(): number {
    return this.#queue.length - this.#head;
  }

  /** Nothing expires before this time; Infinity if nothing waits. */
  get earliestDeadlineMs(): number {
    return this.size === 0 ? Infinity : this.#earliestMs;
  }

  /**
   * The produce is acknowledged when the watermark reaches `endOffset`. Usually that is the largest
   * offset so far. Only the repeat of an earlier batch has a smaller one, so it is inserted in
   * order.
   */
  add(endOffset: Offset, deadlineMs: number, value: Value): void {
    this.#earliestMs = this.size === 0 ? deadlineMs : Math.min(this.#earliestMs, deadlineMs);
    const entry = { endOffset, deadlineMs, value };
    let at = this.#queue.length;
    this.#queue.push(entry);
    while (at > this.#head) {
      const before = this.#queue[at - 1];
      if (before === undefined || before.endOffset <= endOffset) break;
      this.#queue[at] = before;
      this.#queue[--at] = entry;
    }
  }

  /** Removes all produces that wait for offsets up to `watermark`, in order. */
  takeUpTo(watermark: Offset, done: (value: Value, endOffset: Offset) => void): void {
    for (;;) {
      const first = this.#queue[this.#head];
      if (first === undefined || first.endOffset > watermark) return;
      this.#queue[this.#head] = undefined;
      this.#head += 1;
      if (this.#head === this.#queue.length) {
        this.#queue = [];
        this.#head = 0;
      } else if (this.#head >= COMPACT_AFTER) {
        this.#queue = this.#queue.slice(this.#head);
        this.#head = 0;
      }
      done(first.value, first.endOffset);
    }
  }

  /** Removes all produces whose deadlines have passed. */
  expire(nowMs: number, done: (value: Value, endOffset: Offset) => void): void {
    if (nowMs < this.earliestDeadlineMs) return;
    const kept: WaitingProduce<Value>[] = [];
    const gone: WaitingProduce<Value>[] = [];
    this.#earliestMs = Infinity;
    for (const entry of this.#queue) {
      if (entry === undefined) continue;
      if (entry.deadlineMs <= nowMs) {
        gone.push(entry);
        continue;
      }
      kept.push(entry);
      this.#earliestMs = Math.min(this.#earliestMs, entry.deadlineMs);
    }
    this.#queue = kept;
    this.#head = 0;
    for (const entry of gone) done(entry.value, entry.endOffset);
  }

  /** Removes everything, because leadership was lost or the broker stops. */
  drain(done: (value: Value, endOffset: Offset) => void): void {
    const all = this.#queue.slice(this.#head);
    this.#queue = [];
    this.#head = 0;
    for (const entry of all) if (entry !== undefined) done(entry.value, entry.endOffset);
  }
}

/** A waiting fetch. The purgatory updates `missingBytes`. */
export interface WaitingFetch<Key> {
  /** The partitions that the fetch waits for. */
  readonly keys: readonly Key[];
  /** The fetch is woken after this many more readable bytes; at least 1. */
  missingBytes: number;
  readonly deadlineMs: number;
}

/** The waiting fetches of a broker, by partition. */
export class FetchPurgatory<Key, Fetch extends WaitingFetch<Key>> {
  readonly #byKey = new Map<Key, Set<Fetch>>();
  readonly #all = new Set<Fetch>();
  #earliestMs = Infinity;

  get size(): number {
    return this.#all.size;
  }

  /** Nothing expires before this time; Infinity if nothing waits. */
  get earliestDeadlineMs(): number {
    return this.#all.size === 0 ? Infinity : this.#earliestMs;
  }

  add(fetch: Fetch): void {
    assert(fetch.missingBytes >= 1, 'only a fetch without enough bytes waits');
    this.#earliestMs =
      this.#all.size === 0 ? fetch.deadlineMs : Math.min(this.#earliestMs, fetch.deadlineMs);
    this.#all.add(fetch);
    for (const key of fetch.keys) {
      this.#byKey.getOrInsertComputed(key, () => new Set()).add(fetch);
    }
  }

  /**
   * Removes a fetch that was answered or whose caller is gone. Returns false if it was not waiting.
   */
  remove(fetch: Fetch): boolean {
    if (!this.#all.delete(fetch)) return false;
    for (const key of fetch.keys) {
      const waiting = this.#byKey.get(key);
      waiting?.delete(fetch);
      if (waiting?.size === 0) this.#byKey.delete(key);
    }
    return true;
  }

  /**
   * Reports that `bytes` more bytes are readable in the partition `key`. Removes the waiting
   * fetches that now have their minimum size, and passes each to `done`.
   */
  onBytesReadable(key: Key, bytes: number, done: (fetch: Fetch) => void): void {
    const waiting = this.#byKey.get(key);
    if (waiting === undefined) return;
    for (const fetch of [...waiting]) {
      fetch.missingBytes -= bytes;
      if (fetch.missingBytes > 0) continue;
      this.remove(fetch);
      done(fetch);
    }
  }

  /** Removes all fetches that wait for `key`, because it has another leader or was deleted. */
  wake(key: Key, done: (fetch: Fetch) => void): void {
    this.onBytesReadable(key, Infinity, done);
  }

  /** Removes all fetches whose deadlines have passed. */
  expire(nowMs: number, done: (fetch: Fetch) => void): void {
    if (nowMs < this.earliestDeadlineMs) return;
    this.#earliestMs = Infinity;
    for (const fetch of [...this.#all]) {
      if (fetch.deadlineMs > nowMs) {
        this.#earliestMs = Math.min(this.#earliestMs, fetch.deadlineMs);
        continue;
      }
      this.remove(fetch);
      done(fetch);
    }
  }
}
