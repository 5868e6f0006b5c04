/** Turns the counters of this broker into rates and latencies. */
import type { MetricMeasurement, InjectableIoPorts } from '@relevo/base/ports';
import type { TrafficRates } from '@relevo/node/peers/calls/inspection';

/** Each call of the returned function gives the traffic since the last one. */
export function trafficMeter({
  clock,
  metrics,
}: Pick<InjectableIoPorts, 'clock' | 'metrics'>): () => TrafficRates {
  const known = new Map<string, ReadonlyMap<string, number>>();
  const growth = (name: string): MetricMeasurement[] => {
    const before = known.get(name);
    const now = metrics.read?.(name) ?? [];
    known.set(name, new Map(now.map(({ labels, value }) => [JSON.stringify(labels), value])));
    return now.map(({ labels = {}, value }) => ({
      labels,
      value: Math.max(0, value - (before?.get(JSON.stringify(labels)) ?? 0)),
    }));
  };
  let lastMs = clock.monotonicMs();
  return () => {
    const seconds = Math.max(1, clock.monotonicMs() - lastMs) / 1000;
    lastMs = clock.monotonicMs();
    const rate = (name: string): number =>
      rounded(growth(name).reduce((sum, { value }) => sum + value, 0) / seconds);
    const buckets = growth('relevo_produce_seconds').filter(
      ({ labels }) => labels?.['le'] !== undefined,
    );
    return {
      bytesIn: rate('relevo_produce_bytes_total'),
      bytesOut: rate('relevo_fetch_bytes_total'),
      recordsIn: rate('relevo_topic_produce_records_total'),
      recordsOut: rate('relevo_topic_fetch_records_total'),
      p50Ms: quantileMs(buckets, 0.5),
      p99Ms: quantileMs(buckets, 0.99),
    };
  };
}

/**
 * Estimates a quantile from cumulative histogram buckets. It interpolates within a bucket, as
 * Prometheus does.
 */
function quantileMs(buckets: readonly MetricMeasurement[], part: number): number | undefined {
  const rank = part * (buckets.at(-1)?.value ?? 0);
  if (rank === 0) return undefined;
  let [lowMs, below] = [0, 0];
  for (const { labels, value } of buckets.slice(0, -1)) {
    const highMs = 1000 * Number(labels?.['le']);
    if (value >= rank)
      return rounded(lowMs + ((highMs - lowMs) * (rank - below)) / (value - below));
    [lowMs, below] = [highMs, value];
  }
  return lowMs;
}

const rounded = (value: number): number => Math.round(value * 100) / 100;
