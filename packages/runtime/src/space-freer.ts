/**
 * Frees the space of large removed files in small steps, off the event loop. A file system that frees 256 MiB at once
 * delays the syncs of other files by about 200 ms (measured on ext4 with `discard`).
 *
 * A file keeps its space while it is open. So it is opened before it is removed, and then shortened step by step.
 * That begins only when nobody can read the file any more:
 *
 *   - it has no other name
 *   - its removal is durable, so a power cut cannot bring back a shortened file
 *   - this process has closed it everywhere else
 *
 * Otherwise it is only closed, and the file system frees it at once.
 */
import { close, constants, fstatSync, ftruncate, openSync, statSync } from 'node:fs';
import process from 'node:process';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';

const STEP_BYTES = 2 ** 23;
const PAUSE_MS = 10;
/** The most files that wait to be freed gradually, each with a descriptor. Further ones are freed at once. */
const WAITING_MAX = 64;
/**
 * Large files are held open while they are deleted, so that their space can be freed gradually
 * afterwards. One deletion opens at most this many. The space of further files is freed at once.
 */
const OPENED_MAX = 256;

const truncateOffLoop = promisify(ftruncate);

export interface GradualFileDeleterDeps {
  readonly syncDirectory: (directory: string) => Promise<void>;
  readonly isInUse: (inode: number) => boolean;
}

export class GradualFileDeleter {
  readonly #deps: GradualFileDeleterDeps;
  #last: Promise<void> = Promise.resolve();
  #waiting = 0;

  constructor(deps: GradualFileDeleterDeps) {
    this.#deps = deps;
  }

  /** Runs `remove`, which unlinks `paths` below `directory`, and then frees their space gradually. */
  around(paths: readonly string[], directory: string, remove: () => void): void {
    const open: number[] = [];
    // Skip gradual freeing on Windows: it holds the file open, which would prevent replacing it.
    for (const path of process.platform === 'win32' ? [] : paths) {
      if (open.length === OPENED_MAX) break;
      open.push(...openIfLarge(path));
    }
    try {
      remove();
    } finally {
      for (const fd of open) this.#free(fd, directory);
    }
  }

  #free(fd: number, directory: string): void {
    if (this.#waiting === WAITING_MAX) return closeOffLoop(fd);
    this.#waiting++;
    this.#last = this.#last
      .then(() => this.#shorten(fd, directory))
      // An error is ignored, because closing the file frees its space too.
      .catch(() => undefined)
      .finally(() => {
        this.#waiting--;
        closeOffLoop(fd);
      });
  }

  async #shorten(fd: number, directory: string): Promise<void> {
    const { nlink, ino, size } = fstatSync(fd);
    if (nlink > 0) return;
    await this.#deps.syncDirectory(directory);
    if (this.#deps.isInUse(ino)) return;
    for (let left = size - STEP_BYTES; left > 0; left -= STEP_BYTES) {
      await truncateOffLoop(fd, left);
      await pause(PAUSE_MS, undefined, { ref: false });
    }
  }
}

/** Opens the file if it is large, and returns its descriptor. Otherwise, or after an error, returns `[]`. */
function openIfLarge(path: string): number[] {
  try {
    const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
    return size >= STEP_BYTES / 2 ? [openSync(path, constants.O_WRONLY)] : [];
  } catch {
    return [];
  }
}

/** Closes a deleted file asynchronously, and ignores errors. */
const closeOffLoop = (fd: number): void => close(fd, () => undefined);
