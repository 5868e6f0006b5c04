/** One producer's part of an accumulator that several producers share. A batch can hold records of many producers. */

interface Batch {
  onSettled(listener: () => void): void;
}

export class ProducerBufferShare {
  /** The unacknowledged batches, with the bytes that this producer has added to each. */
  readonly #parts = new Map<Batch, { bytes: number }>();
  /** This producer's pending `flush` calls. Closing it resolves them, even if shared batches are still in flight. */
  readonly flushes: Set<{ resolve(): void }> = new Set();
  #bufferedBytes = 0;
  #isClosed = false;

  get bufferedBytes(): number {
    return this.#isClosed ? 0 : this.#bufferedBytes;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  batches(): readonly Batch[] {
    return [...this.#parts.keys()];
  }

  add(batch: Batch, bytes: number): void {
    this.#bufferedBytes += bytes;
    const part = this.#parts.get(batch);
    if (part === undefined) this.#trackBatch(batch, { bytes });
    else part.bytes += bytes;
  }

  close(): void {
    this.#isClosed = true;
    for (const flush of this.flushes) flush.resolve();
  }

  #trackBatch(batch: Batch, part: { bytes: number }): void {
    this.#parts.set(batch, part);
    batch.onSettled(() => {
      this.#parts.delete(batch);
      this.#bufferedBytes -= part.bytes;
    });
  }
}
