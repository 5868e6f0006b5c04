/**
 * Limits the total memory of the large gRPC requests that are being received. Each request reserves
 * its size until it is passed to its handler. Requests that do not fit are paused by HTTP/2 flow
 * control. While any are paused, calls that upload too slowly are cancelled.
 */

/** The total size of the large messages that may be received at the same time. */
const ARRIVING_BYTES_MAX = 80 * 1024 * 1024;
/** While requests wait for memory, an upload is cancelled unless it advances `PROGRESS_BYTES_MIN` in this time. */
const RATE_WINDOW_MS = 2_000;
const PROGRESS_BYTES_MIN = 256 * 1024;
/**
 * A received request occupies memory until its handler reads it. If other requests wait for that
 * memory during more than this many periodic checks, the call is cancelled.
 */
const IDLE_REVIEWS_MAX = 15;

export interface IncomingLargeGrpcMessage {
  readonly bytes: number;
  /** Returns how many bytes of the message have not arrived yet. */
  missingBytes(): number;
  onTurn(): void;
  onTooSlow(): void;
}

interface Turn {
  /** How many bytes of the message had not arrived at the last progress check. Infinity before the first. */
  missingBytes: number;
  idleReviews: number;
}

export class LargeGrpcMessageMemoryLimiter {
  readonly #arriving = new Map<IncomingLargeGrpcMessage, Turn>();
  readonly #waiting = new Set<IncomingLargeGrpcMessage>();
  #bytes = 0;
  #reviews: NodeJS.Timeout | undefined;

  /** Queues a message for memory. If there is room, its `onTurn` is called before this returns. */
  add(message: IncomingLargeGrpcMessage): void {
    this.#waiting.add(message);
    this.#admit();
  }

  /** Releases a message's memory, when the handler has taken it or its call has ended. */
  remove(message: IncomingLargeGrpcMessage): void {
    this.#waiting.delete(message);
    if (this.#arriving.delete(message)) this.#bytes -= message.bytes;
    this.#admit();
  }

  #admit(): void {
    for (const next of this.#waiting) {
      if (this.#bytes + next.bytes > ARRIVING_BYTES_MAX) {
        this.#reviews ??= setInterval(() => this.#evictSlowMessages(), RATE_WINDOW_MS).unref();
        return;
      }
      this.#waiting.delete(next);
      this.#arriving.set(next, { missingBytes: Infinity, idleReviews: 0 });
      this.#bytes += next.bytes;
      next.onTurn();
    }
    clearInterval(this.#reviews);
    this.#reviews = undefined;
  }

  #evictSlowMessages(): void {
    for (const [message, turn] of [...this.#arriving]) {
      if (this.#waiting.size === 0 || !this.#arriving.has(message)) continue;
      const missing = message.missingBytes();
      if (turn.missingBytes - missing < PROGRESS_BYTES_MIN) turn.idleReviews += 1;
      turn.missingBytes = missing;
      if (turn.idleReviews > (missing > 0 ? 0 : IDLE_REVIEWS_MAX)) message.onTooSlow();
    }
  }
}
