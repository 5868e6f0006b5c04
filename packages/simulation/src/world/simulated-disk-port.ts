/**
 * The `Disk` port of one process on a simulated disk. A call from a dead process is a bug in the
 * simulation.
 */
import { assert } from '@relevo/base/assert';
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskFile } from '@relevo/base/ports';
import { SimulatedDirectoryInode, SimulatedFileInode } from './simulated-file-tree.ts';
import type { SimulatedFileTree, SimulatedInode } from './simulated-file-tree.ts';
import { checkFileName, diskPathNotFoundError, filePathSegments } from './disk-paths.ts';
import type { SimulatedEventOwner } from './scheduler.ts';

export type OpenMode = 'create' | 'existing' | 'readOnly';

export type DiskOperation =
  | 'open'
  | 'read'
  | 'write'
  | 'truncate'
  | 'datasync'
  | 'rename'
  | 'remove'
  | 'syncDirectory';

/** The part of `SimulatedDisk` that a process's `Disk` implementation needs. */
export interface SimulatedDiskBackend {
  readonly image: SimulatedFileTree;
  readonly capacityBytes: number;
  readonly usedBytes: number;
  readonly delaysWrites: boolean;
  readonly tails: Set<DiskFile>;
  readonly writeListeners: ReadonlySet<(path: string, bytes: Uint8Array) => void>;
  lookup(path: string): SimulatedInode | undefined;
  directory(path: string): SimulatedDirectoryInode;
  parent(path: string): { readonly directory: SimulatedDirectoryInode; readonly name: string };
  list(path: string): readonly DirectoryEntry[];
  check(operation: DiskOperation, path: string): void;
  takeDescriptor(path: string): void;
  account(node: SimulatedFileInode, path: string, newSize: number): void;
  unlink(node: SimulatedInode): void;
  lock(directory: string, owner: SimulatedEventOwner | undefined): { release(): void };
  offLoop<Result>(
    kind: 'sync' | 'read',
    path: string,
    owner: SimulatedEventOwner | undefined,
    work: () => Result,
  ): Promise<Result>;
}

function assertAlive(owner: SimulatedEventOwner | undefined, what: string): void {
  assert(owner?.alive ?? true, 'a dead process does not use its disk', {
    process: owner?.name,
    what,
  });
}

export class SimulatedDiskPort implements Disk {
  readonly #disk: SimulatedDiskBackend;
  readonly #owner: SimulatedEventOwner | undefined;
  readonly #spend: (bytes: number) => void;

  constructor(
    disk: SimulatedDiskBackend,
    owner: SimulatedEventOwner | undefined,
    spend: (bytes: number) => void = () => undefined,
  ) {
    this.#disk = disk;
    this.#owner = owner;
    this.#spend = spend;
  }

