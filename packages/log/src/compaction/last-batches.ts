/**
 * Finds the batches whose headers compaction must keep, so that the producer state can be rebuilt
 * from the log: each producer's last five batches and its last marker (`producer-state.ts`).
 * Rebuilding must work on followers too, and for any offset from the end of the compacted part on,
 * because the log may be truncated to there.
 */
import type { Offset, ProducerId } from '@relevo/base/ids';
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { BatchHeader } from '@relevo/record/batch-header';
import { hasSequence } from '../producers/producer-entry.ts';
import { REMEMBERED_BATCHES } from '../producers/producer-state.ts';
import type { ProducerState } from '../producers/producer-state.ts';

type Batch = Pick<BatchHeader, 'producerId' | 'isControl' | 'lastOffset' | 'baseSequence'>;

export class LastBatches {
  readonly #producers: ProducerState;
  readonly #end: Offset;
  /** For each producer, the last offset of each of its latest batches that `note` has seen. */
  readonly #noted: Map<ProducerId, Offset[]> = new Map();
  /** The offset of the last marker that was noted, by producer. */
  readonly #markers: Map<ProducerId, Offset> = new Map();

  /** `end` is the offset up to which the log is compacted. */
  constructor(producers: ProducerState, end: Offset) {
    this.#producers = producers;
    this.#end = end;
  }

  /**
   * Tracks the last batches and the last marker of each producer. Call it for all batches from some
   * offset up to the end, in order.
   */
  note(batch: Batch): void {
    const { producerId, isControl, lastOffset } = batch;
    // Track only producers that the producer state knows. Their number is limited, which bounds the
    // memory used here.
    if (producerId === NO_PRODUCER_ID || !this.#producers.knows(producerId)) return;
    if (isControl) this.#markers.set(producerId, lastOffset);
    if (!hasSequence(batch)) return;
    const offsets = this.#noted.get(producerId);
    if (offsets === undefined) this.#noted.set(producerId, [lastOffset]);
    else if (offsets.push(lastOffset) > REMEMBERED_BATCHES) offsets.shift();
  }

  /**
   * Whether compaction must keep this batch's header, so that its producer's state can be rebuilt
   * from the log. It errs towards keeping: if this pass has seen only a few of the producer's
   * batches, it may return true for older batches too.
   */
  has(batch: Batch): boolean {
    const { producerId, isControl, lastOffset } = batch;
    const entry = producerId === NO_PRODUCER_ID ? undefined : this.#producers.entryOf(producerId);
    // Nothing is kept for a batch without a producer, or whose producer has expired.
    if (entry === undefined) return false;
    const { batches, marker } = entry;
    const markerOffset = marker?.offset ?? 0;
    if (isControl) {
      const last = markerOffset < this.#end ? markerOffset : this.#markers.get(producerId);
      return lastOffset >= (last ?? 0);
    }
    if (!hasSequence(batch)) return false;
    const isSilent = (batches.at(-1)?.lastOffset ?? markerOffset) < this.#end;
    if (isSilent) return lastOffset >= (batches[0]?.lastOffset ?? Infinity);
    const noted = this.#noted.get(producerId) ?? [];
    return noted.length < REMEMBERED_BATCHES || lastOffset >= (noted[0] ?? 0);
  }
}
