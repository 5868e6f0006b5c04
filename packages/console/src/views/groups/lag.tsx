import {
  blockingTransactions,
  lagText,
  lagTimeText,
  totalLag,
  type ReportedLag,
} from '@relevo/domain/group-lag';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { Chart } from '../../components/chart.tsx';
import type { Column } from '../../components/columns.tsx';
import { Notice } from '../../components/states.tsx';
import {
  formatCount,
  formatDuration,
  plural,
  formatCompact,
  formatTime,
  formatTrend,
  UNKNOWN_VALUE_TEXT,
} from '../../lib/format.ts';
import { problemCauseOf, MemberReportNotices } from './reports.tsx';

export type GroupLag = Pick<
  HttpRouteOutput<'describeGroup'>,
  'partitions' | 'history' | 'lagPerSecond' | 'caughtUpInMs'
>;

type Members = Pick<HttpRouteOutput<'describeGroup'>, 'members'>;

const PLACES_SHOWN = 3;

export const totalLagOf = (partitions: GroupLag['partitions']): ReportedLag =>
  partitions.length === 0 ? {} : totalLag(partitions);

export const lagCountText = (lag: ReportedLag): string =>
  lagText(lag, formatCount) ?? UNKNOWN_VALUE_TEXT;
const age = (lag: ReportedLag): string => lagTimeText(lag, formatDuration) ?? UNKNOWN_VALUE_TEXT;

export const LAG_COLUMN: Column<ReportedLag> = {
  title: 'Lag',
  kind: 'number',
  value: (row) => row.maxLag ?? row.lag,
  cell: lagCountText,
};
export const LAG_TIME_COLUMN: Column<ReportedLag> = {
  title: 'Lag in time',
  kind: 'number',
  value: (row) => row.lagMs,
  cell: age,
};

/** Returns a group's status label: a problem such as `stalled` if there is one, otherwise its Kafka state. */
export function groupStatusLabel(
  group: ReportedLag & { readonly state: string; readonly cause?: string | undefined },
): string {
  if (group.unavailablePartitions) return 'partitions offline';
  if (group.stalls) return 'stalled';
  if (group.blockedPartitions) return 'blocked';
  if (group.cause !== undefined) return 'stalled';
  return group.uncommittedPartitions && group.state === 'Stable' ? 'commits missing' : group.state;
}

/** Returns the cause of a problem that one of the members reports. */
export const memberProblemCause = ({ members }: Members): string | undefined =>
  members.map(problemCauseOf).find(Boolean);

/** Explains why a group makes no progress, and why its lag is not exact. */
export function LagNotices({ partitions, members }: GroupLag & Members): VNode {
  const { stalls, uncommittedPartitions, unavailablePartitions } = totalLag(partitions);
  return (
    <>
      <MemberReportNotices members={members} />
      {blockingTransactions(partitions).map(
        ({ transactionalId: id, producerId, sinceMs, places }) => (
          <Notice tone="warning">
            Blocked by the transaction{' '}
            <a href={`/transactions?q=${encodeURIComponent(id ?? producerId)}`}>
              {id ?? `of producer ${producerId}`}
            </a>
            , open since {formatTime(sinceMs)} in{' '}
            {places.length > PLACES_SHOWN ? plural(places.length, 'partition') : places.join(', ')}.
            Members with <code>read_committed</code> cannot get past it until it ends.
          </Notice>
        ),
      )}
      {stalls > 0 && (
        <Notice tone="warning">
          No progress in {plural(stalls, 'partition')}, although records wait. "Partitions" links to
          the first record after each commit.
          {stalls > 1 && ' A member may hang in one partition, while its others only wait.'} Before
          you skip a record, search the member's log for "processing a record takes long": there,
          Relevo's SDK names the partition and offset at which a consumer hangs.
        </Notice>
      )}
      {uncommittedPartitions > 0 && (
        <Notice tone="info">
          No commit yet in {plural(uncommittedPartitions, 'partition')}. The brokers do not know
          where the group reads there, so all records count as possibly unread.
        </Notice>
      )}
      {unavailablePartitions > 0 && (
        <Notice tone="warning">
          The lag of {plural(unavailablePartitions, 'partition')} is not known, because no leader
          answered.
        </Notice>
      )}
    </>
  );
}

export function lagStats({
  partitions,
  lagPerSecond,
  caughtUpInMs,
}: GroupLag): Record<string, string> {
  const lag = totalLagOf(partitions);
  return {
    Lag: lagCountText(lag),
    'Lag in time': age(lag),
    Trend: formatTrend(lagPerSecond),
    'Caught up in': formatDuration(caughtUpInMs),
  };
}

export function LagCharts({ history }: GroupLag): VNode {
  const label = history.some(({ maxLag }) => maxLag) ? 'records, at most' : 'records';
  const timesMs = history.map(({ timeMs }) => timeMs);
  return (
    <div class="columns">
      <Chart
        title="Lag"
        timesMs={timesMs}
        format={formatCompact}
        lines={{ [label]: history.map(({ lag, maxLag }) => maxLag ?? lag) }}
      />
      <Chart
        title="Lag in time"
        timesMs={timesMs}
        format={formatDuration}
        lines={{ 'oldest unread': history.map(({ lagMs }) => lagMs) }}
      />
    </div>
  );
}
