/**
 * The newest records of several partitions, for --last: of the last n records of each partition, the n
 * with the latest timestamps, oldest first.
 *
 * Producers set the timestamps, so they may go back within a partition. To keep the order of each
 * partition, a record counts as at least as new as the records before it. This rank never changes when
 * more records arrive, so everything that is not among the newest n can be dropped at any time.
 */
import type { RawRecord } from './record-writer.ts';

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

  /** The records of each partition must come in order. */
  add(records: readonly RawRecord[], format: (record: RawRecord) => Uint8Array): void {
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
