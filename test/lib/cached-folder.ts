/** Folders that are slow to fill, such as an installed server. Tests of all clones share them, also at the same time. */
import { createHash, randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readlinkSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { TEST_CACHE } from './paths.ts';

const LOCK_POLL_MS = 200;
const LOCK_WAIT_MS_MAX = 20 * 60_000;

/** The folder for this version of `name`. The first process that asks calls `fill`, and the others wait for it. */
export function cachedFolder(
  name: string,
  version: string,
  fill: (folder: string) => void,
): string {
  const hash = createHash('sha256').update(version).digest('hex').slice(0, 12);
  const link = join(TEST_CACHE, 'installed', `${name}-${hash}`);
  if (existsSync(link)) return realpathSync(link);
  mkdirSync(dirname(link), { recursive: true });
  const lock = `${link}.lock`;
  acquire(lock);
  try {
    if (existsSync(link)) return realpathSync(link);
    // Environments of Python and conda cannot be moved, so a link says that the folder is complete. Each
    // attempt has its own, because the installer of a killed process may still be writing.
    const folder = `${link}-${randomUUID().slice(0, 8)}`;
    mkdirSync(folder);
    try {
      fill(folder);
    } catch (error) {
      rmSync(folder, { recursive: true, force: true });
      throw error;
    }
    rmSync(link, { force: true });
    symlinkSync(folder, link);
    return realpathSync(link);
  } finally {
    rmSync(lock, { force: true });
  }
}

/** A lock is a symbolic link to its owner's process id, so it never exists without one. */
function acquire(lock: string): void {
  for (let waitedMs = 0; waitedMs < LOCK_WAIT_MS_MAX; waitedMs += LOCK_POLL_MS) {
    try {
      symlinkSync(String(process.pid), lock);
      return;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') throw error;
    }
    if (isAbandoned(lock)) rmSync(lock, { force: true });
    else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCK_POLL_MS);
  }
  throw new Error(`another process still holds ${lock}; if none is installing, delete that link`);
}

function isAbandoned(lock: string): boolean {
  try {
    process.kill(Number(readlinkSync(lock)), 0);
    return false;
  } catch (error) {
    return codeOf(error) === 'ESRCH';
  }
}

const codeOf = (error: unknown): unknown =>
  error instanceof Error && 'code' in error ? error.code : undefined;
