/**
 * How much longer than usual the clients of a broker wait. The figure of a window is its longest
 * wait: for an acknowledgement, for a read from the disk, or for the sync of a follower. Each of
 * these passes through the event loop, so a busy one shows too.
 *
 * "Usual" is only learned while no replica is copied fast from or to this broker. Otherwise each
 * slowdown would become the measure for the next.
 */
import { FLOOR_BYTES_PER_SECOND, WINDOW_MS } from './copy-pace.ts';

/** Clients may wait this many times as long as usual. */
const TOLERANCE = 1.5;
/** Added to every wait: differences far below it are noise. */
const SLACK_MS = 1;
/** "Usual" is the geometric mean of about this many windows. */
const USUAL_WINDOWS = 10;
/** After a fast copy it only counts as this many, because the load may have changed meanwhile. */
const OUTDATED_WINDOWS = 3;
/** The strain is a mean of about this many windows. Single ones differ so much that they would keep the pace at its floor. */
const RECENT_WINDOWS = 3;
/** Copied bytes are still on their way for this long. */
const DRAIN_MS = 200;
/** Without a wait for this long, there are no clients. */
const IDLE_MS = 1000;

export class ClientLatency {
  #windowEndMs = -Infinity;
  /** The longest wait in the current window; undefined: there was none. */
  #worstMs: number | undefined;
  #usualLog = 0;
  #learned = 0;
  #disturbedUntilMs = -Infinity;
  /** The logarithm of the recent waits over the usual ones. */
  #recentLog = 0;

  /** A client has waited this long. */
  observe(waitedMs: number, nowMs: number): void {
    this.#roll(nowMs);
    if (this.#worstMs === undefined) this.#windowEndMs = nowMs + WINDOW_MS;
    this.#worstMs = Math.max(this.#worstMs ?? 0, waitedMs);
  }

  /** A piece of a new replica was sent or received, at this pace. */
  copying(bytesPerSecond: number, nowMs: number): void {
    this.#roll(nowMs);
    if (bytesPerSecond <= FLOOR_BYTES_PER_SECOND) return;
    this.#disturbedUntilMs = nowMs + DRAIN_MS;
    this.#learned = Math.min(this.#learned, OUTDATED_WINDOWS);
  }

  /** The recent waits over what is tolerated. 0: there are no clients. */
  strain(nowMs: number): number {
    this.#roll(nowMs);
    return nowMs - this.#windowEndMs > IDLE_MS ? 0 : Math.exp(this.#recentLog) / TOLERANCE;
  }

  #roll(nowMs: number): void {
    if (this.#worstMs === undefined || nowMs < this.#windowEndMs) return;
    const log = Math.log(this.#worstMs + SLACK_MS);
    this.#worstMs = undefined;
    if (this.#windowEndMs - WINDOW_MS >= this.#disturbedUntilMs) {
      this.#learned = Math.min(this.#learned + 1, USUAL_WINDOWS);
      this.#usualLog += (log - this.#usualLog) / this.#learned;
    }
    // Clients that came during a copy are not known to be any faster without it.
    const usualLog = this.#learned === 0 ? log : this.#usualLog;
    this.#recentLog += (log - usualLog - this.#recentLog) / RECENT_WINDOWS;
  }
}
