import { Readable } from 'node:stream';

/**
 * Wraps a group consumer's iterator in a stream without read-ahead. The iterator marks a record as
 * processed when the next is requested, so buffered records would be committed too early.
 */
export class GroupConsumerReadableStream<Item> extends Readable {
  readonly #items: AsyncIterator<Item>;
  readonly #isOurs: () => boolean;

  /** `isOurs` returns whether the consumer still owns the partition of the iterator's latest item. */
  constructor(items: AsyncIterator<Item>, isOurs: () => boolean) {
    super({ objectMode: true, highWaterMark: 0 });
    this.#items = items;
    this.#isOurs = isOurs;
  }

  /** Like `Readable.read`, but skips a buffered record if the consumer has lost its partition in the meantime. */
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
