/**
 * Tells which offsets were written so recently that they are certainly in memory. Reading
 * those synchronously takes microseconds, less than a round trip to the thread pool. All logs of a
 * broker share one count of written bytes.
 */
import type { Offset } from '@relevo/base/ids';

/** Data counts as recent until this many more bytes are written to all logs. */
const RECENT_BYTES = 128 * 2 ** 20;
/**
 * To estimate which records are still in the page cache, a log notes the offsets of some of its
 * appends. It notes the next one once all logs together have written this many more bytes.
 */
const MARK_BYTES = 4 * 2 ** 20;

export class WrittenBytesCounter {
  bytes = 0;
}

interface Mark {
  readonly offset: Offset;
  readonly atBytes: number;
}

export class PageCacheResidencyTracker {
  readonly #count: WrittenBytesCounter;
  /** Samples of appends, oldest first: the offset, and how many bytes all logs had written by then. */
  #marks: Mark[] = [];

  constructor(count: WrittenBytesCounter) {
    this.#count = count;
  }

  note(offset: Offset, bytes: number): void {
    const last = this.#marks.at(-1);
    if (last === undefined || this.#count.bytes - last.atBytes >= MARK_BYTES) {
      this.#forgetOld();
      // Unlike `push`, `concat` reserves no spare room, which adds up over thousands of logs.
      this.#marks = this.#marks.concat({ offset, atBytes: this.#count.bytes });
    }
    this.#count.bytes += bytes;
  }

  /** Whether all records from `offset` on were written so recently that they are still in the page cache. */
  covers(offset: Offset): boolean {
    this.#forgetOld();
    const first = this.#marks[0];
    return first !== undefined && first.offset <= offset;
  }

  truncateTo(offset: Offset): void {
    this.#marks = this.#marks.filter((mark) => mark.offset < offset);
  }

  #forgetOld(): void {
    while (this.#marks[0] !== undefined) {
      if (this.#count.bytes - this.#marks[0].atBytes <= RECENT_BYTES) return;
      this.#marks.shift();
    }
  }
}
