/**
 * The `Metrics` port. Metrics are plain numbers, so that counting is cheap. prom-client formats them for
 * Prometheus; it is loaded on the first request.
 */
import { assert } from '@relevo/base/assert';
import type { Counter, Gauge, Histogram, Measured, Metrics } from '@relevo/base/ports';
import type { MetricObject, Registry } from 'prom-client';
import { processMetrics } from './process-metrics.ts';

type Labels = Readonly<Record<string, string>>;

/** One line of the Prometheus output. */
interface Sample {
  /** The sample's name, if it differs from its family's: `…_bucket`, `…_sum` or `…_count`. */
  readonly metricName?: string;
  readonly labels: Labels;
  readonly value: number;
}

interface Series {
  samples(name: string, labels: Labels): readonly Sample[];
}

/** All series with the same name. */
interface Family {
  readonly name: string;
  readonly help: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly labelNames: string;
  readonly series: Map<string, { readonly labels: Labels; readonly series: Series }>;
}

export class PromMetrics implements Metrics {
  readonly #families: Map<string, Family> = new Map();
  #registry: Promise<Registry> | undefined;

  counter(name: string, help: string, labels: Labels = {}): Counter {
    return this.#series(name, help, 'counter', labels, () => new CounterSeries());
  }

  gauge(name: string, help: string, labels: Labels = {}): Gauge {
    return this.#series(name, help, 'gauge', labels, () => new GaugeSeries());
  }

  histogram(
    name: string,
    help: string,
    buckets: readonly number[],
    labels: Labels = {},
  ): Histogram {
    return this.#series(name, help, 'histogram', labels, () => new HistogramSeries(buckets));
  }

  measure(
    name: string,
    help: string,
    read: () => readonly Measured[],
    type: 'gauge' | 'counter' = 'gauge',
  ): void {
    assert(!this.#families.has(name), 'a measured metric needs a unique name', { name });
    const samples = (): readonly Sample[] =>
      read().map(({ labels = {}, value }) => ({ labels, value }));
    this.#series(name, help, type, {}, () => ({ samples }));
  }

  read(name: string): readonly Measured[] {
    const all = [...(this.#families.get(name)?.series.values() ?? [])];
    return all.flatMap(({ series, labels }) => series.samples(name, labels));
  }

  /** All metrics, including those of the process, in Prometheus' text format. */
  async text(): Promise<{ readonly contentType: string; readonly body: string }> {
    this.#registry ??= this.#makeRegistry();
    const registry = await this.#registry;
    for (const family of this.#families.values()) {
      if (registry.getSingleMetric(family.name) !== undefined) continue;
      // The cast is safe, because the registry uses only a metric's `name` and `get`.
      registry.registerMetric(
        exposed(family) as unknown as Parameters<Registry['registerMetric']>[0],
      );
    }
    return { contentType: registry.contentType, body: await registry.metrics() };
  }

  async #makeRegistry(): Promise<Registry> {
    const { Registry: PromRegistry } = await import('prom-client');
    for (const { name, help, type, read } of processMetrics()) {
      const series = { samples: (): readonly Sample[] => [{ labels: {}, value: read() }] };
      this.#series(name, help, type, {}, () => series);
    }
    return new PromRegistry();
  }

  /** Returns the existing series if the name and labels are the same. */
  #series<One extends Series>(
    name: string,
    help: string,
    type: Family['type'],
    labels: Labels,
    make: () => One,
  ): One {
    const labelNames = Object.keys(labels).sort().join();
    const family = this.#families.get(name) ?? { name, help, type, labelNames, series: new Map() };
    this.#families.set(name, family);
    assert(
      family.type === type && family.labelNames === labelNames,
      'all series of a metric must have the same type and label names',
      { name, type, labelNames, before: `${family.type} ${family.labelNames}` },
    );
    const key = JSON.stringify(Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1)));
    const known = family.series.get(key);
    // The assertion above guarantees the type.
    if (known !== undefined) return known.series as One;
    const series = make();
    family.series.set(key, { labels: { ...labels }, series });
    return series;
  }
}

class CounterSeries implements Counter, Series {
  #value = 0;

  add(amount: number): void {
    assert(amount >= 0, 'a counter must not decrease', { amount });
    this.#value += amount;
  }

  samples(_name: string, labels: Labels): readonly Sample[] {
    return [{ labels, value: this.#value }];
  }
}

class GaugeSeries implements Gauge, Series {
  #value = 0;

  set(value: number): void {
    this.#value = value;
  }

  samples(_name: string, labels: Labels): readonly Sample[] {
    return [{ labels, value: this.#value }];
  }
}

class HistogramSeries implements Histogram, Series {
  readonly #bounds: readonly number[];
  /** Number of values per bucket, not cumulative. The last bucket has no bound. */
  readonly #counts: number[];
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = Array.from({ length: bounds.length + 1 }, () => 0);
  }

  observe(value: number): void {
    const bounds = this.#bounds;
    let bucket = 0;
    while (bucket < bounds.length && value > (bounds[bucket] ?? 0)) bucket++;
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
    this.#sum += value;
  }

  samples(name: string, labels: Labels): readonly Sample[] {
    let count = 0;
    const buckets = this.#counts.map((inBucket, i) => {
      count += inBucket;
      const le = String(this.#bounds[i] ?? '+Inf');
      return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: count };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: this.#sum },
      { metricName: `${name}_count`, labels, value: count },
    ];
  }
}

/** Converts a metric with all its labelled series to the object that prom-client's registry expects. */
function exposed({ name, help, type, series }: Family): MetricObject & {
  get(): Promise<MetricObject & { readonly values: readonly Sample[] }>;
} {
  // prom-client's text formatter compares the type as a string; its enum does not exist at run time.
  const facts = { name, help, type: type as unknown as MetricObject['type'] } as MetricObject;
  return {
    ...facts,
    get: () =>
      Promise.resolve({
        ...facts,
        values: [...series.values()].flatMap((one) => one.series.samples(name, one.labels)),
      }),
  };
}
