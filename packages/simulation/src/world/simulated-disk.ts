/**
 * The disk of a simulated host. It outlives its processes: each incarnation gets its own `Disk`
 * port from `port(…)`, which dies with it. A kill keeps the page cache, because the operating
 * system still has it. `crash` is a power cut. Latencies, errors, failed syncs, a full disk and a
 * hung disk are switched on from outside.
 */
import { DiskError } from '@relevo/base/ports';
import type { DirectoryEntry, Disk, DiskErrorCode, DiskFile } from '@relevo/base/ports';
import { SimulatedDirectoryInode, SimulatedFileTree } from './simulated-file-tree.ts';
import type {
  PowerCutDataLossMode,
  SimulatedFileInode,
  SimulatedInode,
} from './simulated-file-tree.ts';
import { checkFileName, diskPathNotFoundError, filePathSegments } from './disk-paths.ts';
import { SimulatedDiskPort } from './simulated-disk-port.ts';
import type { DiskOperation, SimulatedDiskBackend } from './simulated-disk-port.ts';
import type { Prng } from './prng.ts';
import type { SimulatedEventOwner, VirtualTimeScheduler } from './scheduler.ts';

export interface DiskFault {
  readonly operation: DiskOperation;
  /** The fault hits only paths that match this. Default: all paths. */
  readonly path?: RegExp;
  /** The error code with which the operation fails. Default: `IO`. */
  readonly code?: DiskErrorCode;
  /** How many matching operations fail. Default: 1. */
  readonly times?: number;
}

/** Delays of one kind of operation: exponential around `meanMs`, with a long tail. */
export interface LatencyRange {
  /** Added to every delay. Default: 0. */
  readonly minMs?: number;
  readonly meanMs: number;
  readonly tailChance: number;
  readonly tailMs: number;
}

export interface DiskLatency {
  readonly sync: LatencyRange;
  readonly read: LatencyRange;
}

export const DEFAULT_DISK_LATENCY: DiskLatency = {
  sync: { meanMs: 0.2, tailChance: 0.002, tailMs: 20 },
  read: { meanMs: 0.05, tailChance: 0.001, tailMs: 5 },
};

export interface SimulatedDiskOptions {
  readonly prng: Prng;
  /** The scheduler that delays I/O. Without one, asynchronous work is done at the call, and takes no time. */
  readonly scheduler?: VirtualTimeScheduler;
  /** Name in the trace. Default: `disk`. */
  readonly name?: string;
  readonly latency?: DiskLatency;
  /** Default: 64 GiB. */
  readonly capacityBytes?: number;
  /** Whether file names are case-insensitive, as on macOS and Windows. Default: false. */
  readonly ignoresCase?: boolean;
}

/** Error rates per operation, from 0 to 1. */
export interface DiskErrorRates {
  read: number;
  write: number;
  datasync: number;
}

export class SimulatedDisk implements SimulatedDiskBackend {
  readonly name: string;
  readonly image: SimulatedFileTree = new SimulatedFileTree();
  readonly #prng: Prng;
  readonly #scheduler: VirtualTimeScheduler | undefined;
  latency: DiskLatency;
  /** Whether asynchronous writes are delayed, and can hang, just as fsyncs do. If false, they take no time. */
  delaysWrites = false;
  capacityBytes: number;
  readonly errorRates: DiskErrorRates = { read: 0, write: 0, datasync: 0 };
  /** Whether the next call that needs a file descriptor fails with EMFILE. It is asked once per call. */
  lacksDescriptor: (() => boolean) | undefined;
  /** Listeners for each write. They get the path that the file was opened with, and must copy what they keep. */
  readonly writeListeners: Set<(path: string, bytes: Uint8Array) => void> = new Set();
  /** The open files with appends that the process still buffers, although `writeListeners` were told of them. */
  readonly tails: Set<DiskFile> = new Set();
  /** Called before each operation, with the error that it is going to fail with. */
  readonly operationListeners: Set<
    (operation: DiskOperation, path: string, error: DiskErrorCode | undefined) => void
  > = new Set();
  #usedBytes = 0;
  readonly #faults: { fault: DiskFault; left: number }[] = [];
  readonly #locks: Map<string, SimulatedEventOwner | undefined> = new Map();
  #hung: RegExp | undefined;
  #waiting: (() => void)[] = [];

  constructor(options: SimulatedDiskOptions) {
    this.#prng = options.prng;
    this.#scheduler = options.scheduler;
    this.name = options.name ?? 'disk';
    this.latency = options.latency ?? DEFAULT_DISK_LATENCY;
    this.capacityBytes = options.capacityBytes ?? 64 * 2 ** 30;
    this.image.ignoresCase = options.ignoresCase ?? false;
  }

