/** An instance's local copy of one changelog partition. It holds only committed data, so it is valid after a crash. */

/** A write to a store. A null value deletes the key. */
export interface StateStoreWrite {
  readonly key: string;
  readonly value: string | null;
}

export interface ChangelogPosition {
  /** The changelog offset at which restoring resumes. The local store has applied all records below it. */
  readonly offset: number;
  /** The wall-clock time up to which the local store has applied all of the changelog's tombstones. */
  readonly currentMs: number;
}

/** A range of keys with exclusive bounds. Keys are in the order of JavaScript's `<`. */
export interface KeyRange {
  readonly after?: string;
  readonly before?: string;
}

export interface LocalStateStore {
  /** The page size for scans: the most keys that a caller should fetch from this store at once. */
  readonly keysInMemoryMax: number;
  /** The store's position in its changelog, or undefined if nothing was written or `clear` has begun. */
  position(): ChangelogPosition | undefined;
  get(key: string): string | undefined;
  keys(range: KeyRange, countMax: number): Promise<readonly string[]>;
  /** Writes the changes together with the position, atomically and durably. */
  write(changes: readonly StateStoreWrite[], position: ChangelogPosition): Promise<void>;
  clear(): Promise<void>;
}

export type ReadableStore = Pick<LocalStateStore, 'get' | 'keys' | 'keysInMemoryMax'>;

export interface StateStoreBackend {
  /** Identifies this storage for as long as its stores exist. */
  readonly id: string;
  /** Opens the store of a changelog partition. `changelogId` changes if the topic is failed over or restored. */
  open(changelogId: string, partition: number): LocalStateStore;
  /** Tells the storage that the partition has moved to another instance. */
  release(changelogId: string, partition: number): void;
  close(): Promise<void>;
}
