/**
 * Manages the appends that the logs of a data directory buffer in memory (their "tails"): limits
 * their total size, and decides when they are written to the segment files.
 */
import type { YieldPolicy } from '../files/steps.ts';

/** Appends that are buffered in memory are written to their segment file after about this many seconds. */
const AGE_STEPS_MAX = 4;

export interface ExpiringAppendBuffer {
  /** Roughly how many seconds ago this log's append buffer was last written to its segment file. */
  ageSteps: number;
  /**
   * Writes the buffered appends and frees their memory. If the disk is full, they stay buffered.
   */
  expire(): void;
}

export class AppendBufferMemoryManager {
  /** The disk space that the buffered appends of all logs will need. */
  unwrittenBytes = 0;
  readonly #reserved: Map<ExpiringAppendBuffer, number> = new Map();
  #spareBytes: number;

  constructor(bytesMax: number) {
    this.#spareBytes = bytesMax;
  }

  /**
   * Raises the memory reserved for one log's buffered appends to `bytes`. Returns false if the
   * budget that all logs share has no room.
   */
  reserve(tail: ExpiringAppendBuffer, bytes: number): boolean {
    const more = bytes - (this.#reserved.get(tail) ?? 0);
    if (more > this.#spareBytes) return false;
    this.#spareBytes -= more;
    this.#reserved.set(tail, bytes);
    return true;
  }

  free(tail: ExpiringAppendBuffer): void {
    this.#spareBytes += this.#reserved.get(tail) ?? 0;
    this.#reserved.delete(tail);
  }

  /**
   * Call it every second. Writes out the append buffers that are a few seconds old, or all if the
   * disk is nearly full.
   */
  async step(isSpaceLow: boolean, pace?: YieldPolicy): Promise<void> {
    const isDue = (tail: ExpiringAppendBuffer): boolean =>
      ++tail.ageSteps >= AGE_STEPS_MAX || isSpaceLow;
    for (const tail of [...this.#reserved.keys()].filter(isDue)) {
      tail.expire();
      const pause = pace?.yieldIfDue();
      if (pause !== undefined) await pause;
    }
  }
}
