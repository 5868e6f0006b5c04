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
  /** The fastest write behind a nearly short queue. With distant followers, the average would take too long to reach it. */
  #fastestMs: number | undefined;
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
    if (aheadBytes <= 2 * WINDOW_BYTES_MIN)
      this.#fastestMs = Math.min(this.#fastestMs ?? Infinity, nowMs - fromMs);
    period.writes++;
    period.tookMs += nowMs - fromMs;
    if (nowMs < period.fromMs + PERIOD_MS) return;
    this.#period = { fromMs: nowMs, writes: 0, tookMs: 0 };
    const usualMs = Math.max(this.#unqueuedMs, this.#fastestMs ?? 0);
    const targetMs = Math.max(TARGET_MIN_MS, TARGET_FACTOR * usualMs);
    const factor = targetMs / (period.tookMs / period.writes);
    const isUnused = this.#bytes > Math.max(UNUSED_BYTES_MAX, 2 * aheadBytes);
    if (isUnused && (factor >= 1 || isUnqueued)) this.#resize(this.#bytes / FACTOR_MAX);
    else if (factor >= 1) this.#resize(this.#bytes * Math.min(factor, FACTOR_MAX));
    else if (!isUnqueued)
      this.#resize(Math.min(this.#bytes, aheadBytes) * Math.max(factor, FACTOR_MIN));
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(Math.max(bytes, WINDOW_BYTES_MIN), this.#bytesMax);
  }
}
