/** Tells calls from the function of a transaction apart from calls that only happen at the same time. */
import { AsyncLocalStorage } from 'node:async_hooks';

/** The transaction callbacks that enclose the running code. It is global, as each instance slows down promises. */
const storage = new AsyncLocalStorage<readonly Call[]>();
let running = 0;

interface Call {
  isRunning: boolean;
}

export class TransactionScope {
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
