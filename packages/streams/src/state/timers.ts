/**
 * Keeps timers in the state store, so that they are committed with the state. A timer's key is `@`,
 * its time as 11 digits in base 36, and a name, so keys sort by time. Closed windows that wait to
 * expire use the same format with the prefix `#`.
 *
 * An in-memory heap caches the earliest keys, and is refilled from the store when it is empty. It
 * may hold duplicates and deleted timers, so each key is checked against the store before it fires.
 */
import TinyQueue from 'tinyqueue';
import type { TaskStateStore } from './store.ts';

export const TIMER_KEY_PREFIX = '@';
export const CLOSED_WINDOW_PREFIX = '#';
const NAME_AT = 12;
const RECENT_PREFIXES_MAX = 1024;

/** Caches the key prefix of each time, because many timers share a time and base 36 is slow to format. */
const recentPrefixes = new Map<number, string>();

export function timerKey(timeMs: number, name: string): string {
  let prefix = recentPrefixes.get(timeMs);
  if (prefix === undefined) {
    if (recentPrefixes.size === RECENT_PREFIXES_MAX) recentPrefixes.clear();
    prefix = TIMER_KEY_PREFIX + timeMs.toString(36).padStart(NAME_AT - 1, '0');
    recentPrefixes.set(timeMs, prefix);
  }
  return prefix + name;
}

export const closedWindowKey = (timeMs: number, name: string): string =>
  CLOSED_WINDOW_PREFIX + timerKey(timeMs, name).slice(1);

export const timeOfTimerKey = (key: string): number => parseInt(key.slice(1, NAME_AT), 36);
export const nameOfTimerKey = (key: string): string => key.slice(NAME_AT);

export class StateStoreTimers {
  readonly #store: TaskStateStore;
  #heap = new TinyQueue<string>();
  readonly #prefix: string;
  readonly #end: string;
  #horizon: string;
  #isLoading = false;
  /** Caches the earliest timer's key and parsed time, which are needed after each record. */
  #first = { key: '', timeMs: 0 };

  constructor(store: TaskStateStore, prefix: string = TIMER_KEY_PREFIX) {
    this.#prefix = this.#horizon = prefix;
    this.#end = String.fromCharCode(prefix.charCodeAt(0) + 1);
    this.#store = store;
  }

  /** Whether `load` must finish before `next` can find the next timer. */
  get needsLoad(): boolean {
    return this.#isLoading || (this.#heap.length === 0 && this.#horizon !== this.#end);
  }

  set(key: string, value: unknown): void {
    const isNew = !this.#store.has(key);
    this.#store.set(key, value);
    if (!isNew || key > this.#horizon) return;
    this.#heap.push(key);
    if (!this.#isLoading && this.#heap.length > 2 * this.#store.local.keysInMemoryMax)
      this.#lowerHorizon();
  }

  /** Returns the store key of the earliest timer that is due at `timeMs`, without removing the timer. */
  next(timeMs: number): string | undefined {
    if (this.#isLoading) return undefined;
    for (let key = this.#heap.peek(); key !== undefined; key = this.#heap.peek()) {
      if (key !== this.#first.key) this.#first = { key, timeMs: timeOfTimerKey(key) };
      if (this.#first.timeMs > timeMs) return undefined;
      if (this.#store.has(key)) return key;
      this.#heap.pop();
    }
    return undefined;
  }

  async load(): Promise<void> {
    const { local } = this.#store;
    const after = this.#horizon;
    // The heap normally caches only the timers up to the key `#horizon`. While we read the store,
    // let it accept all timers, because the read may miss one that is set in the meantime.
    this.#isLoading = true;
    this.#horizon = this.#end;
    for (const key of this.#store.recentKeys())
      if (key > after && key < this.#end) this.#heap.push(key);
    for (const key of await local.keys({ after, before: this.#end }, local.keysInMemoryMax))
      this.#heap.push(key);
    this.#isLoading = false;
    if (this.#heap.length >= local.keysInMemoryMax) this.#lowerHorizon();
  }

  #lowerHorizon(): void {
    const earliest = this.#heap.data.toSorted().slice(0, this.#store.local.keysInMemoryMax);
    this.#horizon = earliest.at(-1) ?? this.#prefix;
    this.#heap = new TinyQueue(earliest);
  }
}
