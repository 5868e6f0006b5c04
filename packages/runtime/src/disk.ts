/**
 * Implements the `Disk` interface with `node:fs`. Writes, truncations and directory changes are
 * synchronous, as they only touch the page cache. Methods that return a promise use the thread
 * pool.
 */
import {
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsync,
  fsyncSync,
  ftruncateSync,
  futimesSync,
  close as closeCallback,
  mkdir,
  mkdirSync,
  open as openCallback,
  openSync,
  read as readCallback,
  readSync,
  readdirSync,
  renameSync,
  rmSync,
  statfsSync,
  unlinkSync,
  write as writeCallback,
  writeSync,
} from 'node:fs';
import { open, rename } from 'node:fs/promises';
import { devNull } from 'node:os';
import { dirname } from 'node:path';
import { PRIVATE_DIRECTORY_MODE } from '@relevo/base/file-modes';
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskFile, ReplaceFileOffEventLoop } from '@relevo/base/ports';
import { LOST_AND_FOUND_DIRECTORY_NAME } from './data-entries.ts';
import { lockDirectory } from './directory-lock.ts';
import { diskErrorFrom } from './disk-error.ts';
import { fsyncFile, fdatasyncFile } from './file-sync.ts';
import { allocateUninitializedBytes } from './memory.ts';
import { GradualFileDeleter } from './space-freer.ts';
import { FsyncThread } from './sync-thread.ts';

const MODES = {
  create: constants.O_RDWR | constants.O_CREAT,
  existing: constants.O_RDWR,
  readOnly: constants.O_RDONLY,
} as const;

/** Only the broker writes its files. Its group may read them, for backups. */
const FILE_MODE = 0o640;

/** Linux reads at most 2^31 bytes minus one page per call. */
const IO_BYTES_MAX = 2 ** 30;

/** The descriptors of all open `NodeFile`s, each with its inode once that has been looked up. */
const openFiles = new Map<number, number | undefined>();

const syncThread = new FsyncThread();

/** How many files of all disks of this process are open. */
export const openFileCount = (): number => openFiles.size;

/** Called after each open of a file. */
export const fileOpenListeners: Set<() => void> = new Set();

function isInUse(inode: number): boolean {
  for (const [fd, known] of openFiles) {
    const found = known ?? fstatSync(fd).ino;
    openFiles.set(fd, found);
    if (found === inode) return true;
  }
  return false;
}

function attempt<Result>(action: string, path: string, run: () => Result): Result {
  try {
    return run();
  } catch (thrown) {
    throw diskErrorFrom(thrown, action, path);
  }
}

class NodeFile implements DiskFile {
  readonly path: string;
  readonly #fd: number;
  /** The number of asynchronous operations in progress on this file. Closing the descriptor waits for them. */
  #pending = 0;
  #closed = false;

  constructor(path: string, fd: number) {
    this.path = path;
    this.#fd = fd;
    openFiles.set(fd, undefined);
    for (const listener of fileOpenListeners) listener();
  }

  #requireOpenFd(action: string): number {
    if (this.#closed) throw new DiskError('IO', this.path, `cannot ${action} ${this.path}: closed`);
    return this.#fd;
  }

  size(): number {
    const fd = this.#requireOpenFd('stat');
    return attempt('stat', this.path, () => fstatSync(fd).size);
  }

  modifiedMs(): number {
    const fd = this.#requireOpenFd('stat');
    return attempt('stat', this.path, () => Math.round(fstatSync(fd).mtimeMs));
  }