  open(path: string, mode: OpenMode): DiskFile {
    assertAlive(this.#owner, `open ${path}`);
    const disk = this.#disk;
    disk.takeDescriptor(path);
    disk.check('open', path);
    let node = disk.lookup(path);
    if (node?.kind === 'directory') throw new DiskError('IO', path, `${path} is a directory`);
    if (node === undefined) {
      const { directory, name } = disk.parent(path);
      if (mode !== 'create') throw diskPathNotFoundError(path);
      node = new SimulatedFileInode();
      disk.image.rename([{ directory, name, node }]);
    }
    return new SimulatedFile(disk, this.#owner, { path, node, mode, spend: this.#spend });
  }

  exists(path: string): boolean {
    assertAlive(this.#owner, `exists ${path}`);
    return this.#disk.lookup(path) !== undefined;
  }

  list(directory: string): readonly DirectoryEntry[] {
    assertAlive(this.#owner, `list ${directory}`);
    this.#disk.takeDescriptor(directory);
    return this.#disk.list(directory);
  }

  makeDirectory(path: string): void {
    assertAlive(this.#owner, `make ${path}`);
    let directory = this.#disk.image.root;
    for (const name of filePathSegments(path)) {
      let node = directory.visible.get(this.#disk.image.spelling(directory, name));
      if (node?.kind === 'file') throw new DiskError('EXISTS', path, `${name} is a file`);
      if (node === undefined) {
        checkFileName(path, name);
        node = new SimulatedDirectoryInode();
        this.#disk.image.rename([{ directory, name, node }]);
      }
      directory = node;
    }
  }

  async makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    assertAlive(this.#owner, `make ${directory}`);
    const steps = [
      () => this.makeDirectory(directory),
      ...[...files].map(([name, bytes]) => () => {
        const file = this.open(`${directory}/${name}`, 'create');
        file.write(bytes, 0);
        file.close();
      }),
    ];
    for (const step of steps) await this.#disk.offLoop('read', directory, this.#owner, step);
  }

  rename(from: string, to: string): void {
    assertAlive(this.#owner, `rename ${from}`);
    const disk = this.#disk;
    disk.check('rename', from);
    const node = disk.lookup(from);
    if (node === undefined) throw diskPathNotFoundError(from);
    const source = disk.parent(from);
    const target = disk.parent(to);
    const replaced = target.directory.visible.get(target.name);
    if (replaced === node) return;
    if (replaced !== undefined) {
      const empty = replaced.kind === 'file' || replaced.visible.size === 0;
      if (replaced.kind !== node.kind || !empty) {
        throw new DiskError(
          'EXISTS',
          to,
          `${to} already exists, so ${from} cannot be renamed to it`,
        );
      }
      disk.unlink(replaced);
    }
    disk.image.rename([
      { directory: source.directory, name: source.name, node: undefined },
      { directory: target.directory, name: target.name, node },
    ]);
  }

  remove(path: string): void {
    assertAlive(this.#owner, `remove ${path}`);
    this.#disk.check('remove', path);
    const node = this.#disk.lookup(path);
    if (node === undefined) return;
    if (node.kind === 'directory') throw new DiskError('IO', path, `${path} is a directory`);
    this.#disk.unlink(node);
    this.#disk.image.rename([{ ...this.#disk.parent(path), node: undefined }]);
  }

  removeTree(path: string): void {
    assertAlive(this.#owner, `remove ${path}`);
    this.#disk.check('remove', path);
    const node = this.#disk.lookup(path);
    if (node === undefined) return;
    this.#disk.takeDescriptor(path);
    this.#disk.unlink(node);
    this.#disk.image.rename([{ ...this.#disk.parent(path), node: undefined }]);
  }

  async syncDirectory(directory: string): Promise<void> {
    assertAlive(this.#owner, `sync ${directory}`);
    const disk = this.#disk;
    disk.takeDescriptor(directory);
    const node = disk.directory(directory);
    const upTo = disk.image.sequence;
    await disk.offLoop('sync', directory, this.#owner, () => {
      disk.check('syncDirectory', directory);
      disk.image.syncDirectory(node, upTo);
    });
  }

  syncDirectoryNow(directory: string): void {
    assertAlive(this.#owner, `sync ${directory}`);
    this.#disk.takeDescriptor(directory);
    this.#disk.check('syncDirectory', directory);
    this.#disk.image.syncDirectory(this.#disk.directory(directory), this.#disk.image.sequence);
  }

  freeBytes(path: string): number {
    assertAlive(this.#owner, `freeBytes ${path}`);
    return Math.max(0, this.#disk.capacityBytes - this.#disk.usedBytes);
  }

  capacityBytes(path: string): number {
    assertAlive(this.#owner, `capacityBytes ${path}`);
    return this.#disk.capacityBytes;
  }

  lock(directory: string): { release(): void } {
    assertAlive(this.#owner, `lock ${directory}`);
    return this.#disk.lock(directory, this.#owner);
  }

  holdDescriptor(): { release(): void } {
    this.#disk.takeDescriptor('a file');
    return { release: () => undefined };
  }
}

class SimulatedFile implements DiskFile {
  readonly path: string;
  readonly #disk: SimulatedDiskBackend;
  readonly #owner: SimulatedEventOwner | undefined;
  readonly #node: SimulatedFileInode;
  readonly #mode: OpenMode;
  readonly #spend: (bytes: number) => void;
  #closed = false;

  constructor(
    disk: SimulatedDiskBackend,
    owner: SimulatedEventOwner | undefined,
    facts: {
      readonly path: string;
      readonly node: SimulatedFileInode;
      readonly mode: OpenMode;
      readonly spend: (bytes: number) => void;
    },
  ) {
    this.#disk = disk;
    this.#owner = owner;
    this.path = facts.path;
    this.#node = facts.node;
    this.#mode = facts.mode;
    this.#spend = facts.spend;
  }

  size(): number {
    this.#check('size');
    return this.#node.visible.size;
  }

  write(bytes: Uint8Array, position: number): void {
    this.#checkWritable('write');
    this.#write(bytes, position);
  }

  #write(bytes: Uint8Array, position: number): void {
    this.#disk.check('write', this.path);
    const size = this.#node.visible.size;
    this.#disk.account(this.#node, this.path, Math.max(size, position + bytes.length));
    this.#disk.image.write(this.#node, bytes, position);
    if (!this.#disk.tails.delete(this)) this.#notifyListeners(bytes);
    this.#spend(bytes.length);
  }

  async writeOffLoop(bytes: Uint8Array, position: number): Promise<void> {
    if (!this.#disk.delaysWrites) return this.write(bytes, position);
    this.#checkWritable('write');
    await this.#disk.offLoop('sync', this.path, this.#owner, () => this.#write(bytes, position));
  }

  async writeDurably(bytes: Uint8Array, position: number): Promise<void> {
    if (this.#disk.delaysWrites) await this.writeOffLoop(bytes, position);
    else this.write(bytes, position);
    await this.datasync();
  }

  willAppend(bytes: Uint8Array): void {
    this.#checkWritable('write');
    this.#disk.tails.add(this);
    this.#notifyListeners(bytes);
  }

  #notifyListeners(bytes: Uint8Array): void {
    for (const listener of this.#disk.writeListeners) listener(this.path, bytes);
  }

  readSync(into: Uint8Array, position: number): number {
    this.#check('read');
    this.#disk.check('read', this.path);
    const bytes = this.#node.visible.view(position, position + into.length);
    into.set(bytes);
    this.#spend(bytes.length);
    return bytes.length;
  }

  async read(position: number, length: number, into?: Uint8Array): Promise<Uint8Array> {
    this.#check('read');
    return this.#disk.offLoop('read', this.path, this.#owner, () => {
      this.#disk.check('read', this.path);
      const bytes = this.#node.visible.view(position, position + length);
      if (into === undefined) return bytes.slice();
      into.set(bytes);
      return into.subarray(0, bytes.length);
    });
  }

  async datasync(): Promise<void> {
    this.#check('datasync');
    const upTo = this.#disk.image.sequence;
    await this.#disk.offLoop('sync', this.path, this.#owner, () => this.#sync(upTo));
  }

  datasyncNow(): void {
    this.#check('datasync');
    this.#sync(this.#disk.image.sequence);
  }

  truncate(size: number): void {
    this.#checkWritable('truncate');
    this.#disk.check('truncate', this.path);
    this.#disk.account(this.#node, this.path, size);
    this.#disk.image.truncate(this.#node, size);
    this.#disk.tails.delete(this);
  }

  close(): void {
    assertAlive(this.#owner, `close ${this.path}`);
    this.#closed = true;
    this.#disk.tails.delete(this);
  }

  #sync(upTo: number): void {
    try {
      this.#disk.check('datasync', this.path);
    } catch (error) {
      this.#disk.image.dropUnsynced(this.#node, upTo);
      throw error;
    }
    this.#disk.image.syncFile(this.#node, upTo);
  }

  #check(operation: string): void {
    assertAlive(this.#owner, `${operation} ${this.path}`);
    if (this.#closed) throw new DiskError('IO', this.path, `${operation} of a closed file`);
  }

  #checkWritable(operation: string): void {
    this.#check(operation);
    if (this.#mode === 'readOnly') {
      throw new DiskError('DENIED', this.path, `${operation} of a file opened for reading`);
    }
  }
}
