/** An instance's copy of one partition of a changelog. It holds committed entries only, so a crash never spoils it. */

/** Null deletes the key. */
export interface Change {
  readonly key: string;
  readonly value: string | null;
}

export interface ChangelogPosition {
  /** The copy has all changes below this offset, and perhaps more. */
  readonly offset: number;
  /** It lacks no deletion from before this time, ms since 1970. */
  readonly currentMs: number;
}

/** Without the limits themselves. Keys are in the order of JavaScript's `<`. */
export interface KeyRange {
  readonly after?: string;
  readonly before?: string;
}

export interface LocalStore {
  /** How many keys a reader should ask for at once. */
  readonly keysInMemoryMax: number;
  /** Undefined: nothing was written, or `clear` has begun. */
  position(): ChangelogPosition | undefined;
  get(key: string): string | undefined;
  keys(range: KeyRange, countMax: number): Promise<readonly string[]>;
  /** Atomic and durable. */
  write(changes: readonly Change[], position: ChangelogPosition): Promise<void>;
  clear(): Promise<void>;
}

export type ReadableStore = Pick<LocalStore, 'get' | 'keys' | 'keysInMemoryMax'>;

/** All local stores of an instance. */
export interface Storage {
  /** Stays as long as the stores do. */
  readonly id: string;
  /** `changelogId` differs for each timeline of a topic. */
  open(changelogId: string, partition: number): LocalStore;
  /** The partition has gone to another instance. */
  release(changelogId: string, partition: number): void;
  close(): Promise<void>;
}
