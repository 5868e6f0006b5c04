import { partitionEventTimes, type PartitionEventTime } from '@relevo/domain/stream-times';
import {
  STREAM_TOPOLOGY_TOPIC_SUFFIX,
  streamMemberAddressOf,
  streamApplicationState,
  parseTopology,
  topologyEpochOf,
  type StoredTopology,
} from '@relevo/domain/stream-topology';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { topicRight } from '../../api/rights.ts';
import { isQueryNotFound, useQuery } from '../../api/use-query.ts';
import { Badge, Page, StateBadge, Stats, Tabs } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, RequireRight } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatDuration, formatExactTime, formatTime } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import {
  LAG_COLUMN,
  LagCharts,
  memberProblemCause,
  totalLagOf,
  LagNotices,
  lagStats,
  groupStatusLabel,
  type GroupLag,
} from '../groups/lag.tsx';
import { Topology } from './topology.tsx';

type Group = GroupLag & Pick<HttpRouteOutput<'describeGroup'>, 'state' | 'members'>;

/** Stands in for the application's group before the first instance joins, and after the group is deleted. */
const NO_GROUP: Group = { state: 'Empty', members: [], partitions: [], history: [] };

export function StreamApplicationPage({ id, tab }: { id: string; tab: string | undefined }): VNode {
  const query = useQuery('describeGroup', { group: id }, 2_000);
  const withTopology = (show: (topology: StoredTopology) => VNode): VNode => (
    <RequireRight right={topicRight('read', id + STREAM_TOPOLOGY_TOPIC_SUFFIX)}>
      <Stored id={id} show={show} />
    </RequireRight>
  );
  return (
    <Page
      title={id}
      above={[['Streams', '/streams']]}
      query={query}
      status={
        query.data && (
          <StateBadge
            name={groupStatusLabel({
              ...query.data,
              cause: memberProblemCause(query.data),
              state: streamApplicationState(query.data.state),
            })}
          />
        )
      }
      actions={query.data && <a href={consoleUrlPathOf('groups', id)}>Partitions and rebalances</a>}
    >
      <WhenLoaded<Group> query={isQueryNotFound(query) ? { data: NO_GROUP } : query}>
        {(group) => (
          <>
            <LagNotices {...group} />
            <Stats of={{ ...lagStats(group), Instances: formatCount(group.members.length) }} />
            <Tabs
              base={consoleUrlPathOf('streams', id)}
              current={tab}
              tabs={{
                Topology: withTopology((topology) => (
                  <>
                    <Slowest times={partitionEventTimes(topology.stores, group.partitions)} />
                    <Topology topology={topology} partitions={group.partitions} />
                  </>
                )),
                Lag: <LagCharts {...group} />,
                Time: withTopology(({ stores }) => (
                  <Times times={partitionEventTimes(stores, group.partitions)} />
                )),
                Instances: <Instances {...group} />,
                Stores: withTopology((topology) => <Stores {...topology} />),
              }}
            />
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}

function Stored({ id, show }: { id: string; show: (topology: StoredTopology) => VNode }): VNode {
  const topic = id + STREAM_TOPOLOGY_TOPIC_SUFFIX;
  const query = useQuery('readRecords', { topic, partitions: [0], from: '-1', values: 'text' });
  if (isQueryNotFound(query))
    return (
      <EmptyState title="There is no such application">
        It has not run yet, or it was reset.
      </EmptyState>
    );
  return (
    <WhenLoaded query={query}>
      {({ records: [record] }) => {
        if (record === undefined)
          return (
            <EmptyState title="No topology yet">
              The application stores it when it starts.
            </EmptyState>
          );
        const topology = parseTopology(String(record.value));
        if (topology !== undefined) return show(topology);
        return (
          <EmptyState title="The topology cannot be read">
            The last record of <a href={consoleUrlPathOf('topics', topic)}>{topic}</a> comes from a
            newer version, or from another program.
          </EmptyState>
        );
      }}
    </WhenLoaded>
  );
}

function Slowest({ times }: { times: readonly PartitionEventTime[] }): VNode | null {
  const [slowest] = times.toSorted((a, b) => (a.timeMs ?? -1) - (b.timeMs ?? -1));
  if (slowest === undefined) return null;
  const { topic, partition, timeMs, behindMs } = slowest;
  return (
    <p>
      Windows and timers wait for <code>{`${topic}-${partition}`}</code>, which{' '}
      {timeMs === null ? 'has no event time yet' : `is at ${formatExactTime(timeMs)}`}
      {behindMs ? `, ${formatDuration(behindMs)} behind others` : ''}.
    </p>
  );
}

function Times({ times }: { times: readonly PartitionEventTime[] }): VNode {
  return (
    <Table
      label="Event time"
      rows={times}
      empty={<EmptyState title="No event time">No partition feeds a window or a timer.</EmptyState>}
      columns={(column) => [
        column.text('Partition', (row) => `${row.topic}-${row.partition}`),
        column.figure('Event time', (row) => row.timeMs ?? undefined, formatTime),
        column.figure('Behind others', (row) => row.behindMs ?? undefined, formatDuration),
        column.prose('Holds back', (row) => row.holdsBack.join(', ')),
      ]}
    />
  );
}

function Instances({ members, partitions }: Group): VNode {
  const rows = members.map((member) => {
    const owned = partitions.filter(({ memberId }) => memberId === member.memberId);
    return { ...member, ...totalLagOf(owned), owned };
  });
  return (
    <Table
      label="Instances"
      rows={rows}
      empty={
        <EmptyState title="No instance runs">The next one goes on from the last commit.</EmptyState>
      }
      columns={(column) => [
        column.text(
          'Instance',
          (row) => row.memberId,
          (row) => (
            <>
              <code>{row.memberId}</code>{' '}
              {row.isDisconnected && <Badge tone="warning">disconnected</Badge>}
            </>
          ),
        ),
        column.text('Host', (row) => row.host),
        column.text('Address', (row) => streamMemberAddressOf(row.memberId)),
        column.figure('Topology epoch', (row) => topologyEpochOf(row.memberId)),
        column.figure('Partitions', (row) => row.owned.length),
        LAG_COLUMN,
        column.figure('Joined', (row) => row.joinedMs, formatTime),
      ]}
    />
  );
}

function Stores({ stores }: StoredTopology): VNode {
  return (
    <Table
      label="Stores"
      rows={stores}
      empty={<EmptyState title="No stores">No step of this application has state.</EmptyState>}
      columns={(column) => [
        column.text('Store', (row) => row.name),
        column.text('Kind', (row) => row.kind),
        column.prose('Computed from', (row) => row.sources.join(', ')),
        { ...column.link('Topic', (row) => row.changelog), title: 'Changelog' },
        column.figure('Partitions', (row) => row.partitions),
      ]}
    />
  );
}
