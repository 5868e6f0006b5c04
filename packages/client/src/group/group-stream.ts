/**
 * A group consumer as the source of Node.js streams. Streams ask for the next record before their
 * destination has finished the last one, so only the application can say what may be committed.
 */
import { Readable } from 'node:stream';
import { RelevoError } from '@relevo/client-connection/errors';

/** The stack frames of the functions of Node.js that feed an iterable into a stream. */
const FEEDER = /node:internal\/streams\/from:|(pumpTo\w+|readableStreamFromIterable) \(node:/;
/** The message, two frames of the SDK, a generator of the application, its `next`, and the caller. */
const STACK_LINES = 6;

/**
 * Whether the iterator that is being asked for will feed a stream, as in `Readable.from(consumer)` or
 * `pipeline(consumer, …)`. They use an iterator just as a for-await loop does, so only the stack tells.
 */
export const isAskedByStream = (): boolean =>
  FEEDER.test(String(new Error().stack).split('\n', STACK_LINES).join());

export const streamCommitError = (): RelevoError =>
  new RelevoError(
    'INVALID_ARGUMENT',
    'a stream reads ahead of its destination, so a commit could pass records that are never written; use consumer.writeTo(writable), or set autoCommit: false and call commit(offsets) with what is finished',
  );

/** Wraps a group consumer's iterator in a stream that buffers nothing, so that it passes on no record of a lost partition. */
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
