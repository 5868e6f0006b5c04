/**
 * A disk that reads a directory of another one, and keeps all changes to it in memory. For tools
 * that must see what a start would do, without changing anything. Outside of the directory it only
 * reads. Syncs and locks do nothing.
 */
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskFile } from '@relevo/base/ports';
import { parentDirectoryOf, writeFile } from '../files/checkpoint-file.ts';

interface Entry {
  readonly isDirectory: boolean;
  /** The entry's path on the underlying disk. Undefined if it exists only in memory. */
  readonly source?: string;
  /** The entries of a directory by name, once it has been listed. */
  children?: Map<string, Entry>;
  /** What was written to a file, in order. */
  writes?: { readonly position: number; bytes: Uint8Array }[];
  /**
   * The position from which the underlying file's bytes are hidden, because the file was truncated
   * in the overlay.
   */
  sourceEnd?: number;
  /** The file's size after the changes made in memory. Undefined if the file is unchanged. */
  size?: number;
}

export class OverlayDisk implements Disk {
  readonly #disk: Disk;
  readonly #root: string;
  readonly #top: Entry;

  constructor(disk: Disk, root: string) {
    this.#disk = disk;
    this.#root = root;
    this.#top = { isDirectory: true, source: root };
  }

  open(path: string, mode: 'create' | 'existing' | 'readOnly'): DiskFile {
    if (!this.#covers(path)) return this.#disk.open(path, 'readOnly');
    if (mode === 'create' && !this.exists(path)) this.#put(path, { isDirectory: false });
    const entry = this.#get(path);
    const source =
      entry.source === undefined ? undefined : this.#disk.open(entry.source, 'readOnly');
    return new OverlayFile(path, entry, source);
  }

  exists(path: string): boolean {
    return this.#covers(path) ? this.#find(path) !== undefined : this.#disk.exists(path);
  }

  list(directory: string): readonly DirectoryEntry[] {
    if (!this.#covers(directory)) return this.#disk.list(directory);
    return [...this.#childrenOf(this.#get(directory))]
      .map(([name, { isDirectory }]) => ({ name, directory: isDirectory }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  makeDirectory(path: string): void {
    if (this.exists(path)) return;
    this.makeDirectory(parentDirectoryOf(path));
    this.#put(path, { isDirectory: true });
  }

  async makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    this.makeDirectory(directory);
    for (const [name, bytes] of files) writeFile(this, `${directory}/${name}`, bytes);
  }

  rename(from: string, to: string): void {
    const entry = this.#get(from);
    this.remove(from);
    this.#put(to, entry);
  }

  remove(path: string): void {
    if (this.exists(path))
      this.#childrenOf(this.#get(parentDirectoryOf(path))).delete(lastPart(path));
  }

  removeTree(path: string): void {
    this.remove(path);
  }

  syncDirectory = (): Promise<void> => Promise.resolve();
  syncDirectoryNow = (): void => undefined;
  capacityBytes = (): number => Number.MAX_SAFE_INTEGER;
  freeBytes = (): number => Number.MAX_SAFE_INTEGER;
  lock = (): { release(): void } => ({ release: () => undefined });

  #covers(path: string): boolean {
    return path === this.#root || path.startsWith(`${this.#root}/`);
  }

  #find(path: string): Entry | undefined {
    if (path === this.#root) return this.#top;
    const parent = this.#covers(path) ? this.#find(parentDirectoryOf(path)) : undefined;
    return parent && this.#childrenOf(parent).get(lastPart(path));
  }

  #get(path: string): Entry {
    const entry = this.#find(path);
    if (entry === undefined) throw new DiskError('NOT_FOUND', path, `${path} does not exist`);
    return entry;
  }

  #put(path: string, entry: Entry): void {
    this.#childrenOf(this.#get(parentDirectoryOf(path))).set(lastPart(path), entry);
  }

  #childrenOf(entry: Entry): Map<string, Entry> {
    const { source } = entry;
    entry.children ??= new Map(
      (source === undefined ? [] : this.#disk.list(source)).map(({ name, directory }) => [
        name,
        { isDirectory: directory, source: `${source}/${name}` },
      ]),
    );
    return entry.children;
  }
}

class OverlayFile implements DiskFile {
  readonly path: string;
  readonly #entry: Entry;
  readonly #source: DiskFile | undefined;

  constructor(path: string, entry: Entry, source: DiskFile | undefined) {
    this.path = path;
    this.#entry = entry;
    this.#source = source;
  }

  size(): number {
    return this.#entry.size ?? this.#source?.size() ?? 0;
  }

  readSync(into: Uint8Array, position: number): number {
    const part = into.subarray(0, Math.max(0, this.size() - position));
    const { writes = [], sourceEnd = Infinity } = this.#entry;
    const kept = part.subarray(0, Math.max(0, sourceEnd - position));
    part.fill(0, this.#source?.readSync(kept, position) ?? 0);
    for (const { position: at, bytes } of writes) {
      const [from, to] = [
        Math.max(at, position),
        Math.min(at + bytes.length, position + part.length),
      ];
      if (from < to) part.set(bytes.subarray(from - at, to - at), from - position);
    }
    return part.length;
  }

  async read(position: number, length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, this.readSync(bytes, position));
  }

  write(bytes: Uint8Array, position: number): void {
    (this.#entry.writes ??= []).push({ position, bytes: new Uint8Array(bytes) });
    this.#entry.size = Math.max(this.size(), position + bytes.length);
  }

  truncate(size: number): void {
    for (const write of this.#entry.writes ?? [])
      write.bytes = write.bytes.subarray(0, Math.max(0, size - write.position));
    this.#entry.sourceEnd = Math.min(this.#entry.sourceEnd ?? Infinity, size);
    this.#entry.size = size;
  }

  datasync = (): Promise<void> => Promise.resolve();
  datasyncNow = (): void => undefined;

  close(): void {
    this.#source?.close();
  }
}

const lastPart = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
