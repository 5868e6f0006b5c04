/**
 * Adaptive throttling of reassignments. The *pace* is the rate at which a leader copies records to
 * the new replicas on one other broker.
 *
 * Only the backlog is throttled. With a pace of 10 MB/s, and producers writing 30 MB/s, the replica
 * gets 40 MB/s. The extra 30 MB/s are called *earned*. So the backlog shrinks however high the
 * write rate is.
 *
 * Every `COPY_THROTTLE_WINDOW_MS`, the pace adapts to the *strain* of the source and target brokers: their
 * clients' latency divided by the tolerated latency (`ExcessClientLatencyMonitor`). A strain below 1 raises the
 * pace, and a strain above 1 lowers it, down to a minimum. Every ten seconds the pace drops to that
 * minimum for a moment, on all brokers at the same wall time, so that they see how long clients
 * wait without reassignment traffic.
 */

export const COPY_THROTTLE_WINDOW_MS = 100;
export const REPLICA_COPY_BYTES_PER_SECOND_MIN: number = 2 ** 20;
/** How often a throttled replica copy should call `ReplicaCopyThrottle.grant` again. */
export const REPLICA_COPY_GRANT_INTERVAL_MS = 10;
/**
 * The usual minimum number of bytes that are sent to a new replica at a time. Less is not worth an
 * fsync on the target broker.
 */
export const REPLICA_COPY_CHUNK_BYTES_MIN: number = 64 * 1024;

const START_BYTES_PER_SECOND = 16 * 2 ** 20;
/**
 * How strongly the rate of a replica copy reacts to client latency. In each time window, the rate
 * is divided by (observed latency / tolerated latency) to this power. Latency follows the rate with
 * a delay, so a larger exponent would overshoot.
 */
const GAIN = 0.3;
/** The rate at which a new replica is copied grows by at most this factor per adjustment. */
const RISE_MAX = 1.25;
const FALL_MAX = 0.5;
const PROBE_INTERVAL_MS = 10_000;
const PROBE_MS = 500;
/**
 * A copy rate that was not used for this long is reset, because it says nothing about the current
 * load.
 */
const FORGET_MS = 5000;
/** The capacity of a token bucket, as the time that it takes to fill at its rate. */
const BURST_MS = 50;

/** A token bucket of bytes. Its balance can become negative, because a batch cannot be sent in parts. */
export class ByteTokenBucket {
  bytesPerSecond: number;
  #bytes = 0;
  #atMs: number | undefined;

  constructor(bytesPerSecond: number) {
    this.bytesPerSecond = bytesPerSecond;
  }

  isOpen(nowMs: number): boolean {
    const perMs = this.bytesPerSecond / 1000;
    const refilled = this.#bytes + perMs * (nowMs - (this.#atMs ?? nowMs));
    this.#bytes = Math.min(refilled, perMs * BURST_MS);
    this.#atMs = nowMs;
    return this.#bytes > 0;
  }

  spend(bytes: number): void {
    this.#bytes -= bytes;
  }
}

/** Permission to send one piece of a log to a new replica. */
export interface ReplicaCopyGrant {
  readonly bytes: number;
  /** The effective rate of the replica copy: the lowest of all rate limits that apply to it. */
  readonly bytesPerSecond: number;
  /** The token buckets that are charged for the copied bytes. */
  readonly budgets: readonly ByteTokenBucket[];
}

export class ReplicaCopyThrottle {
  readonly #budget = new ByteTokenBucket(START_BYTES_PER_SECOND);
  #bytesPerSecond = START_BYTES_PER_SECOND;
  #adjustedMs = -Infinity;
  /**
   * Whether the adaptive rate limit has delayed a replica copy in the current time window. Only
   * then may the limit rise, because a limit that was never reached is untested.
   */
  #hasHeldBack = false;

  /** Adapts the copy rate to `strain`: client latency divided by the tolerated latency. Call it before `grant`. */
  adjust(strain: number, nowMs: number, wallMs: number): void {
    const isProbing = strain > 0 && wallMs % PROBE_INTERVAL_MS < PROBE_MS;
    const elapsedMs = nowMs - this.#adjustedMs;
    if (elapsedMs >= COPY_THROTTLE_WINDOW_MS) {
      const riseMax = this.#hasHeldBack && !isProbing ? RISE_MAX : 1;
      const factor = Math.max(FALL_MAX, Math.min(strain ** -GAIN, riseMax));
      const next = elapsedMs > FORGET_MS ? START_BYTES_PER_SECOND : this.#bytesPerSecond * factor;
      this.#bytesPerSecond = Math.max(next, REPLICA_COPY_BYTES_PER_SECOND_MIN);
      this.#adjustedMs = nowMs;
      this.#hasHeldBack = false;
    }
    this.#budget.bytesPerSecond = isProbing
      ? REPLICA_COPY_BYTES_PER_SECOND_MIN
      : this.#bytesPerSecond;
  }

  /**
   * Returns permission to send the next chunk of a log to a new replica, or undefined if the copy
   * must wait. `limits` are the user's throttles. An urgent copy obeys only those, and does not
   * slow down for clients.
   */
  grant(
    limits: readonly ByteTokenBucket[],
    isUrgent: boolean,
    nowMs: number,
  ): ReplicaCopyGrant | undefined {
    if (!limits.every((limit) => limit.isOpen(nowMs))) return undefined;
    if (!isUrgent && !this.#budget.isOpen(nowMs)) {
      this.#hasHeldBack = true;
      return undefined;
    }
    const budgets = isUrgent ? limits : [this.#budget, ...limits];
    const bytesPerSecond = Math.min(2 ** 31, ...budgets.map((each) => each.bytesPerSecond));
    // The more bytes are copied at once, the longer clients are delayed. So a slow replica copy
    // sends small chunks.
    const smallest = Math.min(
      REPLICA_COPY_CHUNK_BYTES_MIN,
      (bytesPerSecond * COPY_THROTTLE_WINDOW_MS) / 1000,
    );
    const bytes = Math.ceil(
      Math.max(smallest, (bytesPerSecond * REPLICA_COPY_GRANT_INTERVAL_MS) / 1000),
    );
    return { bytes, bytesPerSecond, budgets };
  }
}
