/**
 * The `Disk` port on Windows, which cannot rename a directory while a file in it is open, nor replace
 * an open file. So such files are closed for the rename and opened again. No call may then be using
 * their descriptors: reads and syncs block the event loop instead of running on the thread pool.
 *
 * Windows cannot sync a directory either. NTFS records changes of names in its journal.
 */
import { linkSync } from 'node:fs';
import process from 'node:process';
import { DiskError } from '@relevo/base/ports';
import type { Disk, DiskFile } from '@relevo/base/ports';
import { NodeDisk } from './disk.ts';
import { diskErrorFrom } from './disk-error.ts';
import { allocateUninitializedBytes } from './memory.ts';

/** Virus scanners and indexers open new files for a moment, and a rename fails meanwhile. */
const RENAME_ATTEMPTS_MAX = 20;
const RENAME_PAUSE_MS = 25;

/** Returns the `Disk` implementation for this operating system. */
export const systemDisk = (): Disk =>
  process.platform === 'win32' ? new WindowsDisk() : new NodeDisk();

type OpenMode = Parameters<Disk['open']>[1];

export class WindowsDisk extends NodeDisk {
  readonly #files = new Set<ReopenedFile>();
  override readonly replaceOffLoop: undefined = undefined;

  override open(path: string, mode: OpenMode): DiskFile {
    const again = mode === 'create' ? 'existing' : mode;
    const file = new ReopenedFile(super.open(path, mode), {
      reopen: (at) => super.open(at, again),
      closed: () => this.#files.delete(file),
    });
    this.#files.add(file);
    return file;
  }

  override rename(from: string, to: string): void {
    const moved = this.#within(from);
    const replaced = this.#within(to).filter(({ isRemoved }) => !isRemoved);
    // Keep the overwritten file under a hard link, so that its open readers can go on reading it.
    const kept = `${to}.${process.hrtime.bigint()}.tmp`;
    try {
      if (replaced.length > 0) linkSync(to, kept);
    } catch (thrown) {
      throw diskErrorFrom(thrown, 'link', to);
    }
    const affected = [...moved, ...replaced];
    try {
      for (const file of affected) file.suspend();
      this.#renameClosed(from, to);
      for (const file of moved) file.at = to + file.at.slice(from.length);
      for (const file of replaced) file.at = kept;
    } finally {
      for (const file of affected) file.resume();
      if (replaced.length > 0) this.remove(kept);
    }
  }

  #renameClosed(from: string, to: string): void {
    for (let attempt = 1; ; attempt++) {
      try {
        return super.rename(from, to);
      } catch (error) {
        const isHeld = error instanceof DiskError && error.code === 'DENIED';
        if (!isHeld || attempt === RENAME_ATTEMPTS_MAX) throw error;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RENAME_PAUSE_MS);
      }
    }
  }

  override remove(path: string): void {
    super.remove(path);
    for (const file of this.#within(path)) file.isRemoved = true;
  }

  override removeTree(path: string): void {
    super.removeTree(path);
    for (const file of this.#within(path)) file.isRemoved = true;
  }

  override async syncDirectory(directory: string): Promise<void> {
    this.syncDirectoryNow(directory);
  }

  override syncDirectoryNow(directory: string): void {
    if (this.exists(directory)) return;
    throw new DiskError('NOT_FOUND', directory, `cannot sync ${directory}: ENOENT`);
  }

  #within(path: string): ReopenedFile[] {
    const below = `${path}/`;
    return [...this.#files].filter(({ at }) => at === path || at.startsWith(below));
  }
}

interface ReopenedFileDeps {
  readonly reopen: (path: string) => DiskFile;
  readonly closed: () => void;
}

class ReopenedFile implements DiskFile {
  readonly path: string;
  /** The file's current path, after all renames. */
  at: string;
  /** Whether the file was deleted. It cannot be reopened, so a rename of its directory closes it for good. */
  isRemoved = false;
  readonly #deps: ReopenedFileDeps;
  #file: DiskFile;

  constructor(file: DiskFile, deps: ReopenedFileDeps) {
    this.path = file.path;
    this.at = file.path;
    this.#file = file;
    this.#deps = deps;
  }

  suspend(): void {
    this.#file.close();
  }

  resume(): void {
    if (this.isRemoved) this.close();
    else this.#file = this.#deps.reopen(this.at);
  }

  size(): number {
    return this.#file.size();
  }

  write(bytes: Uint8Array, position: number): void {
    this.#file.write(bytes, position);
  }

  readSync(into: Uint8Array, position: number): number {
    return this.#file.readSync(into, position);
  }

  async read(
    position: number,
    length: number,
    into: Uint8Array = allocateUninitializedBytes(length),
  ): Promise<Uint8Array> {
    return into.subarray(0, this.readSync(into.subarray(0, length), position));
  }

  async datasync(): Promise<void> {
    this.datasyncNow();
  }

  datasyncNow(): void {
    this.#file.datasyncNow();
  }

  truncate(size: number): void {
    this.#file.truncate(size);
  }

  close(): void {
    this.#deps.closed();
    this.#file.close();
  }
}
