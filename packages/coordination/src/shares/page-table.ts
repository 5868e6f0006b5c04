/**
 * Pages of delayed jobs by number, in one array. A page changes with each delivery. With an array per page, the old ones
 * would wait for a full garbage collection and need more memory than the jobs.
 */
const LENGTH_BYTES = 2;
const GROWTH = 1.5;

export class PageTable {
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

  /** Copies the bytes. Empty `jobs` delete the page. */
  set(page: number, jobs: Uint8Array): void {
    const at = this.#positions.get(page);
    if (jobs.length === 0) {
      this.#positions.delete(page);
      if (this.size === 0) this.#repack(0);
    } else if (at !== undefined && jobs.length <= this.get(page).length) {
      write(this.#bytes, at, jobs);
    } else {
      const needed = LENGTH_BYTES + jobs.length;
      if (this.#end + needed > this.#bytes.length) this.#repack(needed);
      this.#positions.set(page, this.#end);
      this.#end = write(this.#bytes, this.#end, jobs);
    }
  }

  /** Moves the pages into a new array without gaps, with room for at least `more` bytes. */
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

/** Returns the position after the page. */
function write(bytes: Uint8Array, at: number, jobs: Uint8Array): number {
  bytes[at] = jobs.length >> 8;
  bytes[at + 1] = jobs.length & 0xff;
  bytes.set(jobs, at + LENGTH_BYTES);
  return at + LENGTH_BYTES + jobs.length;
}
