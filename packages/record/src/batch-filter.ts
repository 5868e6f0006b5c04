/**
 * Decides which fetched batches an application sees (KIP-98). A broker returns batches as they are
 * stored, with markers and aborted records, and lists the aborted transactions among them.
 */
import type { BatchHeader } from './batch-header.ts';

/** The offset range of an aborted transaction. Only the batches of its producer in that range are aborted. */
export interface AbortedTransaction {
  readonly producerId: number;
  /** The offset of the transaction's first record in the partition. */
  readonly firstOffset: number;
  /** The offset of the transaction's abort marker. */
  readonly lastOffset: number;
}

export const NO_ABORTED_TRANSACTIONS: readonly AbortedTransaction[] = [];

type Batch = Pick<BatchHeader, 'isControl' | 'isTransactional' | 'producerId' | 'baseOffset'>;

/** A filter for the batches of one read. They may be checked in any order. */
export class ReadBatchFilter {
  readonly #byProducer: Map<number, AbortedTransaction[]> = new Map();

  /** `aborted`: as the broker lists them, in the order of their markers; empty for read_uncommitted. */
  constructor(aborted: readonly AbortedTransaction[]) {
    for (const transaction of aborted) {
      this.#byProducer.getOrInsert(transaction.producerId, []).push(transaction);
    }
  }

  /** False for markers and aborted batches. A reader must still move its position past them. */
  isVisible(batch: Batch): boolean {
    return !batch.isControl && !this.isAborted(batch);
  }

  /** Whether the batch has records of an aborted transaction, or is the abort marker of one. */
  isAborted({ isTransactional, producerId, baseOffset }: Batch): boolean {
    const aborted = isTransactional ? this.#byProducer.get(producerId) : undefined;
    if (aborted === undefined) return false;
    let low = 0;
    let high = aborted.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((aborted[middle]?.lastOffset ?? Infinity) < baseOffset) low = middle + 1;
      else high = middle;
    }
    return baseOffset >= (aborted[low]?.firstOffset ?? Infinity);
  }
}
