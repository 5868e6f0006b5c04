/**
 * When the batches of a log were written, as a few marks on the monotonic clock. It gives producers
 * their ages when a log is read again or copied. Record timestamps cannot, because clients choose them.
 */

/** All batches below `offset` were written at least `ageMs` ago. */
export interface OffsetAge {
  readonly offset: number;
  readonly ageMs: number;
}

export class ProducerHistory {
  /** Each entry says that all batches below `offset` were written by `atMs`. Both fields ascend. */
  #marks: { readonly offset: number; readonly atMs: number }[] = [];

  ages(nowMs: number): OffsetAge[] {
    return this.#marks.map(({ offset, atMs }) => ({ offset, ageMs: Math.floor(nowMs - atMs) }));
  }

  learn(ages: readonly OffsetAge[], nowMs: number): this {
    for (const { offset, ageMs } of ages) this.mark(offset, nowMs - ageMs);
    return this;
  }

  /** The latest time at which this offset can have been written. */
  writtenMs(offset: number): number {
    return this.#marks.find((mark) => mark.offset > offset)?.atMs ?? Infinity;
  }

  /** Notes that all batches below `offset` were written by `atMs`. */
  mark(offset: number, atMs: number): void {
    if (this.writtenMs(offset - 1) <= atMs) return;
    this.#marks = [
      ...this.#marks.filter((mark) => mark.atMs < atMs),
      { offset, atMs },
      ...this.#marks.filter((mark) => mark.offset > offset),
    ];
  }

  /** Thins the (offset, time) samples to a few dozen. A batch may then look up to a third younger, but never older. */
  thin(nowMs: number): void {
    let keptMs = -Infinity;
    this.#marks = this.#marks.filter(({ atMs }, at, all) => {
      const next = all[at + 1];
      if (next !== undefined && next.atMs - keptMs < (nowMs - next.atMs) / 2) return false;
      keptMs = atMs;
      return true;
    });
  }

  /** Forgets the write times of the offsets from `end` on, after a truncation. Returns whether any were known. */
  truncateTo(end: number): boolean {
    const atMs = this.writtenMs(end);
    if (atMs === Infinity) return false;
    this.#marks = this.#marks.filter(({ offset }) => offset <= end);
    this.mark(end, atMs);
    return true;
  }
}
