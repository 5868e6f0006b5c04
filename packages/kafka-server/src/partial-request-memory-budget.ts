/**
 * The memory budget for partly received requests, shared by all connections. Only bytes that have
 * arrived count, not the size that a client announces. When the budget is used up, the oldest
 * request still gets more, so requests complete one after another. While connections wait for
 * memory, a client that sends too slowly is disconnected. Producers paused by back-pressure get no
 * more memory, and no connection waits for them.
 */

/** Memory limit for partly received requests on all connections. The oldest one may exceed it. */
export const RECEIVE_MEMORY_BYTES_MAX: number = 64 * 1024 * 1024;
/** Requests up to this size do not count towards `RECEIVE_MEMORY_BYTES_MAX`. */
export const SMALL_REQUEST_BYTES: number = 4 * 1024;
/**
 * The lowest rate, in bytes per ms over `RATE_WINDOW_MS`, at which a client must send its request
 * while other connections wait for memory. A slower client is disconnected.
 */
const RATE = 128;
const RATE_WINDOW_MS = 2_000;

export interface PartialRequestConnection {
  /** How many bytes of the connection's current request have arrived. */
  readonly arrivedBytes: number;
  /** Whether producer back-pressure has paused this connection. It gets no more memory while it is paused. */
  readonly isHeld: boolean;
  /** Called when memory may be free. The connection should call `PartialRequestMemoryBudget.reserve` again. */
  onRoom(): void;
  close(): void;
}

interface Taken {
  bytes: number;
  hasArrived: boolean;
  /** How many bytes of the request had arrived when the client's send rate was last checked. */
  seenBytes: number;
  seenMs: number;
}

export class PartialRequestMemoryBudget {
  /** The memory reserved for each connection's request, with the oldest request first. */
  readonly #reserved = new Map<PartialRequestConnection, Taken>();
  readonly #waiting = new Set<PartialRequestConnection>();
  #bytes = 0;

  /**
   * Reserves more memory for a connection's request. If there is no room, it returns false and
   * calls the connection's `onRoom` later.
   */
  reserve(connection: PartialRequestConnection, bytes: number, nowMs: number): boolean {
    const first = this.#first();
    const isRoom = this.#bytes + bytes <= RECEIVE_MEMORY_BYTES_MAX;
    if (!isRoom && first !== undefined && first !== connection) {
      this.#waiting.add(connection);
      return false;
    }
    this.#waiting.delete(connection);
    const taken = this.#reserved.get(connection);
    if (taken === undefined) {
      const seen = { seenBytes: 0, seenMs: nowMs };
      this.#reserved.set(connection, { bytes, hasArrived: false, ...seen });
    } else taken.bytes += bytes;
    this.#bytes += bytes;
    return true;
  }

  /** Marks a connection's request as fully received. The request still counts towards the memory limit. */
  arrived(connection: PartialRequestConnection): void {
    const taken = this.#reserved.get(connection);
    if (taken === undefined || taken.hasArrived) return;
    taken.hasArrived = true;
    this.#wake();
  }

  /** Frees a connection's reservation, when its request starts or the connection has ended. */
  release(connection: PartialRequestConnection): void {
    this.#waiting.delete(connection);
    const taken = this.#reserved.get(connection);
    if (taken === undefined) return;
    this.#reserved.delete(connection);
    this.#bytes -= taken.bytes;
    this.#wake();
  }

  review(nowMs: number): void {
    const isWanted = [...this.#waiting].some(({ isHeld }) => !isHeld);
    for (const [connection, taken] of [...this.#reserved]) {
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
    // Let the connections that wait for memory try again, even if none was freed. One connection is
    // always allowed to exceed the memory limit, to avoid deadlock. If back-pressure has paused
    // that connection, this privilege passes to another one, which may be waiting.
    this.#wake();
  }

  /** Returns the connection with the oldest partly received request. Connections under back-pressure are skipped. */
  #first(): PartialRequestConnection | undefined {
    for (const [connection, { hasArrived }] of this.#reserved) {
      if (!hasArrived && !connection.isHeld) return connection;
    }
    return undefined;
  }

  #wake(): void {
    const first = this.#first();
    if (first !== undefined && this.#waiting.has(first)) first.onRoom();
    for (const next of [...this.#waiting]) {
      // Offer no memory to a producer under back-pressure. It asks again when it is resumed.
      if (next.isHeld) continue;
      next.onRoom();
      if (this.#waiting.has(next)) return;
    }
  }
}
