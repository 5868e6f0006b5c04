/**
 * Adapts the fetch size to the bandwidth. Heartbeats and pings queue behind fetch responses on the
 * same connection, so a response that takes seconds to transfer makes the connection look dead.
 *
 * The size shrinks only if a periodic check finds a response still being downloaded. Response time
 * alone would mislead, because it includes latency and the broker's wait for new records.
 */
import type { RpcStreamSender, TimerHandle, Timers } from '@relevo/base/ports';

/** How often to check for a partly received response. If one spans two checks, the fetch size is halved. */
const CHECK_MS = 500;
/** If a fetch takes longer than this while data keeps arriving, the link is congested: the fetch size shrinks. */
const QUEUED_MS = 1500;
/** If a large response arrives within this time, fetches can grow further without delaying heartbeats. */
const FAST_MS = 100;
const GROWTH = 1.25;
/** If low bandwidth pushes the fetch size below this (two default-sized batches), fetches are sent one at a time. */
const NARROW_BYTES = 128 * 1024;
const BYTES_MIN = 4 * 1024;

export class AdaptiveFetchSize {
  readonly #timers: Timers;
  readonly #bytesMax: number;
  #bytes: number;
  /** How many periodic checks have found the current fetch response only partly received. */
  #checks = 0;
  /** Whether a fetch response was only partly received at the last periodic check. */
  #wasReceiving = false;
  #isFast = false;
  #timer: TimerHandle | undefined;

  constructor(timers: Timers, bytesMax: number) {
    this.#timers = timers;
    this.#bytesMax = bytesMax;
    this.#bytes = bytesMax;
  }

  /** The size limit for the next fetch response. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether bandwidth is so low that only one fetch may be in flight. */
  get isLowBandwidth(): boolean {
    return this.#bytes < Math.min(NARROW_BYTES, this.#bytesMax);
  }

  /** Whether the last answer was large and came quickly, as when a backlog is read over a fast link. */
  get isFast(): boolean {
    return this.#isFast && this.#bytes === this.#bytesMax;
  }

  /** Checks the stream periodically, and halves the fetch size if a response takes too long to download. */
  watch(stream: Pick<RpcStreamSender<never>, 'missingBytes'>): void {
    if (stream.missingBytes === undefined) return;
    this.#timer = this.#timers.after(CHECK_MS, () => {
      this.#wasReceiving = stream.missingBytes?.() !== 0;
      if (this.#wasReceiving && ++this.#checks > 1) this.#scale(1 / 2);
      this.watch(stream);
    });
  }

  answered(bytes: number, tookMs: number): void {
    this.#isFast = bytes >= this.#bytesMax / 4 && tookMs < FAST_MS;
    // Adjust the fetch size only after a large response. A small one is fast at any bandwidth.
    if (this.#checks <= 1 && bytes >= this.#bytes / 4) {
      const wasQueued = this.#wasReceiving && tookMs > QUEUED_MS;
      this.#scale(wasQueued ? 1 / GROWTH : GROWTH);
    }
    this.#checks = 0;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#isFast = false;
    this.#checks = 0;
  }

  #scale(factor: number): void {
    this.#bytes = Math.min(Math.max(Math.floor(this.#bytes * factor), BYTES_MIN), this.#bytesMax);
  }
}
