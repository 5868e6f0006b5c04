/** Caches open rotated files between folder scans, so that a gzip file is not decompressed again at each scan. */
import { defined } from '@relevo/base/assert';
import { openSourceFileReader } from './content.ts';
import type { SourceFileReader } from './content.ts';
import type { ListedFile } from './listing.ts';

export class OpenRotatedFileCache {
  readonly #opened = new Map<string, SourceFileReader | undefined>();
  readonly #used = new Set<string>();

  /** Opens a file through the cache. Rejects if it is gone. Other errors go to `onError`, and give undefined. */
  async open(
    file: ListedFile,
    onError: (error: Error) => void,
  ): Promise<SourceFileReader | undefined> {
    const key = keyOf(file);
    this.#used.add(key);
    if (this.#opened.has(key)) return this.#opened.get(key);
    const content = await openSourceFileReader(file).catch(
      (error: NodeJS.ErrnoException): undefined => {
        if (error.code === 'ENOENT') throw error;
        onError(error);
      },
    );
    this.#opened.set(key, content);
    return content;
  }

  /** Removes an open file from the cache and returns it. The caller must close it. */
  take(file: ListedFile): SourceFileReader {
    const content = defined(this.#opened.get(keyOf(file)), 'an open file');
    this.#opened.delete(keyOf(file));
    return content;
  }

  /** Closes the files that nobody has asked for since the last sweep. */
  async sweep(): Promise<void> {
    for (const [key, content] of this.#opened)
      if (!this.#used.has(key) && this.#opened.delete(key)) await content?.close();
    this.#used.clear();
  }

  close(): Promise<void> {
    this.#used.clear();
    return this.sweep();
  }
}

const keyOf = ({ id, modifiedMs, size }: ListedFile): string => `${id} ${modifiedMs} ${size}`;
