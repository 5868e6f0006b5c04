/**
 * An object store in a directory, which several processes may share. Each object is written to a
 * file in the folder `.tmp`, synced and renamed. If `.tmp` disappears, the volume was unmounted.
 * Calls then fail, instead of reporting objects as missing or writing into the bare mount point.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, open, readdir, rename, rm, rmdir, stat, unlink } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { PRIVATE_DIRECTORY_MODE, PRIVATE_FILE_MODE } from '@relevo/base/file-modes';
import { StoreError } from '@relevo/base/object-store';
import type { ByteRange, ObjectStore, StoredObject } from '@relevo/base/object-store';
import { fsyncFile, fdatasyncFile } from '../file-sync.ts';
import { allocateUninitializedBytes } from '../memory.ts';
import {
  isValidObjectKey,
  totalLengthOfParts,
  objectNotFoundError,
  runObjectStoreCall,
  objectTooShortError,
} from './calls.ts';
import type { ObjectStoreCallOptions, ObjectStoreOperation } from './calls.ts';
import {
  acquireObjectStoreThreadPoolSlot,
  releaseObjectStoreThreadPoolSlot,
} from './store-threads.ts';

const TIMEOUT_MS = 60_000;
/** A temporary file of this age belongs to a process that has died. */
const STALE_MS = 3_600_000;
/** The most attempts to move a new object into its folder, which a concurrent deletion may have just removed. */
const RENAME_ATTEMPTS_MAX = 10;
const PAGE_KEYS_MAX = 256;
const FOLDERS = { recursive: true, mode: PRIVATE_DIRECTORY_MODE } as const;
const REFUSALS = new Set(['EACCES', 'EPERM', 'EROFS', 'ENOTDIR', 'EEXIST']);

export class DirectoryStore implements ObjectStore {
  readonly location: string;
  readonly #options: ObjectStoreCallOptions;
  readonly #temporary: string;
  #isCreated = false;
  #sweptAtMs = -Infinity;

  constructor(location: string, options: Partial<Omit<ObjectStoreCallOptions, 'location'>> = {}) {
    this.location = location;
    this.#options = { location, timeoutMs: TIMEOUT_MS, ...options };
    this.#temporary = join(location, '.tmp');
  }

