/**
 * A file tree in two versions: what programs see (the page cache) and what is on stable storage.
 * Writes, truncations, creations, renames and removals change the first at once; a sync applies
 * them, in order, to the second. `crash` simulates a power cut: each unsynced change is kept, lost
 * or, for writes, torn at 512-byte sectors. Afterwards only stable storage is left.
 */
import type { Prng } from './prng.ts';

export const SECTOR_BYTES = 512;

/** A growable byte array. Its unused capacity is always filled with zeros. */
export class GrowableBytes {
  #buffer: Uint8Array = new Uint8Array(0);
  size = 0;
  /** Counts overwrites and truncations. While it stays the same, bytes that were read earlier are still valid. */
  rewrites = 0;

  write(bytes: Uint8Array, position: number): void {
    if (position < this.size) this.rewrites++;
    this.grow(position + bytes.length);
    this.#buffer.set(bytes, position);
  }

  grow(size: number): void {
    if (size <= this.size) return;
    if (size > this.#buffer.length) {
      const grown = new Uint8Array(Math.max(size, this.#buffer.length * 2, SECTOR_BYTES));
      grown.set(this.#buffer.subarray(0, this.size));
      this.#buffer = grown;
    }
    this.size = size;
  }

  truncate(size: number): void {
    if (size > this.size) return this.grow(size);
    this.rewrites++;
    this.#buffer.fill(0, size, this.size);
    this.size = size;
  }

  /** Returns a range of the bytes without copying. It is valid only until the next write or truncation. */
  view(start = 0, end: number = this.size): Uint8Array {
    return this.#buffer.subarray(start, Math.min(end, this.size));
  }

  copyFrom(other: GrowableBytes): void {
    this.rewrites++;
    this.#buffer = other.#buffer.slice(0, other.size);
    this.size = other.size;
  }
}

type FileChange =
  | { readonly sequence: number; readonly bytes: Uint8Array; readonly position: number }
  | { readonly sequence: number; readonly truncateTo: number };

export class SimulatedFileInode {
  readonly kind = 'file';
  readonly visible: GrowableBytes = new GrowableBytes();
  readonly durable: GrowableBytes = new GrowableBytes();
  /** Changes that no sync has covered yet. */
  pending: FileChange[] = [];
  /** Whether the file still has a directory entry. Only then does it count as used space. */
  linked = true;
}

export class SimulatedDirectoryInode {
  readonly kind = 'directory';
  visible: Map<string, SimulatedInode> = new Map();
  readonly durable: Map<string, SimulatedInode> = new Map();
  readonly pending: Set<DirectoryChange> = new Set();
  /** For each entry name, the sequence number of its last durable change, so that no older change undoes it. */
  readonly applied: Map<string, number> = new Map();
}

export type SimulatedInode = SimulatedFileInode | SimulatedDirectoryInode;

interface NameEffect {
  readonly directory: SimulatedDirectoryInode;
  readonly name: string;
  /** The file or directory that the entry now points to, or undefined if the entry is removed. */
  readonly node: SimulatedInode | undefined;
}

/** One atomic creation, removal or rename. `effects` lists the directory entries that it changes. */
export interface DirectoryChange {
  readonly sequence: number;
  readonly effects: readonly NameEffect[];
}

/** What a power cut does to unsynced changes. Drawn for each crash. */
export type PowerCutDataLossMode = 'keepAll' | 'loseAll' | 'keepPrefix' | 'keepSome';

export class SimulatedFileTree {
  /** Whether file names are case-insensitive but case-preserving, as on macOS and Windows. */
  ignoresCase = false;
  #root: SimulatedDirectoryInode = new SimulatedDirectoryInode();
  #sequence = 0;
  #dirtyFiles: Set<SimulatedFileInode> = new Set();

  get root(): SimulatedDirectoryInode {
    return this.#root;
  }

  /** The sequence number of the disk's latest change. An fsync that starts now covers only changes up to it. */
  get sequence(): number {
    return this.#sequence;
  }

  /** On a case-insensitive disk, returns the existing entry's spelling of `name`. Otherwise returns `name`. */
  spelling(directory: SimulatedDirectoryInode, name: string): string {
    if (!this.ignoresCase || directory.visible.has(name)) return name;
    return [...directory.visible.keys()].find((each) => isRespelled(each, name)) ?? name;
  }

  write(file: SimulatedFileInode, bytes: Uint8Array, position: number): void {
    file.visible.write(bytes, position);
    file.pending.push({ sequence: ++this.#sequence, bytes: bytes.slice(), position });
    this.#dirtyFiles.add(file);
  }

  truncate(file: SimulatedFileInode, size: number): void {
    file.visible.truncate(size);
    file.pending.push({ sequence: ++this.#sequence, truncateTo: size });
    this.#dirtyFiles.add(file);
  }

  /** Changes directory entries atomically. That is visible at once, but durable only after `syncDirectory`. */
  rename(wanted: readonly NameEffect[]): void {
    const effects = this.ignoresCase ? [...wanted.flatMap(otherSpellings), ...wanted] : wanted;
    const change = { sequence: ++this.#sequence, effects };
    for (const { directory, name, node } of effects) {
      if (node === undefined) directory.visible.delete(name);
      else directory.visible.set(name, node);
      directory.pending.add(change);
    }
  }

  /** Applies the file's changes up to number `upTo` to stable storage. */
  syncFile(file: SimulatedFileInode, upTo: number): void {
    let done = 0;
    for (const change of file.pending) {
      if (change.sequence > upTo) break;
      applyToFile(file.durable, change);
      done++;
    }
    this.#forget(file, done);
  }

  /** A failed sync: the pages now count as clean and never reach stable storage. */
  dropUnsynced(file: SimulatedFileInode, upTo: number): void {
    this.#forget(file, file.pending.filter((change) => change.sequence <= upTo).length);
  }

  syncDirectory(directory: SimulatedDirectoryInode, upTo: number): void {
    for (const change of [...directory.pending]) if (change.sequence <= upTo) settle(change, true);
  }

  /** The number of creations, renames and removals that are not synced yet. */
  get pendingNames(): number {
    return this.#pendingNames().length;
  }

  /**
   * Simulates a power cut with a chosen outcome. `keepName(n)` decides whether the n-th unsynced
   * creation, rename or removal survives, and `files` whether unsynced file contents do.
   */
  crashKeeping(keepName: (at: number) => boolean, files: 'keepAll' | 'loseAll', prng: Prng): void {
    for (const [at, change] of this.#pendingNames().entries()) settle(change, keepName(at));
    for (const file of this.#dirtyFiles) crashFile(file, files, prng);
    this.#dirtyFiles.clear();
    makeVisible(this.#root);
  }

  /** Simulates a power cut, and returns what it did to the unsynced changes. */
  crash(prng: Prng): PowerCutDataLossMode {
    const mode = prng.pick<PowerCutDataLossMode>([
      'keepAll',
      'loseAll',
      'loseAll',
      'keepPrefix',
      'keepSome',
    ]);
    const changes = this.#pendingNames();
    const kept = prng.integer(0, changes.length);
    for (const [at, change] of changes.entries()) {
      settle(change, mode === 'keepSome' ? prng.chance(0.5) : keepsPrefix(mode, at < kept));
    }
    for (const file of this.#dirtyFiles) crashFile(file, mode, prng);
    this.#dirtyFiles.clear();
    makeVisible(this.#root);
    return mode;
  }

  /** Looks up a path by following only synced directory entries. Undefined if it is not found that way. */
  durable(parts: readonly string[]): SimulatedInode | undefined {
    let node: SimulatedInode | undefined = this.#root;
    for (const part of parts)
      node = node?.kind === 'directory' ? node.durable.get(part) : undefined;
    return node;
  }

  /** A copy of stable storage. `restore` puts it back. */
  snapshot(): SimulatedDirectoryInode {
    return copyDirectory(this.#root);
  }

  restore(image: SimulatedDirectoryInode): void {
    this.#root = copyDirectory(image);
    this.#dirtyFiles.clear();
  }

  #forget(file: SimulatedFileInode, count: number): void {
    file.pending.splice(0, count);
    if (file.pending.length === 0) this.#dirtyFiles.delete(file);
  }

  #pendingNames(): DirectoryChange[] {
    const changes = new Set<DirectoryChange>();
    const walk = (directory: SimulatedDirectoryInode): void => {
      for (const change of directory.pending) changes.add(change);
      for (const children of [directory.visible, directory.durable]) {
        for (const node of children.values()) if (node.kind === 'directory') walk(node);
      }
    };
    walk(this.#root);
    return [...changes].sort((a, b) => a.sequence - b.sequence);
  }
}

const isRespelled = (one: string, other: string): boolean =>
  one !== other && one.toLowerCase() === other.toLowerCase();

/** Creating `Orders` on a case-insensitive disk must also remove any old entry `orders`. Returns such removals. */
function otherSpellings({ directory, name, node }: NameEffect): NameEffect[] {
  if (node === undefined) return [];
  const pending = [...directory.pending].flatMap(({ effects }) => effects.map((each) => each.name));
  return [...directory.durable.keys(), ...pending]
    .filter((each) => isRespelled(each, name))
    .map((each) => ({ directory, name: each, node: undefined }));
}

const keepsPrefix = (mode: PowerCutDataLossMode, inPrefix: boolean): boolean =>
  mode === 'keepAll' || (mode === 'keepPrefix' && inPrefix);

function settle(change: DirectoryChange, keep: boolean): void {
  for (const { directory, name, node } of change.effects) {
    directory.pending.delete(change);
    if (!keep || (directory.applied.get(name) ?? 0) > change.sequence) continue;
    directory.applied.set(name, change.sequence);
    if (node === undefined) directory.durable.delete(name);
    else directory.durable.set(name, node);
  }
}

function applyToFile(bytes: GrowableBytes, change: FileChange): void {
  if ('truncateTo' in change) bytes.truncate(change.truncateTo);
  else bytes.write(change.bytes, change.position);
}

function crashFile(file: SimulatedFileInode, mode: PowerCutDataLossMode, prng: Prng): void {
  const kept = prng.integer(0, file.pending.length);
  for (const [at, change] of file.pending.entries()) {
    if (mode === 'keepSome') crashChange(file.durable, change, prng);
    else if (keepsPrefix(mode, at < kept)) applyToFile(file.durable, change);
    else if (mode === 'keepPrefix' && at === kept) tear(file.durable, change, prng);
  }
  file.pending = [];
}

function crashChange(bytes: GrowableBytes, change: FileChange, prng: Prng): void {
  const outcome = prng.pick(['kept', 'lost', 'torn']);
  if (outcome === 'kept') applyToFile(bytes, change);
  else if (outcome === 'torn') tear(bytes, change, prng);
}

/**
 * Some sectors of the write arrive. Sometimes only the new file size does, and the data is zeros.
 */
function tear(bytes: GrowableBytes, change: FileChange, prng: Prng): void {
  if ('truncateTo' in change) return;
  const end = change.position + change.bytes.length;
  if (prng.chance(0.2)) bytes.grow(end);
  for (let from = change.position; from < end;) {
    const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    if (prng.chance(0.5)) {
      bytes.write(change.bytes.subarray(from - change.position, to - change.position), from);
    }
    from = to;
  }
}

/** After a crash, programs see what is on stable storage. */
function makeVisible(directory: SimulatedDirectoryInode): void {
  directory.visible = new Map(directory.durable);
  directory.pending.clear();
  for (const node of directory.durable.values()) {
    if (node.kind === 'directory') makeVisible(node);
    else {
      node.visible.copyFrom(node.durable);
      node.linked = true;
    }
  }
}

function copyDirectory(directory: SimulatedDirectoryInode): SimulatedDirectoryInode {
  const copy = new SimulatedDirectoryInode();
  for (const [name, node] of directory.durable) {
    let child: SimulatedInode;
    if (node.kind === 'directory') child = copyDirectory(node);
    else {
      child = new SimulatedFileInode();
      child.durable.copyFrom(node.durable);
      child.visible.copyFrom(node.durable);
    }
    copy.durable.set(name, child);
    copy.visible.set(name, child);
  }
  return copy;
}
