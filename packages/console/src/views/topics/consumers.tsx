import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { LAG_COLUMN, LAG_TIME_COLUMN, groupStatusLabel } from '../groups/lag.tsx';
import { QueueState } from '../queues/queues.tsx';

const SECTIONS = {
  group: 'groups',
  queue: 'queues',
  application: 'streams',
  pipeline: 'pipelines',
};
/** The consumers are refreshed rarely, because each answer describes all groups of the topic. */
const REFRESH_MS = 10_000;

export function TopicConsumersView({ topic }: { topic: string }): VNode {
  return (
    <WhenLoaded query={useQuery('listConsumers', { topic }, REFRESH_MS)}>
      {({ consumers, notes }) => (
        <>
          {notes.map((note) => (
            <Notice tone="warning">{note}</Notice>
          ))}
          <Table
            label="Consumers"
            rows={consumers.map((row) =>
              row.members === 0 ? { ...row, state: 'no members' } : row,
            )}
            empty={
              <EmptyState title="No consumers to show">
                Groups, queues, stream applications and pipelines appear here. Readers without a
                group do not.
              </EmptyState>
            }
            columns={(column) => [
              column.text(
                'Consumer',
                (row) => row.name,
                ({ kind, name }) => (
                  <a class="name" href={consoleUrlPathOf(SECTIONS[kind], name)}>
                    {name}
                  </a>
                ),
              ),
              column.text('Kind', (row) => row.kind),
              column.text(
                'State',
                (row) => row.status ?? groupStatusLabel(row),
                ({ status, ...row }) =>
                  status && status !== 'no-workers' ? (
                    <QueueState status={status} />
                  ) : (
                    <StateBadge name={groupStatusLabel(row)} />
                  ),
              ),
              column.figure('Members', (row) => row.members),
              LAG_COLUMN,
              LAG_TIME_COLUMN,
            ]}
          />
        </>
      )}
    </WhenLoaded>
  );
}
