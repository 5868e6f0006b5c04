/**
 * The transactions of one log (KIP-98). Like the producer state, they depend only on the batches.
 *
 *     first transactional batch ──> open ──marker──> ended ──high watermark passes it──> stable
 *
 * An ended transaction still holds the last stable offset back, because a new leader may not have
 * its marker.
 */
import type { Offset, ProducerId } from '@relevo/base/ids';
import type { BatchHeader } from '@relevo/record/batch-header';
import { AbortedTransactionIndex } from './aborted-index.ts';
import type { TransactionMarker } from '../segment/markers.ts';

export interface OpenTransaction {
  readonly firstOffset: Offset;
  /** When this replica appended or loaded the transaction's first batch, on the monotonic clock. */
  readonly receivedMs: number;
}

export interface EndedTransaction {
  readonly firstOffset: Offset;
  readonly markerOffset: Offset;
}

/** A transaction marker in the log, with the details that `PartitionTransactionState` needs. */
export interface StoredTransactionMarker extends TransactionMarker {
  /** The base offset of the segment with the marker. */
  readonly segment: Offset;
}

export const toStoredTransactionMarker = (
  segment: Offset,
  marker: TransactionMarker | undefined,
): StoredTransactionMarker | undefined => marker && { ...marker, segment };

type Batch = Pick<BatchHeader, 'producerId' | 'baseOffset' | 'isControl' | 'isTransactional'>;

const NONE_OPEN: ReadonlyMap<ProducerId, OpenTransaction> = new Map();

export class PartitionTransactionState {
  readonly aborted: AbortedTransactionIndex = new AbortedTransactionIndex();
  /**
   * The open transactions by producer. Undefined until the first transaction, because most logs
   * have none.
   */
  #open: Map<ProducerId, OpenTransaction> | undefined;
  /**
   * Ended transactions that still hold back the last stable offset, because the high watermark has
   * not passed their markers. They are in offset order. A transaction that lies entirely within the
   * offset range of another is left out, because it makes no difference.
   */
  #ended: EndedTransaction[] = [];

  /** The open transactions by producer, in the order of their first offsets. */
  get open(): ReadonlyMap<ProducerId, OpenTransaction> {
    return this.#open ?? NONE_OPEN;
  }

  /** The ended transactions whose markers are not known to be below the high watermark. */
  get ended(): readonly EndedTransaction[] {
    return this.#ended;
  }

  clear(): void {
    this.restore([], []);
    this.aborted.restore([]);
  }

  restore(
    open: readonly (readonly [ProducerId, OpenTransaction])[],
    ended: readonly EndedTransaction[],
  ): void {
    const sorted = open.toSorted(([, one], [, other]) => one.firstOffset - other.firstOffset);
    this.#open = sorted.length === 0 ? undefined : new Map(sorted);
    this.#ended = [...ended];
  }

  /** Records a batch of the log. Batches must come in offset order. */
  note(batch: Batch, marker: StoredTransactionMarker | undefined, receivedMs: number): void {
    const { producerId, baseOffset } = batch;
    if (marker !== undefined) this.#end(producerId, baseOffset, marker);
    else if (batch.isTransactional && !batch.isControl && !this.open.has(producerId)) {
      this.#open ??= new Map();
      this.#open.set(producerId, { firstOffset: baseOffset, receivedMs });
    }
  }

  /**
   * Forgets the ended transactions whose markers are now below the high watermark. Call it when the
   * high watermark moves.
   */
  noteHighWatermark(highWatermark: Offset): void {
    let count = 0;
    while ((this.#ended[count]?.markerOffset ?? Infinity) < highWatermark) count++;
    if (count > 0) this.#ended.splice(0, count);
  }

  /**
   * The first offset of the earliest transaction that has no marker below the high watermark, or
   * the high watermark if there is no such transaction (invariant T2).
   */
  lastStableOffset(highWatermark: Offset): Offset {
    this.noteHighWatermark(highWatermark);
    const firstEnded = this.#ended[0]?.firstOffset ?? highWatermark;
    return Math.min(highWatermark, firstEnded, this.#firstOpen ?? highWatermark) as Offset;
  }

  get #firstOpen(): Offset | undefined {
    return this.#open?.values().next().value?.firstOffset;
  }

  #end(
    producerId: ProducerId,
    markerOffset: Offset,
    { result, segment }: StoredTransactionMarker,
  ): void {
    const firstOffset = this.open.get(producerId)?.firstOffset;
    if (firstOffset === undefined) return;
    this.#open?.delete(producerId);
    while ((this.#ended.at(-1)?.firstOffset ?? -1) > firstOffset) this.#ended.pop();
    this.#ended.push({ firstOffset, markerOffset });
    if (result === 'commit') return;
    const lastStableOffset = this.#firstOpen ?? markerOffset + 1;
    const entry = { producerId, firstOffset, lastOffset: markerOffset, lastStableOffset };
    this.aborted.add(entry, segment);
  }
}
