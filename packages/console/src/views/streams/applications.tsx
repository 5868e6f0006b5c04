import { streamApplicationIds, streamApplicationState } from '@relevo/domain/stream-topology';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatDuration, formatTrend } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { LAG_COLUMN, LAG_TIME_COLUMN, groupStatusLabel } from '../groups/lag.tsx';

export function StreamApplicationsPage(): VNode {
  const topics = useQuery('listTopics', {});
  const groups = useQuery('listGroups', {});
  const data = topics.data && groups.data && { ...topics.data, ...groups.data };
  return (
    <Page title="Streams">
      <WhenLoaded query={{ ...groups, data, error: topics.error ?? groups.error }}>
        {(both) => <List {...both} />}
      </WhenLoaded>
    </Page>
  );
}

function List({
  topics,
  groups,
  missingBrokers,
}: HttpRouteOutput<'listTopics'> & HttpRouteOutput<'listGroups'>): VNode {
  const rows = streamApplicationIds(topics.map(({ name }) => name)).map((id) => {
    const group = groups.find((each) => each.group === id);
    // An unlisted consumer group may still exist: its coordinator may be down, or ACLs may hide it.
    return { ...group, id, state: group ? streamApplicationState(group.state) : 'unknown' };
  });
  return (
    <>
      <MissingBrokers ids={missingBrokers} />
      <Table
        label="Applications"
        rows={rows}
        empty={
          <EmptyState title="No stream applications to show">
            A program that uses <code>relevo/streams</code> appears when it first runs.
          </EmptyState>
        }
        columns={(column) => [
          column.text(
            'Application',
            (row) => row.id,
            ({ id }) => (
              <a class="name" href={consoleUrlPathOf('streams', id)}>
                {id}
              </a>
            ),
          ),
          column.text('State', groupStatusLabel, (row) => (
            <StateBadge name={groupStatusLabel(row)} />
          )),
          column.figure('Instances', (row) => row.members),
          LAG_COLUMN,
          LAG_TIME_COLUMN,
          column.figure('Trend', (row) => row.lagPerSecond, formatTrend),
          column.figure('Caught up in', (row) => row.caughtUpInMs, formatDuration),
        ]}
      />
    </>
  );
}
