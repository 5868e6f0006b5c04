/** Latencies in an HDR histogram: 1 µs to an hour, three significant digits. */
import { createHistogram } from 'node:perf_hooks';

const HIGHEST_US = 3_600_000_000;
const PERCENTILES = [50, 99, 99.9] as const;

export interface LatencySummary {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export class LatencyHistogram {
  readonly #histogram = createHistogram({ highest: HIGHEST_US, figures: 3 });

  add(ms: number): void {
    this.#histogram.record(Math.min(HIGHEST_US, Math.max(1, Math.round(ms * 1000))));
  }

  get count(): number {
    return this.#histogram.count;
  }

  summary(): LatencySummary {
    const [p50Ms = 0, p99Ms = 0, p999Ms = 0] = PERCENTILES.map(
      (percentile) => this.#histogram.percentile(percentile) / 1000,
    );
    // The maximum is approximate too: the histogram reports the upper bound of its bucket.
    return { p50Ms, p99Ms, p999Ms, maxMs: this.#histogram.max / 1000 };
  }
}
