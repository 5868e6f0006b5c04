/** Limits the requests that wait for the services: for each connection, and for all together. */

/** For one connection. It is also the Receive Maximum that clients are told. */
export const REQUESTS_MAX = 1024;
const CONNECTION_BYTES_MAX = 4 * 1024 * 1024;
const BYTES_MAX = 64 * 1024 * 1024;
/** What a request takes besides its bytes. */
const OVERHEAD_BYTES = 1024;

export interface Requester {
  /** There may be room now. */
  wake(): void;
}

export class RequestBudget {
  readonly #open = new Map<Requester, { count: number; bytes: number }>();
  /** For the common limit, longest first. */
  readonly #waiting = new Set<Requester>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#open.size === 0;
  }

  has(requester: Requester): boolean {
    return this.#open.has(requester);
  }

  /** False: it is woken later. */
  admits(requester: Requester): boolean {
    const own = this.#open.get(requester);
    if (own !== undefined && (own.count >= REQUESTS_MAX || own.bytes >= CONNECTION_BYTES_MAX))
      return false;
    if (this.#bytes < BYTES_MAX) return true;
    this.#waiting.add(requester);
    return false;
  }

  take(requester: Requester, bytes: number): void {
    const own = this.#open.get(requester) ?? { count: 0, bytes: 0 };
    if (own.count++ === 0) this.#open.set(requester, own);
    own.bytes += bytes + OVERHEAD_BYTES;
    this.#bytes += bytes + OVERHEAD_BYTES;
  }

  give(requester: Requester, bytes: number): void {
    const own = this.#open.get(requester);
    if (own === undefined) return;
    if (--own.count === 0) this.#open.delete(requester);
    own.bytes -= bytes + OVERHEAD_BYTES;
    this.#free(bytes + OVERHEAD_BYTES);
    requester.wake();
  }

  /** Its requests will not be answered. */
  forget(requester: Requester): void {
    this.#free(this.#open.get(requester)?.bytes ?? 0);
    this.#open.delete(requester);
  }

  #free(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    // Those without open requests first, or busy ones would take all the room again.
    for (const requester of waiting) if (!this.has(requester)) requester.wake();
    for (const requester of waiting) if (this.has(requester)) requester.wake();
  }
}