  /**
   * The disk as one process sees it, while `owner` lives. `spend` is called with the number of
   * bytes whose I/O blocks the event loop.
   */
  port(owner?: SimulatedEventOwner, spend?: (bytes: number) => void): Disk {
    return new SimulatedDiskPort(this, owner, spend);
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  // ------------------------------------------------------------------------------- faults

  /** Makes the next matching operation fail. */
  fail(fault: DiskFault): void {
    this.#faults.push({ fault, left: fault.times ?? 1 });
  }

  /** Removes everything that `fail` and `errorRates` have set. */
  clearFaults(): void {
    this.#faults.length = 0;
    this.errorRates.read = 0;
    this.errorRates.write = 0;
    this.errorRates.datasync = 0;
  }

  /**
   * Syncs and reads of matching paths (default: all) do not return until `unhang`. Synchronous calls
   * still work.
   */
  hang(paths: RegExp = /^/): void {
    this.#hung = paths;
  }

  unhang(): void {
    this.#hung = undefined;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const complete of waiting) complete();
  }

  /**
   * A power cut. The seed decides whether unsynced data is kept, lost or torn. All processes on the
   * host must be dead. Their locks are released.
   */
  crash(): PowerCutDataLossMode {
    const mode = this.image.crash(this.#prng);
    this.#locks.clear();
    this.#usedBytes = sizeOf(this.image.root);
    return mode;
  }

  /** A power cut where the caller decides what is kept; see `SimulatedFileTree.crashKeeping`. */
  crashKeeping(keepName: (at: number) => boolean, files: 'keepAll' | 'loseAll'): void {
    this.image.crashKeeping(keepName, files, this.#prng);
    this.#locks.clear();
    this.#usedBytes = sizeOf(this.image.root);
  }

  /** Releases the locks of a dead process. */
  releaseLocks(owner: SimulatedEventOwner): void {
    for (const [directory, holder] of this.#locks) {
      if (holder === owner) this.#locks.delete(directory);
    }
  }

  /** Replaces the disk by an empty one. */
  wipe(): void {
    this.restore(new SimulatedDirectoryInode());
  }

  /** What is on stable storage now, for `restore`: a backup, or an older disk. */
  snapshot(): SimulatedDirectoryInode {
    return this.image.snapshot();
  }

  restore(image: SimulatedDirectoryInode): void {
    this.image.restore(image);
    this.#locks.clear();
    this.#usedBytes = sizeOf(this.image.root);
  }

  /** Flips one bit, on stable storage and in what programs see. */
  flipBit(path: string, position: number, bit: number): void {
    const file = this.file(path);
    for (const bytes of [file.visible, file.durable]) {
      const byte = bytes.view(position, position + 1)[0];
      if (byte !== undefined) bytes.write(Uint8Array.of(byte ^ (1 << bit)), position);
    }
  }

  /** Replaces bytes, on stable storage and in what programs see. */
  overwrite(path: string, bytes: Uint8Array, position: number): void {
    const file = this.file(path);
    for (const face of [file.visible, file.durable]) {
      const room = Math.max(0, Math.min(bytes.length, face.size - position));
      face.write(bytes.subarray(0, room), Math.min(position, face.size));
    }
  }

  /** Cuts off the end of the file, on stable storage and in what programs see. */
  shorten(path: string, size: number): void {
    const file = this.file(path);
    this.account(file, path, Math.min(size, file.visible.size));
    for (const face of [file.visible, file.durable]) face.truncate(Math.min(size, face.size));
  }

  /** Returns a copy of a file's current contents, including unsynced writes. */
  contents(path: string): Uint8Array {
    return this.file(path).visible.view().slice();
  }

  // ------------------------------------------------------------------ for this disk's ports

  file(path: string): SimulatedFileInode {
    const node = this.lookup(path);
    if (node?.kind !== 'file') throw diskPathNotFoundError(path);
    return node;
  }

  directory(path: string): SimulatedDirectoryInode {
    const node = this.lookup(path);
    if (node === undefined) throw diskPathNotFoundError(path);
    if (node.kind !== 'directory') throw new DiskError('IO', path, `${path} is not a directory`);
    return node;
  }

  lookup(path: string): SimulatedInode | undefined {
    let node: SimulatedInode = this.image.root;
    for (const part of filePathSegments(path)) {
      const child: SimulatedInode | undefined =
        node.kind === 'directory' ? node.visible.get(this.image.spelling(node, part)) : undefined;
      if (child === undefined) return undefined;
      node = child;
    }
    return node;
  }

  /**
   * The parent directory of `path`, whether or not `path` exists, and the last part of the path.
   */
  parent(path: string): { directory: SimulatedDirectoryInode; name: string } {
    const parts = filePathSegments(path);
    const name = parts.pop();
    if (name === undefined)
      throw new DiskError(
        'DENIED',
        path,
        'the root directory cannot be created, renamed or removed',
      );
    checkFileName(path, name);
    const directory = this.directory(`/${parts.join('/')}`);
    return { directory, name: this.image.spelling(directory, name) };
  }

  list(path: string): DirectoryEntry[] {
    const entries = [...this.directory(path).visible].map(([name, node]) => ({
      name,
      directory: node.kind === 'directory',
    }));
    return entries.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Throws if a fault is due. Every operation calls this first. */
  check(operation: DiskOperation, path: string): void {
    const error = this.#dueError(operation, path);
    for (const listener of this.operationListeners) listener(operation, path, error);
    if (error !== undefined) throw faultAt(error, operation, path);
  }

  /** Throws EMFILE if that fault is due. Opens, listings and syncs of directories call this first. */
  takeDescriptor(path: string): void {
    if (this.lacksDescriptor?.() !== true) return;
    throw new DiskError('IO', path, `cannot open ${path}: EMFILE`, { cause: { code: 'EMFILE' } });
  }

  #dueError(operation: DiskOperation, path: string): DiskErrorCode | undefined {
    for (const [at, entry] of this.#faults.entries()) {
      if (entry.fault.operation !== operation) continue;
      if (entry.fault.path !== undefined && !entry.fault.path.test(path)) continue;
      entry.left--;
      if (entry.left <= 0) this.#faults.splice(at, 1);
      return entry.fault.code ?? 'IO';
    }
    const rate = operation in this.errorRates ? this.#rate(operation) : 0;
    return this.#prng.chance(rate) ? 'IO' : undefined;
  }

  #rate(operation: DiskOperation): number {
    if (operation === 'read' || operation === 'write' || operation === 'datasync') {
      return this.errorRates[operation];
    }
    return 0;
  }

  /** Updates the disk's used space for a file's new size. Throws FULL if it does not fit. */
  account(node: SimulatedFileInode, path: string, newSize: number): void {
    const growth = newSize - node.visible.size;
    if (!node.linked) return;
    if (growth > 0 && this.#usedBytes + growth > this.capacityBytes) {
      throw new DiskError('FULL', path, `no room for ${growth} more bytes in ${path}`);
    }
    this.#usedBytes += growth;
  }

  /** Subtracts a deleted file or directory tree from the disk's used space. */
  unlink(node: SimulatedInode): void {
    if (node.kind === 'directory') {
      for (const child of node.visible.values()) this.unlink(child);
    } else if (node.linked) {
      node.linked = false;
      this.#usedBytes -= node.visible.size;
    }
  }

  lock(directory: string, owner: SimulatedEventOwner | undefined): { release(): void } {
    this.directory(directory);
    const key = filePathSegments(directory).join('/');
    if (this.#locks.has(key)) {
      throw new DiskError('LOCKED', directory, `another process uses ${directory}; stop it first`);
    }
    this.#locks.set(key, owner);
    let held = true;
    return {
      release: (): void => {
        if (held) this.#locks.delete(key);
        held = false;
      },
    };
  }

  /** Does `work` asynchronously after a drawn delay, and settles the promise with the result. */
  offLoop<Result>(
    kind: 'sync' | 'read',
    path: string,
    owner: SimulatedEventOwner | undefined,
    work: () => Result,
  ): Promise<Result> {
    const scheduler = this.#scheduler;
    if (scheduler === undefined) {
      return this.#hung?.test(path) === true
        ? new Promise((resolve) => {
            // Run the operation when the disk stops hanging, unless its process has died by then.
            this.#waiting.push(() => {
              if (owner?.alive !== false) resolve(work());
            });
          })
        : new Promise((resolve) => resolve(work()));
    }
    const facts = { kind: `disk-${kind}`, target: this.name, detail: path.length, owner };
    return new Promise((resolve, reject) => {
      const complete = (): void => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      };
      scheduler.after(this.#delayUs(this.latency[kind]), facts, () => {
        if (this.#hung?.test(path) === true)
          this.#waiting.push(() => scheduler.after(0, facts, complete));
        else complete();
      });
    });
  }

  #delayUs(range: LatencyRange): number {
    const tail = this.#prng.chance(range.tailChance) ? this.#prng.float() * range.tailMs : 0;
    return 1000 * (this.#prng.exponential(range.meanMs) + tail + (range.minMs ?? 0));
  }
}

const faultAt = (code: DiskErrorCode, operation: DiskOperation, path: string): DiskError =>
  new DiskError(code, path, `${operation} of ${path} failed (simulated fault)`);

function sizeOf(node: SimulatedInode): number {
  if (node.kind === 'file') return node.linked ? node.visible.size : 0;
  let sum = 0;
  for (const child of node.visible.values()) sum += sizeOf(child);
  return sum;
}
