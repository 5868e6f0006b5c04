/**
 * Stores encoded chunks (pages) of delayed jobs in one shared byte array. Each delivery rewrites a
 * page, so one array per page would create more garbage than the jobs themselves take memory.
 */
import type { StoredDelayedJobsPage } from './share-calls.ts';

const LENGTH_BYTES = 2;
const GROWTH = 1.5;

/** Copies a page out of the tables that hold its jobs and its delays. */
export const copyStoredDelayedJobsPage = (
  page: number,
  jobs: EncodedDelayedJobsPageStore,
  delays: EncodedDelayedJobsPageStore,
): StoredDelayedJobsPage => ({
  page,
  jobs: jobs.get(page).slice(),
  ...(delays.has(page) && { delays: delays.get(page).slice() }),
});

export class EncodedDelayedJobsPageStore {
  /** The position of each page in `#bytes`, where its length is followed by its content. */
  readonly #positions = new Map<number, number>();
  #bytes: Uint8Array = new Uint8Array(0);
  #end = 0;

  get size(): number {
    return this.#positions.size;
  }

  numbers(): Iterable<number> {
    return this.#positions.keys();
  }

  has(page: number): boolean {
    return this.#positions.has(page);
  }

  /** A view that is valid until the next `set`; empty if there is no such page. */
  get(page: number): Uint8Array {
    const at = this.#positions.get(page);
    if (at === undefined) return this.#bytes.subarray(0, 0);
    const length = ((this.#bytes[at] ?? 0) << 8) | (this.#bytes[at + 1] ?? 0);
    return this.#bytes.subarray(at + LENGTH_BYTES, at + LENGTH_BYTES + length);
  }

  /** Stores a copy of an encoded chunk (page) of delayed jobs, or deletes the page if `jobs` is empty. */
  set(page: number, jobs: Uint8Array): void {
    const at = this.#positions.get(page);
    if (jobs.length === 0) {
      if (this.#positions.delete(page) && this.size === 0) this.#repack(0);
    } else if (at !== undefined && jobs.length <= this.get(page).length) {
      write(this.#bytes, at, jobs);
    } else {
      const needed = LENGTH_BYTES + jobs.length;
      if (this.#end + needed > this.#bytes.length) this.#repack(needed);
      this.#positions.set(page, this.#end);
      this.#end = write(this.#bytes, this.#end, jobs);
    }
  }

  /** Compacts the stored data into a new byte array that has at least `more` bytes free. */
  #repack(more: number): void {
    let needed = more;
    for (const page of this.numbers()) needed += LENGTH_BYTES + this.get(page).length;
    const bytes = new Uint8Array(Math.ceil(needed * GROWTH));
    this.#end = 0;
    for (const page of this.numbers()) {
      const jobs = this.get(page);
      this.#positions.set(page, this.#end);
      this.#end = write(bytes, this.#end, jobs);
    }
    this.#bytes = bytes;
  }
}

/** Writes `jobs` with a 16-bit length prefix at `at`. Returns the byte position after them. */
function write(bytes: Uint8Array, at: number, jobs: Uint8Array): number {
  bytes[at] = jobs.length >> 8;
  bytes[at + 1] = jobs.length & 0xff;
  bytes.set(jobs, at + LENGTH_BYTES);
  return at + LENGTH_BYTES + jobs.length;
}
