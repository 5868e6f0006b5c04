/**
 * Measures how much longer than usual the clients of a broker wait, so that reassignments can slow
 * down for them. Each time window is represented by its longest wait: for an acknowledgement, a
 * disk read, or the sync of a follower. All of these pass through the event loop, so they also
 * reveal a busy event loop.
 *
 * "Usual" is only learned while no replica is copied fast from or to this broker. Otherwise each
 * slowdown would become the measure for the next.
 */
import { REPLICA_COPY_BYTES_PER_SECOND_MIN, COPY_THROTTLE_WINDOW_MS } from './copy-throttle.ts';

/** Reassignments slow down when client latency exceeds its usual value by this factor. */
const TOLERANCE = 1.5;
/** Added to every measured latency, so that noise such as a rise from 0.1 to 0.2 ms does not count as a doubling. */
const SLACK_MS = 1;
/** The baseline of client latency is a moving geometric mean over about this many time windows. */
const USUAL_WINDOWS = 10;
/**
 * The baseline of client latency is a moving average, which is frozen during a fast replica copy.
 * Afterwards it may be outdated, so it gets the weight of only this many samples and adapts
 * quickly.
 */
const OUTDATED_WINDOWS = 3;
/**
 * Recent client latency is averaged over about this many measuring windows. Single windows vary so
 * much that reacting to each would keep reassignments throttled to their minimum rate.
 */
const RECENT_WINDOWS = 3;
/** For how long after reassignment traffic the measured client latency is assumed to be affected by it. */
const DRAIN_MS = 200;
/** If no client wait was observed for this long, the broker counts as having no clients. */
const IDLE_MS = 1000;

export class ExcessClientLatencyMonitor {
  #windowEndMs = -Infinity;
  /** The longest client wait in the current measuring window; undefined if none was observed. */
  #worstMs: number | undefined;
  #usualLog = 0;
  #learned = 0;
  #disturbedUntilMs = -Infinity;
  /** A moving average of log(client latency / baseline latency). At 0, clients are served as fast as usual. */
  #recentLog = 0;

  /** Records how long a client has waited. */
  observe(waitedMs: number, nowMs: number): void {
    this.#roll(nowMs);
    if (this.#worstMs === undefined) this.#windowEndMs = nowMs + COPY_THROTTLE_WINDOW_MS;
    this.#worstMs = Math.max(this.#worstMs ?? 0, waitedMs);
  }

  /**
   * Records that data for a new replica was sent or received at this rate. While a copy runs above
   * the minimum rate, the baseline of client latency is not updated.
   */
  noteCopying(bytesPerSecond: number, nowMs: number): void {
    this.#roll(nowMs);
    if (bytesPerSecond <= REPLICA_COPY_BYTES_PER_SECOND_MIN) return;
    this.#disturbedUntilMs = nowMs + DRAIN_MS;
    this.#learned = Math.min(this.#learned, OUTDATED_WINDOWS);
  }

  /**
   * Returns the ratio of recent client waits to the tolerated wait: above 1, clients wait too long.
   * Returns 0 if there are no clients.
   */
  latencyRatio(nowMs: number): number {
    this.#roll(nowMs);
    return nowMs - this.#windowEndMs > IDLE_MS ? 0 : Math.exp(this.#recentLog) / TOLERANCE;
  }

  #roll(nowMs: number): void {
    if (this.#worstMs === undefined || nowMs < this.#windowEndMs) return;
    const log = Math.log(this.#worstMs + SLACK_MS);
    this.#worstMs = undefined;
    if (this.#windowEndMs - COPY_THROTTLE_WINDOW_MS >= this.#disturbedUntilMs) {
      this.#learned = Math.min(this.#learned + 1, USUAL_WINDOWS);
      this.#usualLog += (log - this.#usualLog) / this.#learned;
    }
    // There is no baseline if clients have only been seen while a replica was being copied. Then
    // use their current latency as the baseline, because nothing shows that the copy slows them
    // down.
    const usualLog = this.#learned === 0 ? log : this.#usualLog;
    this.#recentLog += (log - usualLog - this.#recentLog) / RECENT_WINDOWS;
  }
}
