import type { Disk, DiskFile } from '@relevo/base/ports';

/** A disk that reports each change before it happens. */
export class WatchedDisk implements Disk {
  readonly #disk: Disk;
  openFiles = 0;
  /** May throw a DiskError. */
  onChange: (path: string) => void = () => undefined;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  #change(path: string): void {
    this.onChange(path);
  }

  /** Calls `act` at the change with this number, from 0. */
  at(number: number, act: (path: string) => void): void {
    let left = number;
    this.onChange = (path) => {
      if (left-- <= 0) act(path);
    };
  }

  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile {
    const file = this.#disk.open(path, mode);
    this.openFiles++;
    const change = (): void => this.#change(path);
    return {
      path,
      size: () => file.size(),
      write: (bytes, position) => (change(), file.write(bytes, position)),
      readSync: (into, position) => file.readSync(into, position),
      read: (position, length, into) => file.read(position, length, into),
      datasync: async () => (change(), file.datasync()),
      datasyncNow: () => (change(), file.datasyncNow()),
      truncate: (size) => (change(), file.truncate(size)),
      close: () => (this.openFiles--, file.close()),
    };
  }
  exists(path: string): boolean {
    return this.#disk.exists(path);
  }
  list(directory: string): ReturnType<Disk['list']> {
    return this.#disk.list(directory);
  }
  makeDirectory(path: string): void {
    this.#change(path);
    this.#disk.makeDirectory(path);
  }
  async makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    this.#change(directory);
    await this.#disk.makeFiles(directory, files);
  }
  rename(from: string, to: string): void {
    this.#change(from);
    this.#disk.rename(from, to);
  }
  remove(path: string): void {
    this.#change(path);
    this.#disk.remove(path);
  }
  removeTree(path: string): void {
    this.#change(path);
    this.#disk.removeTree(path);
  }
  async syncDirectory(directory: string): Promise<void> {
    this.#change(directory);
    await this.#disk.syncDirectory(directory);
  }
  syncDirectoryNow(directory: string): void {
    this.#change(directory);
    this.#disk.syncDirectoryNow(directory);
  }
  capacityBytes(path: string): number {
    return this.#disk.capacityBytes(path);
  }

  freeBytes(path: string): number {
    return this.#disk.freeBytes(path);
  }
  lock(directory: string): { release(): void } {
    return this.#disk.lock(directory);
  }
}
