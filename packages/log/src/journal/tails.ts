/**
 * Manages the appends that the logs of a data directory buffer in memory (their "tails"): limits
 * their total size, and decides when they are written to the segment files.
 */
import type { Pace } from '../files/steps.ts';

/**
 * Buffered appends are written after this many calls of `Tails.step`. With one call per second,
 * that is within 5 s.
 */
const AGE_STEPS_MAX = 4;

export interface Tail {
  /** The number of calls of `Tails.step` since the buffered appends were last written. */
  ageSteps: number;
  /**
   * Writes the buffered appends and frees their memory. If the disk is full, they stay buffered.
   */
  expire(): void;
}

export class Tails {
  /** The disk space that the buffered appends of all logs will need. */
  unwrittenBytes = 0;
  readonly #reserved: Map<Tail, number> = new Map();
  #spareBytes: number;

  constructor(bytesMax: number) {
    this.#spareBytes = bytesMax;
  }

  /**
   * Raises the memory reserved for one log's buffered appends to `bytes`. Returns false if the
   * budget that all logs share has no room.
   */
  reserve(tail: Tail, bytes: number): boolean {
    const more = bytes - (this.#reserved.get(tail) ?? 0);
    if (more > this.#spareBytes) return false;
    this.#spareBytes -= more;
    this.#reserved.set(tail, bytes);
    return true;
  }

  free(tail: Tail): void {
    this.#spareBytes += this.#reserved.get(tail) ?? 0;
    this.#reserved.delete(tail);
  }

  /** Writes the buffered appends that are old, or all of them if disk space is low. */
  async step(isSpaceLow: boolean, pace?: Pace): Promise<void> {
    const isDue = (tail: Tail): boolean => ++tail.ageSteps >= AGE_STEPS_MAX || isSpaceLow;
    for (const tail of [...this.#reserved.keys()].filter(isDue)) {
      tail.expire();
      const pause = pace?.yieldIfDue();
      if (pause !== undefined) await pause;
    }
  }
}
