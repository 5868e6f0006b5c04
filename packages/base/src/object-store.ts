/** Interfaces for backups and tiered storage: the object store, and the cipher for secrets stored in it. */

/**
 * `NOT_FOUND`: there is no such object. `REFUSED`: the bucket, credentials or permissions are
 * wrong. `DAMAGED`: the object is truncated or corrupt. `UNAVAILABLE`: any other failure, such as a
 * timeout, after which a write or deletion may still take effect.
 */
export type ObjectStoreErrorCode = 'NOT_FOUND' | 'REFUSED' | 'UNAVAILABLE' | 'DAMAGED';

/** A failed object store operation. Its message names the store and the key, but never a credential. */
export class StoreError extends Error {
  override readonly name = 'StoreError';
  readonly code: ObjectStoreErrorCode;
  /** Whether the operation was refused because the bucket's object lock forbids replacing or deleting. */
  readonly isLocked: boolean;

  constructor(
    code: ObjectStoreErrorCode,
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
  /** The number of bytes to read, at least 1. */
  readonly length: number;
  /** An optional buffer of `length` bytes to read into. The store may still write to it after a failed read. */
  readonly into?: Uint8Array | undefined;
}

export interface StoredObject {
  readonly key: string;
  readonly bytes: number;
}

/**
 * A store such as S3. Keys look like `a/b/name`, with parts made of `a-z`, `0-9` and `-`; if `a/b`
 * is a key, `a/b/c` must not be one. Reads and listings see all finished writes and deletions. Each
 * call ends within a bounded time, and rejects only with a StoreError.
 */
export interface ObjectStore {
  /** The store's location as shown in messages: `s3://bucket/prefix`, or a directory. */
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
 * Authenticated encryption. Each call uses the secrets that are currently in the file
 * `archive.secret.file`, and throws an ApiError INVALID_CONFIG if that file cannot be used.
 */
export interface ArchiveCipher {
  encrypt(bytes: Uint8Array): Uint8Array;
  /** Returns the plaintext, or undefined if none of the secrets can decrypt it. */
  decrypt(bytes: Uint8Array): Uint8Array | undefined;
}
