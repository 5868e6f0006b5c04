/**
 * Large messages arrive in turns, so that their memory does not grow with the number of callers. A turn lasts until the
 * handler has taken the message. Flow control holds back the callers that wait. While some do, a caller that hardly
 * sends loses its call.
 */

/** For the messages that have a turn, together. */
const ARRIVING_BYTES_MAX = 80 * 1024 * 1024;
/** While others wait, a caller must send this much in this time. */
const RATE_WINDOW_MS = 2_000;
const PROGRESS_BYTES_MIN = 256 * 1024;
/** So many reviews may pass until the handler takes a complete message. It may wait for its caller to read. */
const IDLE_REVIEWS_MAX = 15;

export interface LargeMessage {
  readonly bytes: number;
  /** How much has not arrived yet. */
  missingBytes(): number;
  onTurn(): void;
  onTooSlow(): void;
}

interface Turn {
  /** At the last review; Infinity: there was none yet. */
  missingBytes: number;
  idleReviews: number;
}

export class RequestMemoryPool {
  readonly #arriving = new Map<LargeMessage, Turn>();
  readonly #waiting = new Set<LargeMessage>();
  #bytes = 0;
  #reviews: NodeJS.Timeout | undefined;

  /** `onTurn` may be called within this call. */
  add(message: LargeMessage): void {
    this.#waiting.add(message);
    this.#admit();
  }

  /** The handler has the message, or its call has ended. */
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
