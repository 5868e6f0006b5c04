/**
 * Pings the peer of an HTTP/2 connection, and reports timeouts. It replaces the keepalive of
 * grpc-js, which would close a healthy connection if this process is too busy to read the reply.
 */
import type { Http2Session } from 'node:http2';
import {
  KEEPALIVE_INTERVAL_MS,
  KEEPALIVE_TIMEOUT_MS,
  GRPC_PEER_IP_RECHECK_INTERVAL_MS,
} from './grpc-options.ts';

interface PingEvents {
  onAnswer?(): void;
  /** Called repeatedly while the reply to a ping is overdue, with the time waited so far. */
  onSilence(silentMs: number): void;
}

export class KeepalivePinger {
  /** The HTTP/2 session to ping. Until it is set, no ping can be sent, and the peer counts as silent. */
  #session: Http2Session | undefined;
  readonly #events: PingEvents;
  #timer: NodeJS.Timeout | undefined;
  #isWaiting = false;
  #isStopped = false;

  constructor(events: PingEvents) {
    this.#events = events;
    this.#scheduleNextPing();
  }

  setSession(session: Http2Session): void {
    this.#session = session;
    if (this.#isWaiting) this.send();
  }

  /** Sends a ping now. `onAnswer` is called when this ping is acknowledged, and not for earlier ones. */
  send(onAnswer?: () => void): void {
    if (!this.#isWaiting) this.#awaitReply(GRPC_PEER_IP_RECHECK_INTERVAL_MS);
    if (this.#session === undefined || this.#session.destroyed) return;
    this.#session.ping((error) => {
      if (error) return;
      this.#scheduleNextPing();
      this.#events.onAnswer?.();
      onAnswer?.();
    });
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  #scheduleNextPing(): void {
    this.#isWaiting = false;
    this.#after(KEEPALIVE_INTERVAL_MS, () => this.send());
  }

  /**
   * Waits for a ping's reply. It counts short timer ticks instead of reading the clock, so that
   * time during which this process was blocked does not count towards the timeout.
   */
  #awaitReply(silentMs: number): void {
    this.#isWaiting = true;
    this.#after(GRPC_PEER_IP_RECHECK_INTERVAL_MS, () => {
      this.#awaitReply(silentMs + GRPC_PEER_IP_RECHECK_INTERVAL_MS);
      if (silentMs >= KEEPALIVE_TIMEOUT_MS) this.#events.onSilence(silentMs);
    });
  }

  #after(delayMs: number, run: () => void): void {
    clearTimeout(this.#timer);
    if (!this.#isStopped) this.#timer = setTimeout(run, delayMs).unref();
  }
}
