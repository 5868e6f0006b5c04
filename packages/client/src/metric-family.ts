/**
 * Adds metrics to a prom-client registry. That needs no dependency on prom-client, because a
 * registry accepts any object with `name` and `get`.
 *
 * A registry accepts each metric name only once, so all clients in a process share the metric
 * objects. Labels tell the clients apart, and values with equal labels are merged.
 */
import { checkOptionalObjectHasMethods } from '@relevo/client-connection/options';

/** A `Registry` of prom-client 14 or later. */
export interface MetricsRegistry {
  registerMetric(metric: never): void;
}

type Labels = Readonly<Record<string, string>>;

interface Source<Metrics> {
  metrics(): Metrics;
}

interface Value {
  readonly value: number;
  readonly labels?: Readonly<Record<string, string | number>>;
  /** For histograms: the suffix of the metric name, such as `_bucket` or `_sum`. */
  readonly suffix?: string;
}

export interface MetricDefinition<Metrics> {
  readonly name: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  /** How values with equal labels are merged. Default: `sum`. */
  readonly aggregator?: 'sum' | 'max';
  readonly read: (metrics: Metrics) => readonly Value[];
}

/** Adds the metrics of `source`, such as a client, to a registry. Returns a function that removes them. */
export type RegisterMetrics<Metrics> = (
  registry: MetricsRegistry,
  source: Source<Metrics>,
  labels: Labels,
) => () => void;

export function createMetricsRegistrar<Metrics>(
  definitions: readonly MetricDefinition<Metrics>[],
): RegisterMetrics<Metrics> {
  const registrations = new WeakMap<
    MetricsRegistry,
    { sources: Map<Source<Metrics>, Labels>; metrics: readonly object[] }
  >();
  return (registry, source, labels) => {
    checkOptionalObjectHasMethods('the registry', registry, ['registerMetric']);
    let known = registrations.get(registry);
    if (known === undefined) {
      const sources = new Map<Source<Metrics>, Labels>();
      known = { sources, metrics: definitions.map((definition) => metricOf(definition, sources)) };
      registrations.set(registry, known);
    }
    const { metrics, sources } = known;
    // Register every time, as the registry may have been cleared. It accepts the same object twice.
    for (const metric of metrics) registry.registerMetric(metric as never);
    sources.set(source, labels);
    return () => sources.delete(source);
  };
}

/** What a registry of prom-client expects of a metric. */
function metricOf<Metrics>(
  { name, type, help, read, aggregator = 'sum' }: MetricDefinition<Metrics>,
  sources: Map<Source<Metrics>, Labels>,
): object {
  const metric = {
    // prom-client changes a counter's `name` in OpenMetrics mode, so `get` returns `metric.name`.
    name,
    help,
    type,
    aggregator,
    reset: () => undefined,
    get: (): Promise<object> => {
      const values = new Map<string, { value: number; labels: object; metricName?: string }>();
      for (const [source, own] of sources) {
        for (const { value, labels, suffix } of read(source.metrics())) {
          const all = { ...own, ...labels };
          const key = JSON.stringify([suffix, all]);
          const other = values.get(key)?.value ?? 0;
          const merged = aggregator === 'max' ? Math.max(value, other) : value + other;
          const named = suffix !== undefined && { metricName: `${name}${suffix}` };
          values.set(key, { value: merged, labels: all, ...named });
        }
      }
      return Promise.resolve({
        name: metric.name,
        help,
        type,
        aggregator,
        values: [...values.values()],
      });
    },
  };
  return metric;
}
