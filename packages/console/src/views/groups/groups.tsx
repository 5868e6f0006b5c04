import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Command } from '../../components/command.tsx';
import { Badge, Page, State } from '../../components/layout.tsx';
import { Empty, Loaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { duration, plural, trend } from '../../lib/format.ts';
import { LAG_COLUMN, LAG_TIME_COLUMN, stateOf } from './lag.tsx';

const TOPICS_SHOWN = 3;

export function Groups(): VNode {
  return (
    <Page title="Groups">
      <Loaded query={useQuery('listGroups', {})}>
        {({ groups, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Groups"
              rows={groups}
              empty={
                <Empty title="No groups to show">
                  A group appears when its first consumer joins:{' '}
                  <Command>relevo consume TOPIC --group NAME</Command>
                </Empty>
              }
              columns={(column) => [
                column.link('Group', (row) => row.group),
                column.text('State', stateOf, (row) =>
                  row.stalls > 0 ? (
                    <Badge tone="bad">{row.stalls} stalled</Badge>
                  ) : (
                    <State name={stateOf(row)} />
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
                column.figure('Trend', (row) => row.lagPerSecond, trend),
                column.figure('Caught up in', (row) => row.caughtUpInMs, duration),
              ]}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
