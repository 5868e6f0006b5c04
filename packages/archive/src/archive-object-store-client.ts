/**
 * A node's access to the object store: it counts the requests, and checks all that it reads. Any
 * client can add objects, but only one with a guard can delete, overwrite or mark (invariant B4).
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore, StoredObject } from '@relevo/base/object-store';
import { RpcError } from '@relevo/base/ports';
import type { RpcMessageCodec, Counter, Crc32c, InjectableIoPorts } from '@relevo/base/ports';
import type { Extent } from '@relevo/rpc/gen/cluster/archive-objects';
import { readRangeFromObjectIndexBackup } from './index-copy.ts';
import { indexCopyKey, redactedObjectsFolder, spareIndexPagesFolder } from './keys.ts';

export interface ArchiveObjectStoreClientDeps extends Pick<
  InjectableIoPorts,
  'metrics' | 'crc32c'
> {
  /** The object store that the setting `archive.store` names. If there is none, all reads and writes fail. */
  readonly objectStore?: ObjectStore | undefined;
}

type Operation = 'put' | 'get' | 'list' | 'delete';

/** Collects the parts of an object that is not stored yet. */
export class ArchiveObjectBuilder {
  readonly key: string;
  readonly parts: Uint8Array[] = [];
  readonly #crc32c: Crc32c;
  length = 0;

  constructor(key: string, crc32c: Crc32c) {
    this.key = key;
    this.#crc32c = crc32c;
  }

  add(bytes: Uint8Array): Extent {
    const position = this.length;
    this.parts.push(bytes);
    this.length += bytes.length;
    return { key: this.key, position, length: bytes.length, crc: this.#crc32c(bytes) };
  }
}

export type UnstoredArchiveObject = Pick<ArchiveObjectBuilder, 'key' | 'parts'>;

export class ArchiveObjectStoreClient {
  /** Where the object store is; empty if this node has none. */
  readonly location: string;
  readonly crc32c: Crc32c;
  readonly #deps: ArchiveObjectStoreClientDeps;
  readonly #guard: (() => Promise<void>) | undefined;
  readonly #store: ObjectStore | undefined;
  readonly #requests: Readonly<Record<Operation, Counter>>;
  readonly #errors: Readonly<Record<StoreError['code'], Counter>>;
  readonly #uploaded: Counter;
  readonly #downloaded: Counter;

