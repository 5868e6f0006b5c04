import { randomUUID } from 'node:crypto';
import type {
  StateStoreWrite,
  ChangelogPosition,
  KeyRange,
  LocalStateStore,
  StateStoreBackend,
} from './local-store.ts';

export class InMemoryStateStoreBackend implements StateStoreBackend {
  readonly id: string = randomUUID().slice(0, 8);
  readonly #stores = new Map<string, MemoryStore>();
  readonly #keysInMemoryMax: number;

  constructor(keysInMemoryMax: number = Infinity) {
    this.#keysInMemoryMax = keysInMemoryMax;
  }

  open(changelogId: string, partition: number): LocalStateStore {
    const name = `${changelogId}/${partition}`;
    return this.#stores.getOrInsertComputed(name, () => new MemoryStore(this.#keysInMemoryMax));
  }

  release(changelogId: string, partition: number): void {
    this.#stores.delete(`${changelogId}/${partition}`);
  }

  async close(): Promise<void> {
    this.#stores.clear();
  }
}

export function keysInRange(
  keys: Iterable<string>,
  { after, before }: KeyRange,
  countMax: number,
): string[] {
  const isInRange = (key: string): boolean =>
    (after === undefined || key > after) && (before === undefined || key < before);
  return [...keys].filter(isInRange).sort().slice(0, countMax);
}

class MemoryStore implements LocalStateStore {
  readonly keysInMemoryMax: number;
  readonly #entries = new Map<string, string>();
  #position: ChangelogPosition | undefined;

  constructor(keysInMemoryMax: number) {
    this.keysInMemoryMax = keysInMemoryMax;
  }

  position(): ChangelogPosition | undefined {
    return this.#position;
  }

  get(key: string): string | undefined {
    return this.#entries.get(key);
  }

  async keys(range: KeyRange, countMax: number): Promise<readonly string[]> {
    return keysInRange(this.#entries.keys(), range, countMax);
  }

  async write(changes: readonly StateStoreWrite[], position: ChangelogPosition): Promise<void> {
    for (const { key, value } of changes) {
      if (value === null) this.#entries.delete(key);
      else this.#entries.set(key, value);
    }
    this.#position = position;
  }

  async clear(): Promise<void> {
    this.#position = undefined;
    this.#entries.clear();
  }
}
