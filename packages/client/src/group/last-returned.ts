import type { Ownership } from './ownership.ts';
import type { OpenRecords } from './progress.ts';
import type { BusyRecords } from './slow-records.ts';

interface Returned {
  readonly ownership: Ownership;
  readonly open: OpenRecords;
  lastOffset: number;
}

/**
 * The records that a consumer's iterator returned last. They are marked as processed when the
 * application requests the next ones, but not if its loop exits by `break` or an error.
 */
export class LastReturned {
  /** The records returned last. They are kept until the next read, so `commit` can see if their partition was lost. */
  #items: Returned[] = [];
  #isOver = false;

  add(ownership: Ownership, offset: number): void {
    ownership.enter();
    const item = { ownership, open: ownership.open(offset), lastOffset: offset };
    // Start with a literal: on a push to an empty array, V8 allocates room for 17 items.
    if (this.#isOver) this.#items = [item];
    else this.#items.push(item);
    this.#isOver = false;
  }

  /** Sets the offset of the last record of the batch that was just returned. */
  extend(lastOffset: number): void {
    const item = this.#items.at(-1);
    if (item !== undefined) item.lastOffset = lastOffset;
  }

  /** Whether the application may still be working on returned records of a partition that is not lost. */
  get isBusy(): boolean {
    return !this.#isOver && this.#items.some(({ ownership }) => !ownership.isLost);
  }

  /** Returns the records that the for-await loop is processing, even if their partition has been lost. */
  busy(): BusyRecords[] {
    if (this.#isOver) return [];
    return this.#items.map(({ open, ...item }) => ({ ...item, id: open, offset: open.offset }));
  }

  get isLost(): boolean {
    return this.#items.some(({ ownership }) => ownership.isLost);
  }

  /** A partition that was lost before its last returned records were committed, if there is one. */
  get uncommittable(): Ownership | undefined {
    const isLate = ({ ownership: { isLost, committed }, lastOffset }: Returned): boolean =>
      isLost && (committed?.offset ?? 0) <= lastOffset;
    return this.#items.find(isLate)?.ownership;
  }

  finish(): void {
    if (this.#isOver) return;
    for (const { ownership, open } of this.#items) ownership.finish(open);
    this.abandon();
  }

  /** Releases the last returned records without marking them as processed, so their offsets are not committed. */
  abandon(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const { ownership } of this.#items) ownership.leave();
  }
}
