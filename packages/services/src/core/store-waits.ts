/**
 * Decides how long a fetch waits for records from the object store. Such partitions are loaded in
 * parallel, and do not delay the fetch's other partitions. A load that is unfinished when the
 * response is sent continues, so that the next fetch can use it. A fetch that has no other records
 * to return waits for the load, even past its own deadline.
 */
import type { ReadOutcome, ReadRefusal } from '@relevo/replicas/partition-io';

/** After this time, partitions whose records are still being loaded get an error that clients retry. */
const LOAD_WAIT_MS = 3000;
/**
 * The longest time for which a fetch that got an object store error waits for other partitions'
 * records. Answering at once would put clients that retry without a delay into a busy loop.
 */
const STORE_ERROR_WAIT_MS = 250;
const SLOW_STORE: ReadRefusal = {
  kind: 'refused',
  code: 'OFFSET_NOT_AVAILABLE',
  message: 'the records are still being loaded from the store: try again',
};

/** What one pass over the partitions of a fetch has found. */
interface Pass {
  readonly parts: readonly { readonly outcome: ReadOutcome }[];
  readonly bytes: number;
}

export class StoreWaits {
  readonly #loads: Promise<void>[] = [];
  readonly #hasError: boolean = false;
  readonly #mustWait: boolean;

  /**
   * `isPoll`: the caller asks again after an empty response, so the fetch need not wait for loads
   * from the object store.
   */
  constructor({ parts, bytes }: Pass, isPoll: boolean) {
    for (const { outcome } of parts) {
      if (outcome.kind === 'refused' && outcome.isOfStore) this.#hasError = true;
      if (outcome.kind === 'records' && outcome.loading && bytes === 0)
        this.#loads.push(outcome.loading.ready);
    }
    this.#mustWait = this.#loads.length > 0 && !isPoll;
  }

  /** Returns the new deadline of a fetch that arrived at `sinceMs`. */
  deadlineOf({ sinceMs, deadlineMs }: { sinceMs: number; deadlineMs: number }): number {
    const extendedMs = this.#mustWait ? Math.max(deadlineMs, sinceMs + LOAD_WAIT_MS) : deadlineMs;
    return this.#hasError ? Math.min(extendedMs, sinceMs + STORE_ERROR_WAIT_MS) : extendedMs;
  }

  /**
   * Returns a retriable error if the fetch had to wait for the object store and this partition is
   * still loading, because an empty response would look like the end of the log.
   */
  refusalFor(outcome: ReadOutcome): ReadRefusal | undefined {
    return this.#mustWait && outcome.kind === 'records' && outcome.loading ? SLOW_STORE : undefined;
  }

  /**
   * Calls `wake` when the first load from the object store has ended, unless the fetch has found
   * records already.
   */
  whenLoaded(wake: () => void): void {
    if (this.#loads.length > 0) void Promise.race(this.#loads).then(wake);
  }
}
