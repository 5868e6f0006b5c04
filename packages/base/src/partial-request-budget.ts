/**
 * Limits the total memory of partly received requests. A limit per client is not enough with
 * thousands of clients. Above the total limit, the clients that have held memory the longest are
 * disconnected.
 */

/** The memory limit for the partly received requests of all clients. Kernel socket buffers are not counted. */
const HELD_BYTES_MAX: number = 256 * 1024 * 1024;

export interface PartialRequestHolder {
  close(): void;
}

export class PartialRequestBudget {
  /** The bytes that each client holds, starting with the client that has held memory the longest. */
  readonly #held = new Map<PartialRequestHolder, number>();
  #bytes = 0;

  add(client: PartialRequestHolder, bytes: number): void {
    this.#held.set(client, (this.#held.get(client) ?? 0) + bytes);
    this.#bytes += bytes;
    for (const slowest of this.#held.keys()) {
      if (this.#bytes <= HELD_BYTES_MAX) return;
      this.remove(slowest);
      slowest.close();
    }
  }

  set(client: PartialRequestHolder, bytes: number): void {
    if (bytes === 0) this.remove(client);
    else this.add(client, bytes - (this.#held.get(client) ?? 0));
  }

  /** Stops counting a client's buffered bytes towards the memory limit. */
  remove(client: PartialRequestHolder): void {
    this.#bytes -= this.#held.get(client) ?? 0;
    this.#held.delete(client);
  }
}
