/** The `Metrics` port. Metrics are plain numbers, so that counting is cheap, and become text at each scrape. */
import { assert } from '@relevo/base/assert';
import type { Counter, Gauge, Histogram, MetricMeasurement, Metrics } from '@relevo/base/ports';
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
  #hasProcessMetrics = false;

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
    read: () => readonly MetricMeasurement[],
    type: 'gauge' | 'counter' = 'gauge',
  ): void {
    assert(!this.#families.has(name), 'a measured metric needs a unique name', { name });
    const samples = (): readonly Sample[] =>
      read().map(({ labels = {}, value }) => ({ labels, value }));
    this.#series(name, help, type, {}, () => ({ samples }));
  }

  read(name: string): readonly MetricMeasurement[] {
    const all = [...(this.#families.get(name)?.series.values() ?? [])];
    return all.flatMap(({ series, labels }) => series.samples(name, labels));
  }

  /** All metrics, including those of the process, in Prometheus' text format. */
  async text(): Promise<{ readonly contentType: string; readonly body: string }> {
    if (!this.#hasProcessMetrics) this.#addProcessMetrics();
    const body = [...this.#families.values()].map(familyText).join('\n');
    return { contentType: 'text/plain; version=0.0.4; charset=utf-8', body };
  }

  #addProcessMetrics(): void {
    this.#hasProcessMetrics = true;
    for (const { name, help, type, read } of processMetrics()) {
      const series = { samples: (): readonly Sample[] => [{ labels: {}, value: read() }] };
      this.#series(name, help, type, {}, () => series);
    }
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

function familyText({ name, help, type, series }: Family): string {
  let text = `# HELP ${name} ${escaped(help)}\n# TYPE ${name} ${type}\n`;
  for (const one of series.values())
    for (const { metricName = name, labels, value } of one.series.samples(name, one.labels))
      text += `${metricName}${labelsText(labels)} ${numberText(value)}\n`;
  return text;
}

function labelsText(labels: Labels): string {
  const pairs = Object.entries(labels).map(
    ([name, value]) => `${name}="${escaped(value).replaceAll('"', '\\"')}"`,
  );
  return pairs.length === 0 ? '' : `{${pairs.join()}}`;
}

function numberText(value: number): string {
  if (value === Infinity) return '+Inf';
  return value === -Infinity ? '-Inf' : String(value);
}

const escaped = (text: string): string => text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
