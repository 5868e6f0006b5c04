/**
 * Finds the batches whose headers compaction must keep, so that the producer state can be rebuilt
 * from the log. These are each producer's last five batches and last transaction marker within the
 * range being compacted. Later batches do not count, because they may still be truncated.
 */
import type { Offset, ProducerId } from '@relevo/base/ids';
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { BatchHeader } from '@relevo/record/batch-header';
import { hasProducerSequence } from '../producers/producer-entry.ts';
import { BATCHES_KEPT_PER_PRODUCER } from '../producers/producer-state.ts';
import type { ProducerState } from '../producers/producer-state.ts';

type Batch = Pick<BatchHeader, 'producerId' | 'isControl' | 'lastOffset' | 'baseSequence'>;

export class ProducerBatchesKeptByCompaction {
  readonly #producers: ProducerState;
  readonly #end: Offset;
  /** For each producer, the last offsets of the five newest batches that compaction has read so far. */
  readonly #noted: Map<ProducerId, Offset[]> = new Map();
  /** For each producer, the offset of the last transaction marker that compaction has read. */
  readonly #markers: Map<ProducerId, Offset> = new Map();

  /** `end` is the offset up to which the current compaction run will compact the log. */
  constructor(producers: ProducerState, end: Offset) {
    this.#producers = producers;
    this.#end = end;
  }

  /** Tracks each producer's newest batches. Call it for each batch in the log's dirty part, in offset order. */
  note(batch: Batch): void {
    const { producerId, isControl, lastOffset } = batch;
    // Track only producers that the producer state knows. Their number is limited, which bounds the
    // memory used here.
    if (producerId === NO_PRODUCER_ID || !this.#producers.knows(producerId)) return;
    if (isControl) this.#markers.set(producerId, lastOffset);
    if (!hasProducerSequence(batch)) return;
    const offsets = this.#noted.get(producerId);
    if (offsets === undefined) this.#noted.set(producerId, [lastOffset]);
    else if (offsets.push(lastOffset) > BATCHES_KEPT_PER_PRODUCER) offsets.shift();
  }

  /**
   * Whether compaction must keep this batch's header, so that its producer's state can be rebuilt
   * from the log. Returns true when in doubt.
   */
  has(batch: Batch): boolean {
    const { producerId, isControl, lastOffset } = batch;
    const entry = producerId === NO_PRODUCER_ID ? undefined : this.#producers.entryOf(producerId);
    // The batch has no producer id, or its producer has expired, so no producer state depends on
    // it.
    if (entry === undefined) return false;
    const { batches, marker } = entry;
    const markerOffset = marker?.offset ?? 0;
    if (isControl) {
      const last = markerOffset < this.#end ? markerOffset : this.#markers.get(producerId);
      return lastOffset >= (last ?? 0);
    }
    if (!hasProducerSequence(batch)) return false;
    const isSilent = (batches.at(-1)?.lastOffset ?? markerOffset) < this.#end;
    if (isSilent) return lastOffset >= (batches[0]?.lastOffset ?? Infinity);
    const noted = this.#noted.get(producerId) ?? [];
    return noted.length < BATCHES_KEPT_PER_PRODUCER || lastOffset >= (noted[0] ?? 0);
  }
}
