import { Fifo } from '@relevo/base/fifo';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';

interface Waiter {
  /** Tries to resolve this pending read with fetched records. Returns false if there are none yet. */
  serve(): boolean;
  end(error: RelevoError | undefined): void;
}

/** Reads that wait for records. They are served in order. */
export class WaitingConsumerReads {
  readonly #waiters = new Fifo<Waiter>();
  #isServing = false;

  get isEmpty(): boolean {
    return this.#waiters.size === 0;
  }

  /** Resolves as soon as `take` returns something during a call of `serve`. */
  wait<Item>(take: () => Item | undefined): Promise<IteratorResult<Item, undefined>> {
    return new Promise((resolve, reject) => {
      this.#waiters.push({
        serve: () => {
          const item = take();
          if (item !== undefined) resolve({ done: false, value: item });
          return item !== undefined;
        },
        end: (error) => {
          if (error === undefined) resolve({ done: true, value: undefined });
          else reject(error);
        },
      });
    });
  }

  /** Passes available records to the waiting reads. If `failure()` returns an error, the rest are rejected. */
  serve(failure: () => RelevoError | undefined): void {
    if (this.#isServing) return;
    this.#isServing = true;
    while (failure() === undefined) {
      const waiter = this.#waiters.peek();
      if (waiter === undefined) break;
      try {
        if (!waiter.serve()) break;
        this.#waiters.shift();
      } catch (error) {
        this.#waiters.shift();
        waiter.end(toRelevoError('consuming', error));
      }
    }
    this.#isServing = false;
    const error = failure();
    if (error !== undefined) this.end(error);
  }

  /** Rejects the pending reads. If `serve` is running, it is left to reject them when it finishes. */
  fail(error: RelevoError): void {
    if (!this.#isServing) this.end(error);
  }

  /** Rejects all waiting reads with the error. Without an error, it ends their iterations. */
  end(error: RelevoError | undefined): void {
    for (const waiter of this.#waiters.clear()) waiter.end(error);
  }
}
