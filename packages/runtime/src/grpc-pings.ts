/**
 * Pings the peer of an HTTP/2 connection, and reports its silence. The pings of grpc-js would close the
 * connection by themselves, even if the answer is only unread because this process was blocked.
 */
import type { Http2Session } from 'node:http2';
import { KEEPALIVE_INTERVAL_MS, KEEPALIVE_TIMEOUT_MS, SILENCE_MS } from './grpc-options.ts';

interface PingEvents {
  onAnswer?(): void;
  /** A ping has timed out. This is called again and again, until the answer arrives. */
  onSilence(silentMs: number): void;
}

export class Pings {
  /** The HTTP/2 session to ping. Until it is set, no ping can be sent, and the peer counts as silent. */
  #session: Http2Session | undefined;
  readonly #events: PingEvents;
  #timer: NodeJS.Timeout | undefined;
  #isWaiting = false;
  #isStopped = false;

  constructor(events: PingEvents) {
    this.#events = events;
    this.#rest();
  }

  use(session: Http2Session): void {
    this.#session = session;
    if (this.#isWaiting) this.send();
  }

  /** Pings now. `onAnswer` is called only for the answer to this very ping. */
  send(onAnswer?: () => void): void {
    if (!this.#isWaiting) this.#wait(SILENCE_MS);
    if (this.#session === undefined || this.#session.destroyed) return;
    this.#session.ping((error) => {
      if (error) return;
      this.#rest();
      this.#events.onAnswer?.();
      onAnswer?.();
    });
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  #rest(): void {
    this.#isWaiting = false;
    this.#after(KEEPALIVE_INTERVAL_MS, () => this.send());
  }

  /** Times a ping with many short timers, so that a stall of this process is not counted as the peer's silence. */
  #wait(silentMs: number): void {
    this.#isWaiting = true;
    this.#after(SILENCE_MS, () => {
      this.#wait(silentMs + SILENCE_MS);
      if (silentMs >= KEEPALIVE_TIMEOUT_MS) this.#events.onSilence(silentMs);
    });
  }

  #after(delayMs: number, run: () => void): void {
    clearTimeout(this.#timer);
    if (!this.#isStopped) this.#timer = setTimeout(run, delayMs).unref();
  }
}
