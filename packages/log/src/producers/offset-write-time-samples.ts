/**
 * Keeps a few (offset, time) samples that show roughly when a log's batches were written. When
 * producer state is rebuilt from the log, they tell how long each producer has been idle. Record
 * timestamps cannot be used for that, because clients choose them.
 */

/** All batches below `offset` were written at least `ageMs` ago. */
export interface OffsetAge {
  readonly offset: number;
  readonly ageMs: number;
}

export class OffsetWriteTimeSamples {
  /** Each entry says that all batches below `offset` were written by `atMs`. Both fields ascend. */
  #marks: { readonly offset: number; readonly atMs: number }[] = [];

  ages(nowMs: number): OffsetAge[] {
    return this.#marks.map(({ offset, atMs }) => ({ offset, ageMs: Math.floor(nowMs - atMs) }));
  }

  learn(ages: readonly OffsetAge[], nowMs: number): this {
    for (const { offset, ageMs } of ages) this.mark(offset, nowMs - ageMs);
    return this;
  }

  /** An upper bound for the time at which this offset was written; Infinity if unknown. */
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

  /** Drops samples of write times until a few dozen remain. A batch may then seem up to a third younger than it is. */
  downsample(nowMs: number): void {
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
