/**
 * Limits the number of old segments with open file handles and loaded indexes by releasing the
 * least recently used ones. Shared by all logs of a data directory.
 */
import { DiskError } from '@relevo/base/ports';

export interface ClosableOpenSegment {
  /** Closes the file handle and drops the indexes. They are loaded again when needed. */
  release(): void;
}

/** Maximum number of old segments kept open, for all logs of a broker. */
export const OPEN_SEGMENTS_MAX = 256;

export class OpenSegmentFileCache {
  readonly #max: number;
  /** The open segments, least recently used first. */
  readonly #open: Set<ClosableOpenSegment> = new Set();

  constructor(max: number = OPEN_SEGMENTS_MAX) {
    this.#max = max;
  }

  get size(): number {
    return this.#open.size;
  }

  touch(segment: ClosableOpenSegment): void {
    this.#open.delete(segment);
    this.#open.add(segment);
    if (this.#open.size <= this.#max) return;
    for (const oldest of this.#open) {
      this.evict(oldest);
      return;
    }
  }

  /**
   * Closes a segment's file and unloads its indexes. Ignores disk errors: the segment is already
   * synced, and its error must not fail an unrelated log that merely needed room in the cache.
   */
  evict(segment: ClosableOpenSegment): void {
    this.#open.delete(segment);
    try {
      segment.release();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  forget(segment: ClosableOpenSegment): void {
    this.#open.delete(segment);
  }
}
