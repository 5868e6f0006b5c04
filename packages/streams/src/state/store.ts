/**
 * One operator's state store in one task. A read tries three layers in this order:
 *
 *   entries used since the last checkpoint, entries being committed, the committed local store
 *
 * Each checkpoint writes only a key's final value, and only if that value has changed.
 */
import { assert } from '@relevo/base/assert';
import { decodeStoredValue, encodeStoredValue } from '../values.ts';
import type { StateStoreWrite, LocalStateStore } from './local-store.ts';
import { CachedStateValueCopy } from './snapshot.ts';

/** A value in the store's cache: encoded text, a plain number, a deep copy, or undefined for a missing key. */
type Encoded = string | number | CachedStateValueCopy | undefined;

interface Cell {
  readonly key: string;
  readonly before: Encoded;
  current: Encoded;
}

export interface StateStoreGrowthAndErrorHooks {
  /** Reports that about `bytes` more memory is held until the next checkpoint. */
  grow(bytes: number): void;
  /** Stops the task with this error, regardless of `onError`. */
  stop(error: unknown): void;
}

const CELL_BYTES = 120;

export class TaskStateStore {
  readonly local: LocalStateStore;
  readonly #owner: StateStoreGrowthAndErrorHooks;
  #cells = new Map<string, Cell>();
  /** The entries used before the last checkpoint, kept as a cache because they are likely to be used again. */
  #previousCells: ReadonlyMap<string, Cell> | undefined;
  #isApplied = true;
  /** The cell that was used last, cached because most writes follow a read of the same key. */
  #lastCell: Cell | undefined;

  constructor(local: LocalStateStore, owner: StateStoreGrowthAndErrorHooks) {
    this.local = local;
    this.#owner = owner;
  }

  /** Returns a copy of the key's value. The type `Value` is not checked. */
  get<Value = unknown>(key: string): Value | undefined {
    const { current } = this.#cell(key);
    if (typeof current === 'object') return current.value() as Value;
    return (typeof current === 'string' ? decodeStoredValue(current) : current) as
      | Value
      | undefined;
  }

  has(key: string): boolean {
    return this.#cell(key).current !== undefined;
  }

  /** Sets the key's value, or deletes the key if `value` is undefined. Throws if the value cannot be stored. */
  set(key: string, value: unknown): void {
    const cell = this.#cell(key);
    const isBare = value === undefined || (typeof value === 'number' && Number.isFinite(value));
    const next = isBare ? value : (CachedStateValueCopy.of(value) ?? encodeStoredValue(value));
    this.#owner.grow(sizeOf(next) - (cell.current === cell.before ? 0 : sizeOf(cell.current)));
    cell.current = next;
  }

  /** Yields the recently used keys, which include all keys that the local store does not have yet. */
  *recentKeys(): Generator<string> {
    for (const cells of [this.#cells, (!this.#isApplied && this.#previousCells) || []]) {
      for (const [key, { current }] of cells) if (current !== undefined) yield key;
    }
  }

  /** Returns the writes since the last call, for a commit. Call `applied` once the local store has them too. */
  seal(): StateStoreWrite[] {
    assert(this.#isApplied, 'a task has one checkpoint at a time');
    const changes: StateStoreWrite[] = [];
    for (const { key, before, current } of this.#cells.values()) {
      if (current === before) continue;
      const value = textOf(current);
      if (value !== textOf(before)) changes.push({ key, value });
    }
    this.#previousCells = this.#cells;
    this.#isApplied = false;
    this.#cells = new Map();
    this.#lastCell = undefined;
    return changes;
  }

  applied(): void {
    this.#isApplied = true;
  }

  #cell(key: string): Cell {
    if (this.#lastCell?.key !== key) this.#lastCell = this.#cells.get(key) ?? this.#load(key);
    return this.#lastCell;
  }

  #load(key: string): Cell {
    const sealed = this.#previousCells?.get(key);
    let current = sealed?.current;
    try {
      if (sealed === undefined) current = this.local.get(key);
    } catch (error) {
      this.#owner.stop(error);
      throw error;
    }
    const cell = { key, before: current, current };
    this.#cells.set(key, cell);
    this.#owner.grow(CELL_BYTES + key.length + sizeOf(current));
    return cell;
  }
}

const sizeOf = (value: Encoded): number =>
  typeof value === 'string' ? value.length : typeof value === 'object' ? value.bytes : 0;

const textOf = (value: Encoded): string | null => value?.toString() ?? null;
