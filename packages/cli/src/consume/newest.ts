/**
 * Merges the last N records of several partitions for `consume --last N`: keeps the N newest by
 * timestamp, and returns them oldest first.
 *
 * Producers set the timestamps, so they can decrease within a partition. To preserve offset order,
 * a record is sorted by the highest timestamp seen so far in its partition. That sort key never
 * changes later, so a record that is not among the newest N can be dropped at any time.
 */
import type { UndecodedConsumedRecord } from './stdout-record-printer.ts';

interface Kept {
  readonly rank: number;
  readonly partition: number;
  readonly offset: number;
  /** The formatted record. The record itself would keep its whole batch in memory. */
  readonly text: Uint8Array;
}

export class NewestRecords {
  readonly #count: number;
  readonly #ranks = new Map<number, number>();
  #kept: Kept[] = [];

  constructor(count: number) {
    this.#count = count;
  }

  /** Adds consumed records. Within each partition, they must be added in offset order. */
  add(
    records: readonly UndecodedConsumedRecord[],
    format: (record: UndecodedConsumedRecord) => Uint8Array,
  ): void {
    for (const record of records) {
      const { partition, offset, timestamp } = record;
      const rank = Math.max(timestamp, this.#ranks.get(partition) ?? -Infinity);
      this.#ranks.set(partition, rank);
      this.#kept.push({ rank, partition, offset, text: format(record) });
    }
    // Trim the list only when it has twice the wanted number of records, to amortize the cost of
    // sorting.
    if (this.#kept.length > 2 * this.#count) this.#kept = this.#newest();
  }

  texts(): readonly Uint8Array[] {
    return this.#newest().map(({ text }) => text);
  }

  #newest(): Kept[] {
    const inOrder = this.#kept.toSorted(
      (a, b) => a.rank - b.rank || a.partition - b.partition || a.offset - b.offset,
    );
    return inOrder.slice(Math.max(0, inOrder.length - this.#count));
  }
}
