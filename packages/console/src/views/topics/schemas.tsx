import type { VNode } from 'preact';
import { topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Card, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, MissingBrokers, RequireRight } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatTime } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { SubjectTable } from '../registry/subjects.tsx';

export function TopicSchemas({ topic }: { topic: string }): VNode {
  const settings = `${consoleUrlPathOf('topics', topic, 'settings')}?q=schema`;
  return (
    <WhenLoaded query={useQuery('describeTopicSchemas', { topic })}>
      {({ subjects, validation }) => (
        <>
          <SubjectTable id="subjects" rows={subjects} />
          {validation && (
            <Stats of={{ 'Check of keys': validation.key, 'Check of values': validation.value }} />
          )}
          <Card
            title="Producers of invalid records"
            actions={<a href={settings}>Change the checks</a>}
          >
            <RequireRight right={topicRight('read', topic)}>
              <Violations topic={topic} />
            </RequireRight>
          </Card>
        </>
      )}
    </WhenLoaded>
  );
}

function Violations({ topic }: { topic: string }): VNode {
  return (
    <WhenLoaded query={useQuery('listViolations', { topic })}>
      {({ violations, missingBrokers }) => (
        <>
          <MissingBrokers ids={missingBrokers} />
          <Table
            id="violations"
            label="Producers"
            rows={violations}
            empty={
              <EmptyState title="None">
                While a check is on, each broker counts from its start.
              </EmptyState>
            }
            columns={(column) => [
              column.text('Client', (row) => row.clientId || undefined),
              column.text('User', (row) => row.user),
              column.text('Host', (row) => row.host),
              column.text('Protocol', (row) => row.protocol),
              column.figure('Records', (row) => row.records),
              column.figure('Last', (row) => row.lastMs, formatTime),
              column.prose('Last error', (row) => row.lastMessage),
            ]}
          />
        </>
      )}
    </WhenLoaded>
  );
}
