/** Interfaces for backups and tiered storage: the object store, and the cipher for secrets stored in it. */

/**
 * `NOT_FOUND`: there is no such object. `REFUSED`: the bucket, a credential or a right is wrong. `UNAVAILABLE`: anything
 * else, also a timeout; a write or deletion may still happen. `DAMAGED`: the object is too short, or fails a check.
 */
export type StoreErrorCode = 'NOT_FOUND' | 'REFUSED' | 'UNAVAILABLE' | 'DAMAGED';

/** The message names the store and the key, and says what to do. It never contains a credential. */
export class StoreError extends Error {
  override readonly name = 'StoreError';
  readonly code: StoreErrorCode;
  /** With `REFUSED`: a lock of the bucket keeps the object from being replaced or deleted. */
  readonly isLocked: boolean;

  constructor(
    code: StoreErrorCode,
    message: string,
    options?: ErrorOptions & { readonly isLocked?: boolean },
  ) {
    super(message, options);
    this.code = code;
    this.isLocked = options?.isLocked ?? false;
  }
}

export interface ByteRange {
  readonly position: number;
  /** At least 1. */
  readonly length: number;
  /** A buffer of `length` bytes that the result may use. It may still be written to after the read has failed. */
  readonly into?: Uint8Array | undefined;
}

export interface StoredObject {
  readonly key: string;
  readonly bytes: number;
}

/**
 * Keys are folders and a name, joined by `/`, of `a-z`, `0-9` and `-`. No key is the folder of another. Reads and listings
 * see all finished writes and deletions. Each call ends within a bounded time, and rejects only with a StoreError.
 */
export interface ObjectStore {
  /** For messages: `s3://bucket/prefix`, or a path. */
  readonly location: string;
  /**
   * Stores the parts as one object, atomically and durably. An object with that key is replaced,
   * unless the bucket is locked: then the call may be REFUSED.
   */
  put(key: string, parts: readonly Uint8Array[]): Promise<void>;
  /** Reads exactly the given range of an object, or all of it. The caller owns the result. */
  get(key: string, range?: ByteRange): Promise<Uint8Array>;
  /** The objects in a folder (`a/b/`) and in all folders below it, in pages and in any order. */
  list(folder: string): AsyncIterable<readonly StoredObject[]>;
  /** No error if there is no such object. */
  delete(key: string): Promise<void>;
}

/**
 * Authenticated encryption under the secrets that `archive.secret.file` has at each call. A call
 * throws an ApiError INVALID_CONFIG if the file cannot be used.
 */
export interface Cipher {
  encrypt(bytes: Uint8Array): Uint8Array;
  /** Returns the plaintext, or undefined if none of the secrets can decrypt it. */
  decrypt(bytes: Uint8Array): Uint8Array | undefined;
}
