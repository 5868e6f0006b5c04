/** Detects whether code was called from inside a transaction's callback, or merely runs concurrently with it. */
import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * Tracks which transaction callbacks the running code is inside. All producers share it, because
 * each additional AsyncLocalStorage slows down every promise.
 */
const storage = new AsyncLocalStorage<readonly Call[]>();
let running = 0;

interface Call {
  isRunning: boolean;
}

export class InsideTransactionCallbackDetector {
  #call: Call | undefined;

  get isInside(): boolean {
    return this.#call?.isRunning === true && storage.getStore()?.includes(this.#call) === true;
  }

  async run<Result>(work: () => Result | PromiseLike<Result>): Promise<Result> {
    const call = { isRunning: true };
    const outer = (storage.getStore() ?? []).filter(({ isRunning }) => isRunning);
    this.#call = call;
    running++;
    try {
      return await storage.run([...outer, call], work);
    } finally {
      call.isRunning = false;
      if (--running === 0) storage.disable();
    }
  }
}
