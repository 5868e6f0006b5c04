/** Limits unanswered MQTT requests, both per connection and for the whole broker. */

/** Limit for one connection's unanswered requests. Clients are told it as the Receive Maximum. */
export const REQUESTS_MAX = 1024;
const CONNECTION_BYTES_MAX = 4 * 1024 * 1024;
const BYTES_MAX = 64 * 1024 * 1024;
/** The memory that is counted for each request in addition to its packet's bytes. */
const OVERHEAD_BYTES = 1024;

export interface Requester {
  /** Called when the limits on unanswered requests may allow another, so the connection retries. */
  wake(): void;
}

export class RequestBudget {
  readonly #open = new Map<Requester, { count: number; bytes: number }>();
  /** Connections that wait for room under the limit for all connections, longest waiting first. */
  readonly #waiting = new Set<Requester>();
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#open.size === 0;
  }

  has(requester: Requester): boolean {
    return this.#open.has(requester);
  }

  /** Whether a connection may start another request. If not, its `wake` is called later. */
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

  /** Frees the budget held by a connection whose open requests will never be answered. */
  forget(requester: Requester): void {
    this.#free(this.#open.get(requester)?.bytes ?? 0);
    this.#open.delete(requester);
  }

  #free(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    // First wake the connections that have no unanswered requests, or busy connections would take
    // all the freed memory again.
    for (const requester of waiting) if (!this.has(requester)) requester.wake();
    for (const requester of waiting) if (this.has(requester)) requester.wake();
  }
}
