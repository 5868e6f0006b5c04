/**
 * Decides how long a fetch waits for records that must be downloaded from the object store. If the
 * fetch has records from other partitions, it does not wait, and the download continues for the
 * next fetch. Otherwise it waits for the download, even past its own deadline.
 */
import type { PartitionReadOutcome, PartitionReadRefusal } from '@relevo/replicas/partition-io';

/** How long a fetch waits for a download from the object store before it returns a retriable error. */
const LOAD_WAIT_MS = 3000;
/**
 * The longest time for which a fetch that got an object store error waits for other partitions'
 * records. Answering at once would put clients that retry without a delay into a busy loop.
 */
const STORE_ERROR_WAIT_MS = 250;
const SLOW_STORE: PartitionReadRefusal = {
  kind: 'refused',
  code: 'OFFSET_NOT_AVAILABLE',
  message: 'the records are still being loaded from the store: try again',
};

/** What one pass over the partitions of a fetch has found. */
interface Pass {
  readonly parts: readonly { readonly outcome: PartitionReadOutcome }[];
  readonly bytes: number;
}

export class TieredFetchWaitPolicy {
  readonly #loads: Promise<void>[] = [];
  readonly #hasError: boolean = false;
  readonly #mustWait: boolean;

  /** Set `isPoll` if the fetch should return on time even while its records are still being downloaded. */
  constructor({ parts, bytes }: Pass, isPoll: boolean) {
    for (const { outcome } of parts) {
      if (outcome.kind === 'refused' && outcome.isOfStore) this.#hasError = true;
      if (outcome.kind === 'records' && outcome.loading && bytes === 0)
        this.#loads.push(outcome.loading.ready);
    }
    this.#mustWait = this.#loads.length > 0 && !isPoll;
  }

  /** Returns a fetch's deadline: extended if it needs an object store download, and shortened if one failed. */
  deadlineOf({ sinceMs, deadlineMs }: { sinceMs: number; deadlineMs: number }): number {
    const extendedMs = this.#mustWait ? Math.max(deadlineMs, sinceMs + LOAD_WAIT_MS) : deadlineMs;
    return this.#hasError ? Math.min(extendedMs, sinceMs + STORE_ERROR_WAIT_MS) : extendedMs;
  }

  /**
   * Returns a retriable error if the partition's records are still being downloaded when the fetch
   * ends. A client could mistake an empty response for the end of the log.
   */
  refusalFor(outcome: PartitionReadOutcome): PartitionReadRefusal | undefined {
    return this.#mustWait && outcome.kind === 'records' && outcome.loading ? SLOW_STORE : undefined;
  }

  /** If the fetch is waiting for downloads from the object store, calls `wake` as soon as one of them ends. */
  whenLoaded(wake: () => void): void {
    if (this.#loads.length > 0) void Promise.race(this.#loads).then(wake);
  }
}
