/**
 * How many unanswered bytes producers may have before the heavy ones are paused. All batches share the streams to
 * the followers and the disks, so a small write waits for every byte that is ahead of it.
 *
 * As in TCP Vegas, delay sets the window. It shrinks while the writes of light producers take much longer than they
 * do behind a short queue, and grows otherwise. So distant followers and slow disks keep the window that they need.
 * Without light producers, nobody gains from a short queue, and the window is wide open.
 */

const WINDOW_BYTES_MIN = 256 * 1024;
/** An unused window shrinks to about this size, because a burst would fill it before any delay shows. */
const UNUSED_BYTES_MAX = 4 * 1024 * 1024;
/** Light producers may wait this many times as long as behind a short queue, and always `TARGET_MIN_MS`. */
const TARGET_FACTOR = 1.5;
const TARGET_MIN_MS = 25;
/** The window changes at most this often, by a factor between these two. */
const PERIOD_MS = 100;
const FACTOR_MIN = 0.25;
const FACTOR_MAX = 1.25;
/** The weight of a new write in the moving average of `#unqueuedMs`. */
const WEIGHT = 0.1;
/**
 * The average counts only up to this much above the fastest recent write. It includes the queues of other leaders on
 * the same disks, so the brokers would otherwise raise each other's targets without end.
 */
const JITTER_MAX_MS = 30;
const RECENT_MS = 30_000;
/** The window opens when no light producer has been answered for this long. */
const FORGET_MS = 3_000;

interface LightWrite {
  readonly fromMs: number;
  readonly nowMs: number;
  /** The unanswered bytes at the write's arrival. */
  readonly aheadBytes: number;
}

export class ProduceWindow {
  readonly #bytesMax: number;
  #bytes: number;
  /** How long a write takes behind a short queue. */
  #unqueuedMs = 0;
  /** The fastest writes behind a nearly short queue, in this period of `RECENT_MS` and in the last. */
  #fastest = { sinceMs: -Infinity, currentMs: Infinity, lastMs: Infinity };
  #observedMs = -Infinity;
  #period = { fromMs: -Infinity, writes: 0, tookMs: 0 };

  constructor(bytesMax: number) {
    this.#bytes = this.#bytesMax = bytesMax;
  }

  bytesAt(nowMs: number): number {
    return nowMs >= this.opensMs ? this.#bytesMax : this.#bytes;
  }

  /** When the window will be wide open, unless a light producer is answered before. */
  get opensMs(): number {
    return this.#observedMs + FORGET_MS;
  }

  /** Takes note of a light producer's write that all in-sync replicas have confirmed. */
  observe({ fromMs, nowMs, aheadBytes }: LightWrite): void {
    this.#bytes = this.bytesAt(nowMs);
    this.#observedMs = nowMs;
    const period = this.#period;
    // A write from before the last change says nothing about the present window.
    if (fromMs < period.fromMs) return;
    const isUnqueued = aheadBytes <= WINDOW_BYTES_MIN;
    if (isUnqueued || this.#bytes === WINDOW_BYTES_MIN)
      this.#unqueuedMs += WEIGHT * (nowMs - fromMs - this.#unqueuedMs);
    if (aheadBytes <= 2 * WINDOW_BYTES_MIN) this.#noteFastest(nowMs - fromMs, nowMs);
    period.writes++;
    period.tookMs += nowMs - fromMs;
    if (nowMs < period.fromMs + PERIOD_MS) return;
    this.#period = { fromMs: nowMs, writes: 0, tookMs: 0 };
    const targetMs = Math.max(TARGET_MIN_MS, TARGET_FACTOR * this.#usualMs(nowMs));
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

  /** With distant followers, the average alone would take too long to reach the round trip. */
  #usualMs(nowMs: number): number {
    const { sinceMs, currentMs, lastMs } = this.#fastest;
    // If batches are so large that the queue is never short, only the average notices slower disks.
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
