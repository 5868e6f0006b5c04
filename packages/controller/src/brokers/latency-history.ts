/** Tracks one latency of a broker, such as its fsync time: recent samples, and a long-term baseline. */

/** How many latency samples are kept. With one per broker heartbeat, they cover four seconds by default. */
const WINDOW = 16;
/** The least time between two samples, so that a burst of heartbeats cannot displace all older samples. */
const SAMPLE_GAP_MS = 200;
/** The baseline latency follows a drop at once, but a rise only over about this many samples (ten minutes). */
const RISE_SAMPLES = 2400;

export class LatencyHistory {
  #samples: number[] = [];
  #sampledAtMs = -Infinity;
  #usualMs: number | undefined;

  add(latencyMs: number, nowMs: number): void {
    if (nowMs - this.#sampledAtMs < SAMPLE_GAP_MS) return;
    this.#sampledAtMs = nowMs;
    if (this.#samples.push(latencyMs) > WINDOW) this.#samples.shift();
    const { medianMs } = this;
    if (medianMs === undefined) return;
    const usualMs = this.#usualMs ?? medianMs;
    this.#usualMs = Math.min(medianMs, usualMs + (medianMs - usualMs) / RISE_SAMPLES);
  }

  /** Forgets the recent samples, but keeps the long-term baseline (`baselineMs`). */
  clear(): void {
    this.#samples = [];
  }

  get baselineMs(): number | undefined {
    return this.#usualMs;
  }

  /** The median of the recent samples; undefined until the window is half full. */
  get medianMs(): number | undefined {
    return this.#samples.length < WINDOW / 2 ? undefined : quantile(this.#samples, 0.5);
  }

  /** The 25th percentile of the recent latencies, which a brief spike does not raise. 0 with too few samples. */
  get sustainedMs(): number {
    return this.#samples.length < WINDOW ? 0 : quantile(this.#samples, 0.25);
  }
}

/** Returns the given quantile (0.5 for the median) without interpolating, or 0 if `values` is empty. */
export const quantile = (values: readonly number[], share: number): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length * share)] ?? 0;
