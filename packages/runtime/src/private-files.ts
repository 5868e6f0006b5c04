/** Closes the new files of a process to the other users of the machine, and finds older ones that are open. */
import { readdir, realpath, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MODE_OF_OTHERS } from '@relevo/base/file-modes';
import type { Logger } from '@relevo/base/ports';

const RECHECK_MS = 2_000;
const OTHERS_MAY_ENTER = 0o001;

/** Tightens the umask, also for child processes. It is only for Relevo's own processes. */
export function closeNewFilesToOthers(): void {
  // Node.js tells the umask only in exchange for a new one.
  process.umask(process.umask(0o077) | MODE_OF_OTHERS);
}

/**
 * Returns a function that names one entry of each directory that is open to other users, if it has
 * any. The search runs in the background, because a disk may hang. It stays at an open entry until
 * that is closed, and needs only one pass, because new entries are closed.
 */
export function watchOpenFiles(directories: readonly string[], logger: Logger): () => string[] {
  const found = new Map<string, string>();
  const search = async (directory: string): Promise<void> => {
    for (const name of await readdir(directory)) {
      const path = resolve(directory, name);
      while (await isOpen(path).catch(unlessMissing)) {
        found.set(directory, path);
        await delay(RECHECK_MS, undefined, { ref: false });
      }
      found.delete(directory);
    }
  };
  // Windows has no such modes.
  for (const directory of process.platform === 'win32' ? [] : directories) {
    search(directory)
      .catch(unlessMissing)
      .catch((error: unknown) => logger.warn('cannot check the modes of files', { error }));
  }
  return () => directories.flatMap((directory) => found.get(directory) ?? []);
}

const isOpen = async (path: string): Promise<boolean> =>
  ((await stat(path)).mode & MODE_OF_OTHERS) !== 0 && mayEnter(dirname(await realpath(path)));

/** Whether other users may enter the directory and all above it. */
const mayEnter = async (directory: string): Promise<boolean> =>
  ((await stat(directory)).mode & OTHERS_MAY_ENTER) !== 0 &&
  (directory === dirname(directory) || mayEnter(dirname(directory)));

function unlessMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
}