  setModifiedMs(wallMs: number): void {
    try {
      futimesSync(this.#requireOpenFd('touch'), wallMs / 1000, wallMs / 1000);
    } catch {
      // Setting the modification time is optional. It fails on others' files and some file systems.
    }
  }

  write(bytes: Uint8Array, position: number): void {
    const fd = this.#requireOpenFd('write');
    attempt('write', this.path, () => {
      let done = 0;
      while (done < bytes.length) {
        done += writeSync(fd, bytes, done, bytes.length - done, position + done);
      }
    });
  }

  /** Writes, then syncs. O_DSYNC would do both in one call, but a FUSE file system may silently ignore it. */
  async writeDurably(bytes: Uint8Array, position: number): Promise<void> {
    const fd = this.#requireOpenFd('write');
    return this.#offLoop('write and sync', (settle) => {
      if (syncThread.accepts(bytes.length)) return syncThread.write(fd, bytes, position, settle);
      writeAll(fd, bytes, position, (error) => (error ? settle(error) : fdatasync(fd, settle)));
    });
  }

  async writeOffLoop(bytes: Uint8Array, position: number): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      const from = done;
      const fd = this.#requireOpenFd('write');
      done += await this.#offLoop<number>('write', (settle) => {
        writeCallback(fd, bytes, from, bytes.length - from, position + from, settle);
      });
    }
  }

  readSync(into: Uint8Array, position: number): number {
    const fd = this.#requireOpenFd('read');
    return attempt('read', this.path, () => {
      let done = 0;
      while (done < into.length) {
        const length = Math.min(into.length - done, IO_BYTES_MAX);
        const count = readSync(fd, into, done, length, position + done);
        if (count === 0) break;
        done += count;
      }
      return done;
    });
  }

  async read(
    position: number,
    length: number,
    into: Uint8Array = allocateUninitializedBytes(length),
  ): Promise<Uint8Array> {
    const fd = this.#requireOpenFd('read');
    let done = 0;
    while (done < length) {
      const from = done;
      const count = await this.#offLoop<number>('read', (settle) => {
        const most = Math.min(length - from, IO_BYTES_MAX);
        readCallback(fd, into, from, most, position + from, settle);
      });
      if (count === 0) break;
      done += count;
    }
    return done === length ? into : into.subarray(0, done);
  }

  datasync(): Promise<void> {
    return this.#offLoop<void>('sync', (settle) => {
      fdatasync(this.#requireOpenFd('sync'), settle);
    });
  }

  datasyncNow(): void {
    const fd = this.#requireOpenFd('sync');
    attempt('sync', this.path, () => fdatasyncSync(fd));
  }

  truncate(size: number): void {
    const fd = this.#requireOpenFd('truncate');
    attempt('truncate', this.path, () => ftruncateSync(fd, size));
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#pending === 0) this.#release();
  }

  #release(): void {
    openFiles.delete(this.#fd);
    attempt('close', this.path, () => closeSync(this.#fd));
  }

  /** Runs an asynchronous file operation, and keeps the file descriptor from being closed until it has finished. */
  #offLoop<Result>(
    action: string,
    start: (settle: (error: Error | null, result?: Result) => void) => void,
  ): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      start((error, result) => {
        this.#pending--;
        if (this.#closed && this.#pending === 0) this.#release();
        if (error !== null) reject(diskErrorFrom(error, action, this.path));
        else resolve(result as Result);
      });
      this.#pending++;
    });
  }
}

function writeOffLoop(path: string, bytes: Uint8Array): Promise<void> {
  return new Promise<void>((resolve, reject) => {
    openCallback(path, MODES.create, FILE_MODE, (openError, fd) => {
      if (openError !== null) return reject(diskErrorFrom(openError, 'open', path));
      const close = (writeError: Error | null): void => {
        closeCallback(fd, (closeError) => {
          const failed = writeError ?? closeError;
          if (failed == null) resolve();
          else reject(diskErrorFrom(failed, 'write', path));
        });
      };
      writeAll(fd, bytes, 0, close);
    });
  });
}

/** Writes on the thread pool, and continues after a partial write. */
function writeAll(
  fd: number,
  bytes: Uint8Array,
  position: number,
  settle: (error: Error | null) => void,
): void {
  writeCallback(fd, bytes, 0, bytes.length, position, (error, count) => {
    if (error !== null || count === bytes.length) settle(error);
    else writeAll(fd, bytes.subarray(count), position + count, settle);
  });
}

async function writeAndSync(path: string, bytes: Uint8Array): Promise<void> {
  const file = await open(path, 'w', FILE_MODE);
  try {
    await file.writeFile(bytes);
    await fdatasyncFile(file);
  } finally {
    await file.close();
  }
}

/** Lists all regular files below a directory, without following symbolic links. */
function filesBelow(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory()) return filesBelow(path);
    return entry.isFile() ? [path] : [];
  });
}

/**
 * Computes the free bytes from a `statfs` result. The correct block size is `frsize`, which only
 * newer Node.js versions report. `bsize` can be hundreds of times too large on Docker Desktop.
 */
export const freeDiskBytesFromStatfs = (stats: {
  readonly bavail: number;
  readonly bsize: number;
  readonly frsize?: number;
}): number => stats.bavail * blockBytes(stats);

const blockBytes = (stats: { readonly bsize: number; readonly frsize?: number }): number =>
  stats.frsize ?? stats.bsize;

