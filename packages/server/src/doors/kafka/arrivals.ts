/**
 * Memory for requests that arrive in pieces, for all connections together. Only what has arrived counts, not what a
 * client announces. When the memory is used up, the request that began first still gets more, so that one after the other is
 * completed. While others wait, a client that sends too slowly is disconnected. Producers that are held take no more
 * memory, and nobody waits for them.
 */

/** For all connections together. The request that began first may exceed it. */
export const ARRIVING_BYTES_MAX: number = 64 * 1024 * 1024;
/** Smaller requests are not counted. */
export const UNCOUNTED_BYTES: number = 4 * 1024;
/** A client must send this many bytes per ms, over this time, while others wait. */
const RATE = 128;
const RATE_WINDOW_MS = 2_000;

export interface Arriving {
  /** Bytes of its request that have arrived. */
  readonly arrivedBytes: number;
  /** It takes no more memory for now, whatever room there is. */
  readonly isHeld: boolean;
  /** There may be room now: call `take` again. */
  onRoom(): void;
  close(): void;
}

interface Taken {
  bytes: number;
  hasArrived: boolean;
  /** How much had arrived when it was last looked at, and when that was. */
  seenBytes: number;
  seenMs: number;
}

export class Arrivals {
  /** The request that began first is first. */
  readonly #taken = new Map<Arriving, Taken>();
  readonly #waiting = new Set<Arriving>();
  #bytes = 0;

  /** Takes more memory for the request of a connection. False: `onRoom` is called later. */
  take(connection: Arriving, bytes: number, nowMs: number): boolean {
    const first = this.#first();
    const isRoom = this.#bytes + bytes <= ARRIVING_BYTES_MAX;
    if (!isRoom && first !== undefined && first !== connection) {
      this.#waiting.add(connection);
      return false;
    }
    this.#waiting.delete(connection);
    const taken = this.#taken.get(connection);
    if (taken === undefined) {
      const seen = { seenBytes: 0, seenMs: nowMs };
      this.#taken.set(connection, { bytes, hasArrived: false, ...seen });
    } else taken.bytes += bytes;
    this.#bytes += bytes;
    return true;
  }

  /** The request is complete. It keeps its memory until `release`. */
  arrived(connection: Arriving): void {
    const taken = this.#taken.get(connection);
    if (taken === undefined || taken.hasArrived) return;
    taken.hasArrived = true;
    this.#wake();
  }

  /** The request is being handled, or the connection has ended. */
  release(connection: Arriving): void {
    this.#waiting.delete(connection);
    const taken = this.#taken.get(connection);
    if (taken === undefined) return;
    this.#taken.delete(connection);
    this.#bytes -= taken.bytes;
    this.#wake();
  }

  review(nowMs: number): void {
    const isWanted = [...this.#waiting].some(({ isHeld }) => !isHeld);
    for (const [connection, taken] of [...this.#taken]) {
      const { arrivedBytes } = connection;
      const forMs = nowMs - taken.seenMs;
      const isExcused = !isWanted || connection.isHeld || this.#waiting.has(connection);
      if (!isExcused && !taken.hasArrived) {
        if (forMs < RATE_WINDOW_MS) continue;
        if (arrivedBytes - taken.seenBytes < forMs * RATE) {
          connection.close();
          continue;
        }
      }
      taken.seenBytes = arrivedBytes;
      taken.seenMs = nowMs;
    }
    // The first one may be held since the last time.
    this.#wake();
  }

  /** The request that began first, of those that are not complete and go on. */
  #first(): Arriving | undefined {
    for (const [connection, { hasArrived }] of this.#taken) {
      if (!hasArrived && !connection.isHeld) return connection;
    }
    return undefined;
  }

  #wake(): void {
    const first = this.#first();
    if (first !== undefined && this.#waiting.has(first)) first.onRoom();
    for (const next of [...this.#waiting]) {
      // It asks again when it is released.
      if (next.isHeld) continue;
      next.onRoom();
      if (this.#waiting.has(next)) return;
    }
  }
}