  put(key: string, parts: readonly Uint8Array[]): Promise<void> {
    return this.#call('write', key, async (signal) => {
      await this.#prepare();
      const path = join(this.#temporary, randomUUID());
      try {
        await withFile(path, 'wx', async (file) => {
          const { bytesWritten } = await file.writev([...parts]);
          if (bytesWritten < totalLengthOfParts(parts))
            throw new Error('the volume is full: make room');
          await fdatasyncFile(file);
        });
        signal.throwIfAborted();
        await moveFile(path, join(this.location, key));
      } catch (error) {
        await rm(path, { force: true });
        throw error;
      }
      // Sync all parent folders: a concurrent write may have created one without syncing it yet.
      for (const folder of [...this.#foldersOf(key), this.location]) await syncFolder(folder);
    });
  }

  get(key: string, range?: ByteRange): Promise<Uint8Array> {
    const read = async (file: FileHandle): Promise<Uint8Array> => {
      const { position, length } = range ?? { position: 0, length: (await file.stat()).size };
      const bytes = range?.into ?? allocateUninitializedBytes(length);
      for (let filled = 0; filled < length;) {
        const { bytesRead } = await file.read(bytes, filled, length - filled, position + filled);
        if (bytesRead === 0) throw objectTooShortError({ position, length });
        filled += bytesRead;
      }
      return bytes;
    };
    return this.#call('read', key, async () => {
      const bytes = await this.#ifExists(withFile(join(this.location, key), 'r', read));
      if (bytes === undefined) throw objectNotFoundError();
      return bytes;
    });
  }

  async *list(folder: string): AsyncIterable<readonly StoredObject[]> {
    const all = await this.#call('list', folder, () =>
      this.#ifExists(readdir(join(this.location, folder), { withFileTypes: true })),
    );
    const entries = (all ?? []).filter(({ name }) => isValidObjectKey(name));
    const keys = entries.filter((entry) => !entry.isDirectory()).map(({ name }) => folder + name);
    while (keys.length > 0)
      yield await this.#call('list', folder, () => this.#withSizes(keys.splice(0, PAGE_KEYS_MAX)));
    for (const entry of entries)
      if (entry.isDirectory()) yield* this.list(`${folder}${entry.name}/`);
  }

  delete(key: string): Promise<void> {
    return this.#call('delete', key, async () => {
      await this.#ifExists(unlink(join(this.location, key)));
      for (const folder of this.#foldersOf(key)) {
        try {
          await rmdir(folder).catch(unlessMissing);
        } catch {
          // The folder is not empty, so keep it and its parents. Sync it, or a power cut could undo
          // this deletion and bring back a backup whose data objects were deleted afterwards.
          return syncFolder(folder);
        }
      }
      return syncFolder(this.location);
    });
  }

  /** Gets the objects' sizes, skipping deleted ones. It works sequentially, to occupy only one libuv thread. */
  async #withSizes(keys: readonly string[]): Promise<StoredObject[]> {
    const objects: StoredObject[] = [];
    for (const key of keys) {
      const file = await this.#ifExists(stat(join(this.location, key)));
      if (file) objects.push({ key, bytes: file.size });
    }
    return objects;
  }

  /** The folders between an object and the store's directory, the innermost first. */
  #foldersOf(key: string): string[] {
    return [...key.matchAll(/\//g)]
      .map(({ index }) => join(this.location, key.slice(0, index)))
      .toReversed();
  }

  async #prepare(): Promise<void> {
    if (this.#isCreated) await this.#checkMounted();
    else if (await mkdir(this.#temporary, FOLDERS)) await syncFolder(dirname(this.location));
    this.#isCreated = true;
    if (performance.now() - this.#sweptAtMs < STALE_MS) return;
    this.#sweptAtMs = performance.now();
    for (const name of await readdir(this.#temporary)) {
      const path = join(this.#temporary, name);
      const file = await stat(path).catch(unlessMissing);
      if (file && Date.now() - file.mtimeMs > STALE_MS) await rm(path, { force: true });
    }
  }

  async #ifExists<Result>(result: Promise<Result>): Promise<Result | undefined> {
    try {
      return await result;
    } catch (error) {
      unlessMissing(error);
      if (this.#isCreated) await this.#checkMounted();
      return undefined;
    }
  }

  async #checkMounted(): Promise<void> {
    if (await stat(this.#temporary).catch(unlessMissing)) return;
    throw new Error(`${this.#temporary} is gone: mount the volume again, or create that folder`);
  }

  #call<Result>(
    operation: ObjectStoreOperation,
    key: string,
    run: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    return runObjectStoreCall(this.#options, operation, key, async (signal) => {
      await acquireObjectStoreThreadPoolSlot(signal);
      try {
        return await run(signal);
      } catch (error) {
        if (!REFUSALS.has(codeOf(error))) throw error;
        const advice = 'set archive.store to a directory that this user may read and write';
        throw new StoreError('REFUSED', `${errorMessageOf(error)}; ${advice}`);
      } finally {
        releaseObjectStoreThreadPoolSlot();
      }
    });
  }
}

async function withFile<Result>(
  path: string,
  flags: 'r' | 'wx',
  use: (file: FileHandle) => Promise<Result>,
): Promise<Result> {
  const file = await open(path, flags, PRIVATE_FILE_MODE);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

async function moveFile(from: string, to: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await mkdir(dirname(to), FOLDERS);
      return await rename(from, to);
    } catch (error) {
      // Node.js reports a folder that vanishes during `mkdir` as ENOTDIR.
      const isRace = ['ENOENT', 'ENOTDIR'].includes(codeOf(error));
      if (!isRace || attempt === RENAME_ATTEMPTS_MAX) throw error;
    }
  }
}

/** Makes a folder's entries durable. Windows cannot sync a folder, but NTFS journals such changes itself. */
async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  await withFile(path, 'r', fsyncFile).catch(unlessMissing);
}

/** Returns an error's `code`. It avoids `instanceof Error`, which is false for Node's own errors under jest. */
const codeOf = (error: unknown): string =>
  typeof error === 'object' && error !== null && 'code' in error ? String(error.code) : '';

function unlessMissing(error: unknown): undefined {
  if (codeOf(error) !== 'ENOENT') throw error;
}