export class NodeDisk implements Disk {
  /** Errors of background syncs, by directory. Linux reports an error only once, so the next sync rethrows it. */
  readonly #unreported = new Map<string, unknown>();
  readonly #freer = new GradualFileDeleter({
    isInUse,
    syncDirectory: (directory) =>
      this.syncDirectory(directory).catch((error: unknown) => {
        const isLost = error instanceof DiskError && ['IO', 'FULL'].includes(error.code);
        if (isLost && !error.lacksDescriptors) this.#unreported.set(directory, error);
        throw error;
      }),
  });

  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile {
    return new NodeFile(
      path,
      attempt('open', path, () => openSync(path, MODES[mode], FILE_MODE)),
    );
  }

  exists(path: string): boolean {
    return existsSync(path);
  }

  /** Lists a directory's entries, sorted by name, without the file system's own `lost+found`. */
  list(directory: string): readonly DirectoryEntry[] {
    const entries = attempt('list', directory, () =>
      readdirSync(directory, { withFileTypes: true }),
    );
    return entries
      .filter(({ name }) => name !== LOST_AND_FOUND_DIRECTORY_NAME)
      .map((entry) => ({ name: entry.name, directory: entry.isDirectory() }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  makeDirectory(path: string): void {
    attempt('make', path, () => mkdirSync(path, { recursive: true, mode: PRIVATE_DIRECTORY_MODE }));
  }

  async makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      mkdir(directory, PRIVATE_DIRECTORY_MODE, (error) => {
        if (error === null || error.code === 'EEXIST') resolve();
        else reject(diskErrorFrom(error, 'make', directory));
      });
    });
    for (const [name, bytes] of files) await writeOffLoop(`${directory}/${name}`, bytes);
  }

  rename(from: string, to: string): void {
    attempt(`rename to ${to}:`, from, () =>
      this.#freer.around([to], dirname(to), () => renameSync(from, to)),
    );
  }

  readonly replaceOffLoop: ReplaceFileOffEventLoop | undefined = async (
    { from, to },
    bytes,
    isCurrent,
  ) => {
    try {
      await writeAndSync(from, bytes);
      if (!isCurrent()) return;
      await rename(from, to);
      const directory = await open(dirname(to), constants.O_RDONLY | constants.O_DIRECTORY);
      try {
        await fsyncFile(directory);
      } finally {
        await directory.close();
      }
    } catch (thrown) {
      const error = diskErrorFrom(thrown, 'replace', to);
      if (error.code !== 'NOT_FOUND' || isCurrent()) throw error;
    }
    this.#throwDeferredError(dirname(to));
  };

  remove(path: string): void {
    try {
      this.#freer.around([path], dirname(path), () => unlinkSync(path));
    } catch (thrown) {
      const error = diskErrorFrom(thrown, 'remove', path);
      if (error.code !== 'NOT_FOUND') throw error;
    }
  }

  removeTree(path: string): void {
    attempt('remove', path, () => {
      if (!existsSync(path)) return;
      this.#freer.around(filesBelow(path), dirname(path), () =>
        rmSync(path, { recursive: true, force: true }),
      );
    });
  }

  async syncDirectory(directory: string): Promise<void> {
    const fd = attempt('sync', directory, () =>
      openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY),
    );
    try {
      await new Promise<void>((resolve, reject) => {
        fsync(fd, (error) => {
          if (error === null) resolve();
          else reject(diskErrorFrom(error, 'sync', directory));
        });
      });
    } finally {
      attempt('sync', directory, () => closeSync(fd));
    }
    this.#throwDeferredError(directory);
  }

  syncDirectoryNow(directory: string): void {
    attempt('sync', directory, () => {
      const fd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
      try {
        fsyncSync(fd);
      } finally {
        closeSync(fd);
      }
    });
    this.#throwDeferredError(directory);
  }

  #throwDeferredError(directory: string): void {
    const error = this.#unreported.get(directory);
    if (this.#unreported.delete(directory)) throw error;
  }

  freeBytes(path: string): number {
    return attempt('stat the file system of', path, () =>
      freeDiskBytesFromStatfs(statfsSync(path)),
    );
  }

  capacityBytes(path: string): number {
    const stats = attempt('stat the file system of', path, () => statfsSync(path));
    return (stats.blocks - stats.bfree + stats.bavail) * blockBytes(stats);
  }

  lock(directory: string): { release(): void } {
    return lockDirectory(directory);
  }

  holdDescriptor(): { release(): void } {
    try {
      const fd = openSync(devNull, constants.O_RDONLY);
      return { release: () => closeSync(fd) };
    } catch (thrown) {
      const error = diskErrorFrom(thrown, 'open', 'a file');
      if (error.lacksDescriptors) throw error;
      // A sandbox may have no null device. The node then works without spare descriptors.
      return { release: () => undefined };
    }
  }
}
