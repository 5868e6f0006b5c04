/** Wraps the operations of all object stores: validates the key, sets a timeout, and throws only StoreErrors. */
import { errorMessageOf } from '@relevo/base/errors';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange } from '@relevo/base/object-store';

export type ObjectStoreOperation = 'write' | 'read' | 'list' | 'delete';

export interface ObjectStoreCallOptions {
  readonly location: string;
  readonly timeoutMs: number;
  /** When this signal fires, all running calls to the object store are aborted. */
  readonly signal?: AbortSignal | undefined;
}

/** Whether a name is a valid object key. Listings skip other names, such as a file manager's own files. */
export const isValidObjectKey = (key: string): boolean => /^[a-z\d-]+(\/[a-z\d-]+)*$/.test(key);

/** Runs one store operation, and rejects at its deadline even if `run` cannot be interrupted. */
export async function runObjectStoreCall<Result>(
  { location, timeoutMs, signal }: ObjectStoreCallOptions,
  operation: ObjectStoreOperation,
  key: string,
  run: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const call = new AbortController();
  const close = (): void => call.abort(signal?.reason);
  const timer = setTimeout(() => call.abort(new Error(`no answer in ${timeoutMs} ms`)), timeoutMs);
  signal?.addEventListener('abort', close);
  try {
    signal?.throwIfAborted();
    if (!isValidObjectKey(operation === 'list' ? `${key}name` : key))
      throw new StoreError('REFUSED', 'a key has only a-z, 0-9 and -, in folders');
    return await new Promise<Result>((resolve, reject) => {
      call.signal.addEventListener('abort', () => reject(call.signal.reason));
      run(call.signal).then(resolve, reject);
    });
  } catch (error) {
    const message = `cannot ${operation} ${location}/${key}: ${errorMessageOf(error)}`;
    if (!(error instanceof StoreError)) throw new StoreError('UNAVAILABLE', message);
    throw new StoreError(error.code, message, { isLocked: error.isLocked });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', close);
  }
}

export const objectNotFoundError = (): StoreError =>
  new StoreError('NOT_FOUND', 'there is no such object');

export const objectTooShortError = ({ position, length }: ByteRange): StoreError =>
  new StoreError(
    'DAMAGED',
    `the object has fewer than ${position + length} bytes; put back an intact copy of it`,
  );

export const totalLengthOfParts = (parts: readonly Uint8Array[]): number =>
  parts.reduce((sum, { length }) => sum + length, 0);