  constructor(deps: ArchiveObjectStoreClientDeps, guard?: () => Promise<void>) {
    const { objectStore, metrics, crc32c } = deps;
    this.#deps = deps;
    this.#guard = guard;
    this.location = objectStore?.location ?? '';
    this.crc32c = crc32c;
    this.#store = objectStore;
    const requests = (operation: Operation): Counter =>
      metrics.counter('relevo_archive_requests_total', 'Requests to the object store.', {
        operation,
      });
    const errors = (code: string): Counter =>
      metrics.counter(
        'relevo_archive_errors_total',
        'Failed requests to the object store, and objects that were damaged or missing.',
        { code },
      );
    this.#requests = {
      put: requests('put'),
      get: requests('get'),
      list: requests('list'),
      delete: requests('delete'),
    };
    this.#errors = {
      NOT_FOUND: errors('NOT_FOUND'),
      REFUSED: errors('REFUSED'),
      UNAVAILABLE: errors('UNAVAILABLE'),
      DAMAGED: errors('DAMAGED'),
    };
    this.#uploaded = metrics.counter(
      'relevo_archive_uploaded_bytes_total',
      'Bytes written to the object store.',
    );
    this.#downloaded = metrics.counter(
      'relevo_archive_downloaded_bytes_total',
      'Bytes read from the object store.',
    );
  }

  /** Returns a client that deletes, overwrites and marks, each time after `guard` has resolved. */
  guardedBy(guard: () => Promise<void>): ArchiveObjectStoreClient {
    return new ArchiveObjectStoreClient(this.#deps, guard);
  }

  /** Adds an object under a key that no other content ever has. */
  async put({ key, parts }: UnstoredArchiveObject): Promise<void> {
    await this.#request('put', (store) => store.put(key, parts));
    for (const { length } of parts) this.#uploaded.add(length);
  }

  /** Stores an object unless its key is taken, because some buckets refuse to replace one. */
  async putIfAbsent(object: UnstoredArchiveObject): Promise<void> {
    if ((await this.find(object.key)) === undefined) await this.put(object);
  }

  /** Stores an object that changes what others mean, such as the marker of an erased topic. */
  async mark(object: UnstoredArchiveObject): Promise<void> {
    await this.#passGuard();
    await this.putIfAbsent(object);
  }

  /** Reads a whole object without verifying a checksum. Returns undefined if it does not exist. */
  find(key: string): Promise<Uint8Array | undefined> {
    return this.#request('get', (store) => unlessMissing(this.#get(store, key)));
  }

  /** Reads a byte range of an object and verifies its CRC. Falls back to a copy if it is missing or damaged. */
  async read(extent: Extent | undefined, into?: Uint8Array): Promise<Uint8Array> {
    if (extent === undefined || extent.length === 0) return new Uint8Array(0);
    try {
      return await this.#readExtent(extent, into);
    } catch (error) {
      const copy = isObjectMissingOrDamaged(error)
        ? await undefinedIfObjectLost(this.#readCopy(extent))
        : undefined;
      if (copy !== undefined) return copy;
      if (error instanceof StoreError && error.code === 'NOT_FOUND') this.#errors.NOT_FOUND.add(1);
      throw error;
    }
  }

  async decode<Message>(
    extent: Extent | undefined,
    codec: RpcMessageCodec<Message>,
  ): Promise<Message> {
    return codec.decode(await this.read(extent));
  }

  /** Returns an index page's bytes if exactly one of its stored copies is intact; otherwise undefined. */
  async onlyCopyOf(page: Extent): Promise<Uint8Array | undefined> {
    let only = await undefinedIfObjectLost(this.#readExtent(page));
    for await (const bytes of this.#copiesOfPage(page)) {
      if (only !== undefined) return undefined;
      only = bytes;
    }
    return only;
  }

  async *list(folder: string): AsyncGenerator<readonly StoredObject[]> {
    let pages: AsyncIterator<readonly StoredObject[]> | undefined;
    for (;;) {
      const next = await this.#request('list', (store) =>
        (pages ??= store.list(folder)[Symbol.asyncIterator]()).next(),
      );
      if (next.done === true) return;
      yield next.value;
    }
  }

  /** Lists a folder of the object store, sorted by name. The whole listing is held in memory. */
  async names(folder: string): Promise<string[]> {
    const names: string[] = [];
    for await (const page of this.list(folder))
      for (const { key } of page) names.push(key.slice(folder.length));
    // Skip the files that file managers and sync tools leave in a directory.
    return names.filter((name) => /^[\da-f-]+$/.test(name)).sort();
  }

  async delete(key: string): Promise<void> {
    await this.#passGuard();
    await this.#request('delete', (store) => store.delete(key));
  }

  damaged(key: string, why: string): StoreError {
    this.#errors.DAMAGED.add(1);
    const what = `the object ${key} in ${this.location} is damaged (${why})`;
    return new StoreError('DAMAGED', `${what}: put an intact copy in its place`);
  }

  #passGuard(): Promise<void> {
    return defined(this.#guard, 'the guard of a client that deletes')();
  }

  async #readExtent(
    { key, position, length, crc }: Extent,
    into?: Uint8Array,
  ): Promise<Uint8Array> {
    const bytes = await this.#request('get', (store) =>
      this.#get(store, key, { position, length, into }),
    );
    if (this.crc32c(bytes) === crc) return bytes;
    throw this.damaged(key, `the checksum of the part at byte ${position} is wrong`);
  }

  async #readCopy(extent: Extent): Promise<Uint8Array | undefined> {
    if (extent.key.includes('/tails/')) {
      const folder = redactedObjectsFolder(extent.key);
      const name = (await this.names(folder)).at(-1);
      return name === undefined ? undefined : this.#readExtent({ ...extent, key: folder + name });
    }
    if (!extent.key.includes('/ranges/')) return undefined;
    for await (const bytes of this.#copiesOfPage(extent)) return bytes;
    return undefined;
  }

  /** Yields each intact backup copy of an index page. */
  async *#copiesOfPage(page: Extent): AsyncGenerator<Uint8Array> {
    const copy = await this.find(indexCopyKey(page.key));
    const bytes = copy && readRangeFromObjectIndexBackup(copy, page);
    if (bytes && this.crc32c(bytes) === page.crc) yield bytes;
    const folder = spareIndexPagesFolder(page.key, page.position);
    for (const name of await this.names(folder)) {
      const spare = await this.find(folder + name);
      if (spare && this.crc32c(spare) === page.crc) yield spare;
    }
  }

  async #get(store: ObjectStore, key: string, range?: ByteRange): Promise<Uint8Array> {
    const bytes = await store.get(key, range);
    this.#downloaded.add(bytes.length);
    return bytes;
  }

  async #request<Result>(
    operation: Operation,
    send: (store: ObjectStore) => Promise<Result>,
  ): Promise<Result> {
    try {
      if (this.#store === undefined)
        throw new StoreError(
          'REFUSED',
          'this node has no archive.store: set the same on all nodes',
        );
      this.#requests[operation].add(1);
      return await send(this.#store);
    } catch (error) {
      // Do not count NOT_FOUND as an error yet, because the object may have a backup copy.
      if (error instanceof StoreError && error.code !== 'NOT_FOUND')
        this.#errors[error.code].add(1);
      throw error;
    }
  }
}

/** Whether trying again cannot help, because an object is missing or damaged. */
export const isObjectMissingOrDamaged = (error: unknown): error is StoreError =>
  error instanceof StoreError && (error.code === 'NOT_FOUND' || error.code === 'DAMAGED');

export const undefinedIfObjectLost = <Result>(work: Promise<Result>): Promise<Result | undefined> =>
  work.catch((error: unknown) => {
    if (isObjectMissingOrDamaged(error)) return undefined;
    throw error;
  });

const unlessMissing = <Result>(work: Promise<Result>): Promise<Result | undefined> =>
  work.catch((error: unknown) => {
    if (error instanceof StoreError && error.code === 'NOT_FOUND') return undefined;
    throw error;
  });

export const archiveUnavailableError = (message: string): ApiError =>
  new ApiError('ARCHIVE_UNAVAILABLE', message);

/** Returns the message of an expected error (StoreError, ApiError or RpcError). Rethrows any other error. */
export function errorMessageOrRethrow(error: unknown): string {
  if (error instanceof StoreError || error instanceof ApiError || error instanceof RpcError)
    return error.message;
  throw error;
}

/** Runs `work` for at most `width` items at a time. After a failure it starts no more. */
export async function runWithConcurrencyLimit<Item>(
  items: Iterable<Item>,
  work: (item: Item) => Promise<unknown>,
  width = 16,
): Promise<void> {
  // All workers take items from one generator. If a worker throws, its `for` loop closes the
  // generator, which stops the other workers too.
  const shared = (function* (): Generator<Item> {
    yield* items;
  })();
  const worker = async (): Promise<void> => {
    for (const item of shared) await work(item);
  };
  await Promise.all(Array.from({ length: width }, worker));
}
