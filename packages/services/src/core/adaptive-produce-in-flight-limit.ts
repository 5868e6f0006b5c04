/**
 * An adaptive limit on a broker's unacknowledged produce bytes. Above it, high-volume producers are
 * paused. That keeps latency low for low-volume producers, whose writes queue behind all those
 * bytes.
 *
 * As in TCP Vegas, the limit shrinks while low-volume producers see much more than the baseline
 * latency, and grows otherwise. The baseline is measured when little is queued, so distant
 * followers and slow disks do not shrink the limit. If there are no low-volume producers, the limit
 * stays at its maximum.
 */

const WINDOW_BYTES_MIN = 256 * 1024;
/** If producers use under half of the limit on bytes in flight, it is lowered towards this size, to dampen bursts. */
const UNUSED_BYTES_MAX = 4 * 1024 * 1024;
/** The target write latency is this multiple of the latency without queueing, but at least `TARGET_MIN_MS`. */
const TARGET_FACTOR = 1.5;
const TARGET_MIN_MS = 25;
/** The limit on bytes in flight is adjusted at most this often, by a factor from `FACTOR_MIN` to `FACTOR_MAX`. */
const PERIOD_MS = 100;
const FACTOR_MIN = 0.25;
const FACTOR_MAX = 1.25;
/** The weight of each new sample in the moving average of write latency. */
const WEIGHT = 0.1;
/**
 * The baseline write latency (without queueing) is assumed to be at most this much above the
 * fastest recent write. Otherwise, queueing caused by other brokers on shared disks would raise the
 * baseline, and every broker would respond by letting even more bytes queue up.
 */
const JITTER_MAX_MS = 30;
const RECENT_MS = 30_000;
/**
 * In-flight produce bytes are limited to keep latency low for low-volume producers. If no such
 * producer has written for this long, the limit returns to its maximum.
 */
const FORGET_MS = 3_000;

interface LightWrite {
  readonly fromMs: number;
  readonly nowMs: number;
  /** The bytes of other writes that were in flight when this write arrived. */
  readonly aheadBytes: number;
}

export class AdaptiveProduceInFlightLimit {
  readonly #bytesMax: number;
  #bytes: number;
  /** The moving average of the latency of writes that had few bytes queued ahead of them. */
  #unqueuedMs = 0;
  /** The lowest write latency seen under light load, in the current time window and in the previous one. */
  #fastest = { sinceMs: -Infinity, currentMs: Infinity, lastMs: Infinity };
  #observedMs = -Infinity;
  #period = { fromMs: -Infinity, writes: 0, tookMs: 0 };

  constructor(bytesMax: number) {
    this.#bytes = this.#bytesMax = bytesMax;
  }

  bytesAt(nowMs: number): number {
    return nowMs >= this.resetsAtMs ? this.#bytesMax : this.#bytes;
  }

  /** The time at which the limit on bytes in flight resets to its maximum if no low-volume producer writes again. */
  get resetsAtMs(): number {
    return this.#observedMs + FORGET_MS;
  }

  /** Adjusts the limit on bytes in flight, using the latency of a low-volume producer's fully replicated write. */
  observe({ fromMs, nowMs, aheadBytes }: LightWrite): void {
    this.#bytes = this.bytesAt(nowMs);
    this.#observedMs = nowMs;
    const period = this.#period;
    // Ignore a write that began before the limit on in-flight bytes was last adjusted: its latency
    // says nothing about the new limit.
    if (fromMs < period.fromMs) return;
    const isUnqueued = aheadBytes <= WINDOW_BYTES_MIN;
    if (isUnqueued || this.#bytes === WINDOW_BYTES_MIN)
      this.#unqueuedMs += WEIGHT * (nowMs - fromMs - this.#unqueuedMs);
    if (aheadBytes <= 2 * WINDOW_BYTES_MIN) this.#noteFastest(nowMs - fromMs, nowMs);
    period.writes++;
    period.tookMs += nowMs - fromMs;
    if (nowMs < period.fromMs + PERIOD_MS) return;
    this.#period = { fromMs: nowMs, writes: 0, tookMs: 0 };
    const targetMs = Math.max(TARGET_MIN_MS, TARGET_FACTOR * this.#baselineLatencyMs(nowMs));
    const factor = targetMs / (period.tookMs / period.writes);
    const isUnused = this.#bytes > Math.max(UNUSED_BYTES_MAX, 2 * aheadBytes);
    if (isUnused && (factor >= 1 || isUnqueued)) this.#resize(this.#bytes / FACTOR_MAX);
    else if (factor >= 1) this.#resize(this.#bytes * Math.min(factor, FACTOR_MAX));
    else if (!isUnqueued)
      this.#resize(Math.min(this.#bytes, aheadBytes) * Math.max(factor, FACTOR_MIN));
  }

  #noteFastest(tookMs: number, nowMs: number): void {
    const { sinceMs, currentMs } = this.#fastest;
    if (nowMs < sinceMs + RECENT_MS) this.#fastest.currentMs = Math.min(currentMs, tookMs);
    else this.#fastest = { sinceMs: nowMs, currentMs: tookMs, lastMs: currentMs };
  }

  /** Estimates the latency of a write with nothing queued ahead of it. Never less than the fastest recent write. */
  #baselineLatencyMs(nowMs: number): number {
    const { sinceMs, currentMs, lastMs } = this.#fastest;
    // If the fastest write was measured long ago, do not use it to cap the latency estimate: the
    // disks may have become slower since.
    const isStale = nowMs > sinceMs + 2 * RECENT_MS;
    const fastestMs = Math.min(currentMs, lastMs);
    if (fastestMs === Infinity) return this.#unqueuedMs;
    const limitMs = isStale ? Infinity : fastestMs + JITTER_MAX_MS;
    return Math.min(Math.max(this.#unqueuedMs, fastestMs), limitMs);
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(Math.max(bytes, WINDOW_BYTES_MIN), this.#bytesMax);
  }
}
