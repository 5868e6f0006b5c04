import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { Chart } from '../../components/chart.tsx';
import { formatBytes, formatDuration, formatCompact, sum } from '../../lib/format.ts';

type Sample = HttpRouteOutput<'describeActivity'>['samples'][number];

const POWERS_OF_TWO = Array.from({ length: 40 }, (_, power) => 2 ** power);

/** Charts the cluster's traffic: throughput summed over all brokers, and the slowest broker's latency. */
export function TrafficCharts({ samples }: { samples: readonly Sample[] }): VNode {
  const byTime = new Map<number, Sample[]>();
  for (const sample of samples)
    byTime.set(sample.timeMs, [...(byTime.get(sample.timeMs) ?? []), sample]);
  const moments = [...byTime].sort(([a], [b]) => a - b);
  // Omit the newest point if some brokers have not reported it yet: its sum would be too low.
  if ((moments.at(-1)?.[1].length ?? 0) < (moments.at(-2)?.[1].length ?? 0)) moments.pop();

  const timesMs = moments.map(([timeMs]) => timeMs);
  const total = (field: keyof Sample): number[] =>
    moments.map(([, all]) => sum(all, (sample) => sample[field]));
  const worst = (field: keyof Sample): (number | null)[] =>
    moments.map(([, all]) => Math.max(...all.map((sample) => sample[field] ?? 0)) || null);
  return (
    <div class="columns">
      <Chart
        title="Records/s"
        timesMs={timesMs}
        format={formatCompact}
        lines={{ in: total('recordsIn'), out: total('recordsOut') }}
      />
      <Chart
        title="Bytes/s"
        timesMs={timesMs}
        format={formatBytes}
        steps={POWERS_OF_TWO}
        lines={{ in: total('bytesIn'), out: total('bytesOut') }}
      />
      <Chart
        title="Write latency"
        timesMs={timesMs}
        format={formatDuration}
        lines={{ p50: worst('p50Ms'), p99: worst('p99Ms') }}
      />
    </div>
  );
}
