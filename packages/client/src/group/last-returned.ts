import type { ConsumerOwnedPartition } from './ownership.ts';
import type { InProgressRecords } from './progress.ts';
import type { RecordsBeingHandled } from './slow-records.ts';

interface Returned {
  readonly ownership: ConsumerOwnedPartition;
  readonly open: InProgressRecords;
  lastOffset: number;
}

/**
 * The records that a consumer's iterator returned last. They are marked as processed when the
 * application requests the next ones, but not if its loop exits by `break` or an error.
 */
export class LastReturnedRecords {
  /** The records that the iterator returned last. `commit` uses them to check if their partition has been lost. */
  #items: Returned[] = [];
  #isOver = false;

  add(ownership: ConsumerOwnedPartition, offset: number): void {
    ownership.enter();
    const item = { ownership, open: ownership.open(offset), lastOffset: offset };
    // `[item]` saves memory: a push to an empty array would make V8 allocate 17 slots.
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
  busy(): RecordsBeingHandled[] {
    if (this.#isOver) return [];
    return this.#items.map(({ open, ...item }) => ({ ...item, id: open, offset: open.offset }));
  }

  get isLost(): boolean {
    return this.#items.some(({ ownership }) => ownership.isLost);
  }

  /** A partition that was lost before its last returned records were committed, if there is one. */
  get uncommittable(): ConsumerOwnedPartition | undefined {
    const isLate = ({ ownership: { isLost, committed }, lastOffset }: Returned): boolean =>
      isLost && (committed?.offset ?? 0) <= lastOffset;
    return this.#items.find(isLate)?.ownership;
  }

  finish(): void {
    if (this.#isOver) return;
    for (const { ownership, open } of this.#items) ownership.finish(open);
    this.abandon();
  }

  /** Lets a revocation proceed without the iterator's latest records. It does not mark them as processed. */
  abandon(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const { ownership } of this.#items) ownership.leave();
  }
}
