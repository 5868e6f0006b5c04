import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { CommandSnippet } from '../../components/command.tsx';
import { Badge, Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatDuration, plural, formatTrend } from '../../lib/format.ts';
import { LAG_COLUMN, LAG_TIME_COLUMN, groupStatusLabel } from './lag.tsx';

const TOPICS_SHOWN = 3;

export function GroupsPage(): VNode {
  return (
    <Page title="Groups">
      <WhenLoaded query={useQuery('listGroups', {})}>
        {({ groups, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Groups"
              rows={groups}
              empty={
                <EmptyState title="No groups to show">
                  A group appears when its first consumer joins:{' '}
                  <CommandSnippet>relevo consume TOPIC --group NAME --from earliest</CommandSnippet>
                </EmptyState>
              }
              columns={(column) => [
                column.link('Group', (row) => row.group),
                column.text('State', groupStatusLabel, (row) =>
                  row.stalls > 0 ? (
                    <Badge tone="bad">{row.stalls} stalled</Badge>
                  ) : (
                    <StateBadge name={groupStatusLabel(row)} />
                  ),
                ),
                column.text(
                  'Topics',
                  (row) => row.topics.join(' '),
                  ({ topics }) =>
                    topics.length > TOPICS_SHOWN
                      ? plural(topics.length, 'topic')
                      : topics.join(', '),
                ),
                column.figure('Members', (row) => row.members),
                LAG_COLUMN,
                LAG_TIME_COLUMN,
                column.figure('Trend', (row) => row.lagPerSecond, formatTrend),
                column.figure('Caught up in', (row) => row.caughtUpInMs, formatDuration),
              ]}
            />
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}
