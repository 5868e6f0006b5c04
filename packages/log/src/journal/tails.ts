/** The tails of all logs of a data directory: their shared memory budget, and when they are due. */
import type { Pace } from '../files/steps.ts';

/** With a step per second, a tail is written within 5 s. */
const AGE_STEPS_MAX = 4;

export interface Tail {
  /** Counts the steps since it was last written. */
  ageSteps: number;
  /** Writes it and frees its memory. If the disk is full, it stays. */
  expire(): void;
}

export class Tails {
  /** The disk space that the tails will need. */
  unwrittenBytes = 0;
  readonly #reserved: Map<Tail, number> = new Map();
  #spareBytes: number;

  constructor(bytesMax: number) {
    this.#spareBytes = bytesMax;
  }

  /** Raises the memory of a tail to `bytes`. Returns false if the budget has no room. */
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

  /** Writes the tails that are old, or all of them if disk space is low. */
  async step(isSpaceLow: boolean, pace?: Pace): Promise<void> {
    const isDue = (tail: Tail): boolean => ++tail.ageSteps >= AGE_STEPS_MAX || isSpaceLow;
    for (const tail of [...this.#reserved.keys()].filter(isDue)) {
      tail.expire();
      const pause = pace?.yieldIfDue();
      if (pause !== undefined) await pause;
    }
  }
}
