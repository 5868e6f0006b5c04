/** Finds out from Linux's /proc whether a file is open for writing. Processes that we may not inspect are missed. */
import { constants } from 'node:fs';
import { lstat, readdir, readlink, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { fileIdOf } from './listing.ts';

/** A scan of /proc is cached for this many times as long as it took. */
const REUSE_FACTOR = 20;
/** Errors in /proc that mean that the process has exited, has closed the file, or belongs to another user. */
const INVISIBLE = new Set(['ENOENT', 'ESRCH', 'EACCES', 'EPERM', 'ESTALE']);

export class OpenWriterDetector {
  #last: { startedMs: number; expiresMs: number; links: Map<string, string[]> } | undefined;

  /** Whether any process has the file `id` open for writing. `changedMs` is when the file last changed. */
  async isOpenForWriting(id: string, path: string, changedMs: number): Promise<boolean> {
    if (await this.#isListed(id, path)) return true;
    const startedMs = Date.now();
    if (this.#last && this.#last.startedMs > changedMs && startedMs < this.#last.expiresMs)
      return false;
    const links = await linksByPart();
    const expiresMs = startedMs + REUSE_FACTOR * (Date.now() - startedMs);
    this.#last = { startedMs, expiresMs, links };
    return this.#isListed(id, path);
  }

  /**
   * Whether the last scan of /proc shows the file open for writing. Only open files with the same
   * folder or name as `path` are examined, because `stat` on an unrelated network disk could hang.
   */
  async #isListed(id: string, path: string): Promise<boolean> {
    for (const link of partsOf(path).flatMap((part) => this.#last?.links.get(part) ?? [])) {
      const stats = await visible(stat(link, { bigint: true }));
      if (stats && fileIdOf(stats) === id && (await isForWriting(link))) return true;
    }
    return false;
  }
}

/**
 * The two keys under which an open file is indexed: its folder and its name. The full path would
 * not match if the file was renamed, or if its writer runs in a container with other mounts.
 */
const partsOf = (path: string): string[] => [dirname(path), basename(path)];

async function linksByPart(): Promise<Map<string, string[]>> {
  const links = new Map<string, string[]>();
  const add = async (link: string): Promise<void> => {
    const target = await visible(readlink(link));
    if (!target?.startsWith('/') || !(await isForWriting(link))) return;
    for (const part of partsOf(target)) links.set(part, [...(links.get(part) ?? []), link]);
  };
  for (const pid of ((await visible(readdir('/proc'))) ?? []).filter(Number)) {
    const descriptors = (await visible(readdir(`/proc/${pid}/fd`))) ?? [];
    await Promise.all(descriptors.map((each) => add(`/proc/${pid}/fd/${each}`)));
  }
  return links;
}

const isForWriting = async (link: string): Promise<boolean> =>
  (((await visible(lstat(link)))?.mode ?? 0) & constants.S_IWUSR) !== 0;

const visible = <Value>(result: Promise<Value>): Promise<Value | undefined> =>
  result.catch((error: NodeJS.ErrnoException) => {
    if (INVISIBLE.has(error.code ?? '')) return undefined;
    throw error;
  });
