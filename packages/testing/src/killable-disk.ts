/**
 * The disk of a broker that can be killed. What it has written stays, because the page cache
 * outlives a process. Its open files are closed, and its locks are released.
 */
import { assert } from '@relevo/base/assert';
import type { DirectoryEntry, Disk, DiskFile } from '@relevo/base/ports';
import { systemDisk } from '@relevo/runtime/windows-disk';
import type { KillableBrokerIncarnation } from './killable-broker-incarnation.ts';

export interface KillableDiskOptions {
  /** Whether data is written through to the disk (fsync) before it counts as durable. */
  readonly flush: boolean;
}

interface Lock {
  release(): void;
}

export class KillableDisk implements Disk {
  readonly #disk = systemDisk();
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #flush: boolean;
  readonly #files = new Set<KillableFile>();
  readonly #locks = new Set<Lock>();

  constructor(life: KillableBrokerIncarnation, { flush }: KillableDiskOptions) {
    this.#lifetime = life;
    this.#flush = flush;
    life.onEnd(() => {
      for (const file of [...this.#files]) file.close();
      for (const lock of this.#locks) lock.release();
    });
  }

  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile {
    const opened = this.#diskIfAlive().open(path, mode);
    const file = new KillableFile(opened, this.#lifetime, this.#flush, () =>
      this.#files.delete(file),
    );
    this.#files.add(file);
    return file;
  }

  exists(path: string): boolean {
    return this.#disk.exists(path);
  }

  list(directory: string): readonly DirectoryEntry[] {
    return this.#disk.list(directory);
  }

  makeDirectory(path: string): void {
    this.#diskIfAlive().makeDirectory(path);
  }

  makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    return this.#lifetime.trackUncancellable(this.#diskIfAlive().makeFiles(directory, files));
  }

  rename(from: string, to: string): void {
    this.#diskIfAlive().rename(from, to);
  }

  remove(path: string): void {
    this.#diskIfAlive().remove(path);
  }

  removeTree(path: string): void {
    this.#diskIfAlive().removeTree(path);
  }

  async syncDirectory(directory: string): Promise<void> {
    if (this.#flush) await this.#lifetime.trackUncancellable(this.#disk.syncDirectory(directory));
  }

  syncDirectoryNow(directory: string): void {
    if (this.#flush) this.#disk.syncDirectoryNow(directory);
  }

  capacityBytes(path: string): number {
    return this.#disk.capacityBytes(path);
  }

  freeBytes(path: string): number {
    return this.#disk.freeBytes(path);
  }

  lock(directory: string): Lock {
    const lock = this.#diskIfAlive().lock(directory);
    this.#locks.add(lock);
    return lock;
  }

  #diskIfAlive(): Disk {
    assert(this.#lifetime.alive, 'a dead broker changes no files');
    return this.#disk;
  }
}

class KillableFile implements DiskFile {
  readonly path: string;
  readonly #file: DiskFile;
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #flush: boolean;
  readonly #closed: () => void;

  constructor(file: DiskFile, life: KillableBrokerIncarnation, flush: boolean, closed: () => void) {
    this.path = file.path;
    this.#file = file;
    this.#lifetime = life;
    this.#flush = flush;
    this.#closed = closed;
  }

  size(): number {
    return this.#file.size();
  }

  modifiedMs(): number {
    return this.#file.modifiedMs?.() ?? Date.now();
  }

  setModifiedMs(wallMs: number): void {
    this.#file.setModifiedMs?.(wallMs);
  }

  write(bytes: Uint8Array, position: number): void {
    this.#file.write(bytes, position);
  }

  readSync(into: Uint8Array, position: number): number {
    return this.#file.readSync(into, position);
  }

  read(position: number, length: number, into?: Uint8Array): Promise<Uint8Array> {
    return this.#lifetime.trackUncancellable(this.#file.read(position, length, into));
  }

  async datasync(): Promise<void> {
    if (this.#flush) await this.#lifetime.trackUncancellable(this.#file.datasync());
  }

  datasyncNow(): void {
    if (this.#flush) this.#file.datasyncNow();
  }

  truncate(size: number): void {
    this.#file.truncate(size);
  }

  close(): void {
    this.#file.close();
    this.#closed();
  }
}
