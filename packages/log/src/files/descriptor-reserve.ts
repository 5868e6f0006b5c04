/**
 * Keeps a node working when the process or the machine has too many open files (EMFILE, ENFILE). An
 * open that fails for this reason has changed nothing, and says nothing about the disk. So:
 *
 *   1. The disk holds spare descriptors. After a failed open it gives one up, and tries again.
 *   2. Without spares, asynchronous work waits for a descriptor, as it would for a slow disk.
 *   3. Blocking work cannot wait. If it has several steps, it calls `assertSpareDescriptors` first, and so is
 *      refused before it has changed anything. Its caller tries again, as after a full disk.
 *
 * Only another process that takes each spare as it is given up can still interrupt a change. The log
 * then goes offline, but stays trusted, and opens as after a kill.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { DirectoryEntry, Disk, DiskFile, Logger, Timers } from '@relevo/base/ports';
import { DiskError } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { isOutOfFileDescriptors, noDescriptorsError } from './log-error.ts';

const SPARES = 16;
/** A change of several steps begins only with this many spares. None has as many files open at once. */
const SPARES_MIN = 8;
/** How often an open is tried without a pause. */
const ATTEMPTS_MAX = 2 * SPARES;
const RETRY_MS = 100;

export interface DescriptorReservingDiskDeps {
  readonly disk: Disk;
  readonly timers: Timers;
  readonly logger: Logger;
}

/** Throws a LogError (`noDescriptorsError`) unless the next few opens are sure to succeed. */
export function assertSpareDescriptors(disk: Disk): void {
  const shortage = disk instanceof DescriptorReservingDisk ? disk.shortage() : undefined;
  if (shortage !== undefined) throw noDescriptorsError(shortage);
}

/** Whether the next few opens are sure to succeed. For work that can be left to a later round. */
export const hasSpareDescriptors = (disk: Disk): boolean =>
  !(disk instanceof DescriptorReservingDisk) || disk.shortage() === undefined;

/** Runs `work` again for as long as it fails for lack of descriptors. It must be safe to repeat. */
export const retryOnDescriptorShortage = <Result>(
  disk: Disk,
  work: () => Promise<Result>,
): Promise<Result> => (disk instanceof DescriptorReservingDisk ? disk.retryingOpens(work) : work());

/** Removes a directory and its contents, once there is a descriptor to list it with. */
export const removeTreeRetrying = (disk: Disk, path: string): Promise<void> =>
  retryOnDescriptorShortage(disk, async () => disk.removeTree(path));

export class DescriptorReservingDisk implements Disk {
  readonly replaceOffLoop: Disk['replaceOffLoop'];
  readonly #disk: Disk;
  readonly #deps: DescriptorReservingDiskDeps;
  readonly #spares: { release(): void }[] = [];
  #wanted = 0;
  /** Whether the current shortage was logged. It ends when the reserve is full again. */
  #isLogged = false;

  constructor(deps: DescriptorReservingDiskDeps) {
    this.#disk = deps.disk;
    this.#deps = deps;
    const replace = deps.disk.replaceOffLoop;
    this.replaceOffLoop = replace && ((...all) => this.retryingOpens(() => replace(...all)));
  }

  /** Takes the spare descriptors. */
  start(): void {
    this.#wanted = SPARES;
    this.#refill();
  }

  stop(): void {
    this.#wanted = 0;
    for (const spare of this.#spares.splice(0)) spare.release();
  }

  /** The error of a failed open, if the reserve is low and cannot be filled. */
  shortage(): DiskError | undefined {
    let failure: DiskError | undefined;
    // Spares alone prove nothing: on a machine without descriptors, others take what is given up.
    this.#spares.pop()?.release();
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      const before = this.#spares.length;
      failure = this.#refill();
      const isEnough = this.#spares.length > before && this.#spares.length >= SPARES_MIN;
      if (failure === undefined || isEnough) return undefined;
    }
    if (failure !== undefined) this.#logShortageOnce(failure);
    return failure;
  }

  /** The wait has no limit of its own, like that for a hung disk, and the same checks notice it. */
  async retryingOpens<Result>(work: () => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await work();
      } catch (error) {
        if (!isOutOfFileDescriptors(error)) throw error;
        const spare = attempt < ATTEMPTS_MAX ? this.#spares.pop() : undefined;
        spare?.release();
        if (spare !== undefined) continue;
        this.#logShortageOnce(error);
        await sleep(this.#deps.timers, RETRY_MS);
      }
    }
  }

  #withSpares<Result>(work: () => Result): Result {
    for (let attempt = 1; ; attempt++) {
      try {
        const result = work();
        this.#refill();
        return result;
      } catch (error) {
        if (!isOutOfFileDescriptors(error)) throw error;
        if (attempt === ATTEMPTS_MAX) throw this.#logShortageOnce(error);
        this.#spares.pop()?.release();
      }
    }
  }

  /** Takes the missing spares. Returns the error that has stopped that, if any. */
  #refill(): DiskError | undefined {
    try {
      while (this.#spares.length < this.#wanted && this.#disk.holdDescriptor !== undefined)
        this.#spares.push(this.#disk.holdDescriptor());
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return error;
    }
    this.#isLogged = false;
    return undefined;
  }

  #logShortageOnce(error: unknown): unknown {
    if (this.#isLogged) return error;
    this.#isLogged = true;
    this.#deps.logger.error('too many open files: work that needs a file waits', {
      why: errorMessageOf(error),
      do: 'raise the limit of open files (ulimit -n, or LimitNOFILE of systemd); nothing is damaged',
    });
    return error;
  }

  open(path: string, mode: Parameters<Disk['open']>[1]): DiskFile {
    return this.#withSpares(() => this.#disk.open(path, mode));
  }
  list(directory: string): readonly DirectoryEntry[] {
    return this.#withSpares(() => this.#disk.list(directory));
  }
  removeTree(path: string): void {
    this.#withSpares(() => this.#disk.removeTree(path));
  }
  syncDirectoryNow(directory: string): void {
    this.#withSpares(() => this.#disk.syncDirectoryNow(directory));
  }
  syncDirectory(directory: string): Promise<void> {
    return this.retryingOpens(() => this.#disk.syncDirectory(directory));
  }
  makeFiles(directory: string, files: ReadonlyMap<string, Uint8Array>): Promise<void> {
    return this.retryingOpens(() => this.#disk.makeFiles(directory, files));
  }
  exists(path: string): boolean {
    return this.#disk.exists(path);
  }
  makeDirectory(path: string): void {
    this.#disk.makeDirectory(path);
  }
  rename(from: string, to: string): void {
    this.#disk.rename(from, to);
  }
  remove(path: string): void {
    this.#disk.remove(path);
  }
  freeBytes(path: string): number {
    return this.#disk.freeBytes(path);
  }
  capacityBytes(path: string): number {
    return this.#disk.capacityBytes(path);
  }
  lock(directory: string): { release(): void } {
    return this.#disk.lock(directory);
  }
}
