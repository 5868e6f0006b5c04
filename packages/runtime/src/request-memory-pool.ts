/**
 * Limits how many large gRPC messages are received at once, so that memory does not grow with the
 * callers. A message holds its share until the handler takes it, and flow control holds back the
 * others. While any are waiting, a call that sends too slowly is cancelled.
 */

/** The total size of the large messages that may be received at the same time. */
const ARRIVING_BYTES_MAX = 80 * 1024 * 1024;
/** While other messages wait, a caller must send `PROGRESS_BYTES_MIN` within this time. */
const RATE_WINDOW_MS = 2_000;
const PROGRESS_BYTES_MIN = 256 * 1024;
/** A call fails if it holds up others for this many checks, because its handler has not taken its message. */
const IDLE_REVIEWS_MAX = 15;

export interface LargeMessage {
  readonly bytes: number;
  /** How much has not arrived yet. */
  missingBytes(): number;
  onTurn(): void;
  onTooSlow(): void;
}

interface Turn {
  /** How many bytes of the message had not arrived at the last progress check. Infinity before the first. */
  missingBytes: number;
  idleReviews: number;
}

export class RequestMemoryPool {
  readonly #arriving = new Map<LargeMessage, Turn>();
  readonly #waiting = new Set<LargeMessage>();
  #bytes = 0;
  #reviews: NodeJS.Timeout | undefined;

  /** Queues a message for memory. If there is room, its `onTurn` is called before this returns. */
  add(message: LargeMessage): void {
    this.#waiting.add(message);
    this.#admit();
  }

  /** Releases a message's memory, when the handler has taken it or its call has ended. */
  remove(message: LargeMessage): void {
    this.#waiting.delete(message);
    if (this.#arriving.delete(message)) this.#bytes -= message.bytes;
    this.#admit();
  }

  #admit(): void {
    for (const next of this.#waiting) {
      if (this.#bytes + next.bytes > ARRIVING_BYTES_MAX) {
        this.#reviews ??= setInterval(() => this.#review(), RATE_WINDOW_MS).unref();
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

  #review(): void {
    for (const [message, turn] of [...this.#arriving]) {
      if (this.#waiting.size === 0 || !this.#arriving.has(message)) continue;
      const missing = message.missingBytes();
      if (turn.missingBytes - missing < PROGRESS_BYTES_MIN) turn.idleReviews += 1;
      turn.missingBytes = missing;
      if (turn.idleReviews > (missing > 0 ? 0 : IDLE_REVIEWS_MAX)) message.onTooSlow();
    }
  }
}
