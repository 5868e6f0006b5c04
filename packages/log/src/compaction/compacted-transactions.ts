/**
 * What a pass of compaction knows about transactions. It only handles batches below the last stable
 * offset, so each one is committed or aborted. Aborted records are removed and do not supersede
 * earlier records with the same key.
 *
 * A marker is needed while any batch of its transaction is left, even an empty one: without the
 * marker, a replica that reads the batch would take the transaction for open. After that the marker
 * expires like a tombstone.
 */
import type { ProducerId } from '@relevo/base/ids';
import { ReadBatchFilter, NO_ABORTED_TRANSACTIONS } from '@relevo/record/batch-filter';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { AbortedTransactionIndex } from '../producers/aborted-index.ts';

export class CompactedTransactions {
  readonly #index: AbortedTransactionIndex;
  /**
   * The producers for which compaction has kept a transactional batch, and has not yet reached the
   * commit or abort marker. Their next marker must be kept too.
   */
  readonly #withBatches: Set<ProducerId> = new Set();
  #filter: ReadBatchFilter = new ReadBatchFilter(NO_ABORTED_TRANSACTIONS);

  constructor(index: AbortedTransactionIndex) {
    this.#index = index;
  }

  /**
   * Looks up the aborted transactions that overlap these batches. Call it before asking `isAborted`
   * about them.
   */
  prepare(piece: readonly { readonly header: BatchHeader }[]): void {
    const from = piece[0]?.header.baseOffset ?? 0;
    const to = piece.at(-1)?.header.nextOffset ?? 0;
    this.#filter = new ReadBatchFilter(this.#index.between(from, to));
  }

  /** Whether the index of aborted transactions lists the transaction of this batch or marker. */
  isAborted(header: BatchHeader): boolean {
    return this.#filter.isAborted(header);
  }

  /**
   * Notes which transactions still have a batch after compaction. Call it for each batch that
   * stays, in order, from the start of the log on.
   */
  noteKeptBatch({ isTransactional, isControl, producerId }: BatchHeader): void {
    if (isTransactional && !isControl) this.#withBatches.add(producerId);
  }

  /**
   * Call it for each marker. Returns whether a batch of the marker's transaction stays, so that the
   * marker must stay too.
   */
  end({ producerId }: BatchHeader): boolean {
    return this.#withBatches.delete(producerId);
  }
}
