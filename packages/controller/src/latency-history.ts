/** The last few seconds of one latency of one broker, and what is usual for it. */

/** With the default interval of heartbeats, this many samples cover four seconds. */
const WINDOW = 16;
/** Extra heartbeats come in bursts, which must not fill the window. */
const SAMPLE_GAP_MS = 200;
/** The usual latency falls at once, and rises over about this many samples (ten minutes). */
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

  /** Forgets the recent samples, but not what is usual. */
  clear(): void {
    this.#samples = [];
  }

  get usualMs(): number | undefined {
    return this.#usualMs;
  }

  /** The median of the recent samples; undefined until the window is half full. */
  get medianMs(): number | undefined {
    return this.#samples.length < WINDOW / 2 ? undefined : quantile(this.#samples, 0.5);
  }

  /** The latency that three quarters of a full window reach, or 0. One hiccup does not raise it. */
  get sustainedMs(): number {
    return this.#samples.length < WINDOW ? 0 : quantile(this.#samples, 0.25);
  }
}

/** Returns 0 for no values. The median of two values is the higher one. */
export const quantile = (values: readonly number[], share: number): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length * share)] ?? 0;
