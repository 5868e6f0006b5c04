/**
 * Adds metrics to a registry of prom-client. The SDK does not depend on prom-client: a registry accepts any object that has
 * a metric's `name` and `get`.
 *
 * All sources of a process share one set of metrics per registry, because a registry accepts each name once. Their labels
 * tell them apart; values with equal labels are added.
 */
import { checkMethods } from './options.ts';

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

export interface Definition<Metrics> {
  readonly name: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  readonly read: (metrics: Metrics) => readonly Value[];
}

/** Returns a function that removes the source from the metrics. */
export type Register<Metrics> = (
  registry: MetricsRegistry,
  source: Source<Metrics>,
  labels: Labels,
) => () => void;

export function metricFamily<Metrics>(
  definitions: readonly Definition<Metrics>[],
): Register<Metrics> {
  const registrations = new WeakMap<
    MetricsRegistry,
    { sources: Map<Source<Metrics>, Labels>; metrics: readonly object[] }
  >();
  return (registry, source, labels) => {
    checkMethods('the registry', registry, ['registerMetric']);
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
  { name, type, help, read }: Definition<Metrics>,
  sources: Map<Source<Metrics>, Labels>,
): object {
  const metric = {
    // In OpenMetrics mode, prom-client overwrites `name` for counters, so `get` must read it from
    // here.
    name,
    help,
    type,
    aggregator: 'sum',
    reset: () => undefined,
    get: (): Promise<object> => {
      const values = new Map<string, { value: number; labels: object; metricName?: string }>();
      for (const [source, own] of sources) {
        for (const { value, labels, suffix } of read(source.metrics())) {
          const all = { ...own, ...labels };
          const key = JSON.stringify([suffix, all]);
          const sum = value + (values.get(key)?.value ?? 0);
          const named = suffix !== undefined && { metricName: `${name}${suffix}` };
          values.set(key, { value: sum, labels: all, ...named });
        }
      }
      return Promise.resolve({
        name: metric.name,
        help,
        type,
        aggregator: 'sum',
        values: [...values.values()],
      });
    },
  };
  return metric;
}
