/** Hides the aborted batches of a fetch response. It is independent of the SDK's filter, so the two share no bugs. */
import type { BatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';

interface Aborted {
  readonly producerId: number;
  readonly firstOffset: number;
}

export class AbortedProducers {
  #ahead: readonly Aborted[];
  readonly #current = new Set<number>();

  constructor(aborted: readonly Aborted[]) {
    this.#ahead = aborted;
  }

  /** True for markers and aborted batches. Call it for each batch, in order. */
  hides(header: BatchHeader, bytes: Uint8Array, at: number): boolean {
    for (const { producerId, firstOffset } of this.#ahead) {
      if (firstOffset <= header.lastOffset) this.#current.add(producerId);
    }
    this.#ahead = this.#ahead.filter(({ firstOffset }) => firstOffset > header.lastOffset);
    if (!header.isControl) return header.isTransactional && this.#current.has(header.producerId);
    const isAbort = header.recordCount > 0 && decodeControlBatch(bytes, at).type === 'abort';
    if (isAbort) this.#current.delete(header.producerId);
    return true;
  }
}
