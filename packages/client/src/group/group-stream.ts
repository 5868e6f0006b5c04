import { Readable } from 'node:stream';

/**
 * The records of an iterator as a stream. It reads nothing ahead: a record is processed when the next one is read, so one
 * that waits in a buffer would count as processed too early, and could belong to another consumer when it is returned.
 */
export class GroupStream<Item> extends Readable {
  readonly #items: AsyncIterator<Item>;
  readonly #isOurs: () => boolean;

  /** `isOurs`: whether the item that the iterator returned last may still be processed. */
  constructor(items: AsyncIterator<Item>, isOurs: () => boolean) {
    super({ objectMode: true, highWaterMark: 0 });
    this.#items = items;
    this.#isOurs = isOurs;
  }

  /** Drops a buffered record whose partition was lost. One can be buffered if the stream paused during a fetch. */
  override read(size?: number): unknown {
    for (;;) {
      const item: unknown = super.read(size);
      if (item === null || this.#isOurs()) return item;
    }
  }

  override _read(): void {
    this.#items.next().then(
      ({ done, value }) => this.push(done === true ? null : value),
      (error: Error) => this.destroy(error),
    );
  }

  override _destroy(error: Error | null, finish: (error?: Error | null) => void): void {
    const closed = this.#items.return?.() ?? Promise.resolve();
    closed.then(() => finish(error), finish);
  }
}
