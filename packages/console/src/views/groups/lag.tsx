import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { Chart } from '../../components/chart.tsx';
import { count, duration, short, sum, trend, UNKNOWN } from '../../lib/format.ts';

export type GroupLag = Pick<
  Output<'describeGroup'>,
  'partitions' | 'history' | 'lagPerSecond' | 'caughtUpInMs'
>;

/** Undefined: it is known for none of them. */
export const totalLag = (partitions: GroupLag['partitions']): number | undefined =>
  partitions.some(({ lag }) => lag !== undefined) ? sum(partitions, ({ lag }) => lag) : undefined;

export function lagStats({
  partitions,
  lagPerSecond,
  caughtUpInMs,
}: GroupLag): Record<string, string> {
  const lag = totalLag(partitions);
  return {
    Lag: count(lag),
    'Lag in time':
      lag === undefined ? UNKNOWN : duration(Math.max(...partitions.map(({ lagMs = 0 }) => lagMs))),
    Trend: trend(lagPerSecond),
    'Caught up in': duration(caughtUpInMs),
  };
}

export function LagCharts({ history }: GroupLag): VNode {
  const timesMs = history.map(({ timeMs }) => timeMs);
  return (
    <div class="columns">
      <Chart
        title="Lag"
        timesMs={timesMs}
        format={short}
        lines={{ records: history.map(({ lag }) => lag) }}
      />
      <Chart
        title="Lag in time"
        timesMs={timesMs}
        format={duration}
        lines={{ 'oldest unread': history.map(({ lagMs }) => lagMs) }}
      />
    </div>
  );
}
