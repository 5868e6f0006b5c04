import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { currentBroker } from '../../api/brokers.ts';
import { useQuery } from '../../api/use-query.ts';
import { Badge, Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { plural } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { Schedules } from './schedules.tsx';

type Listed = HttpRouteOutput<'listQueues'>['queues'][number];

export function Queues(): VNode {
  return (
    <Page title="Queues">
      <WhenLoaded query={useQuery('listQueues', {})}>
        {({ queues, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Queues"
              rows={queues}
              empty={
                <EmptyState title="No queues to show">
                  A queue hands the records of a topic to workers, as jobs. The first worker creates
                  it:
                  <pre>{`curl ${currentBroker().url}/v1/queues/NAME/take \\\n  --json '{"topic":"TOPIC"}'`}</pre>
                </EmptyState>
              }
              columns={(column) => [
                column.link('Queue', (row) => row.queue),
                column.text(
                  'State',
                  (row) => row.state,
                  (row) => <QueueState {...row} />,
                ),
                column.figure('Workers', (row) => row.workers),
                column.text(
                  'Dead letters',
                  (row) => row.deadLetters?.count,
                  (row) =>
                    mayHaveFailed(row) ? (
                      <DeadLetterBadge {...row} />
                    ) : row.deadLetters ? (
                      'none'
                    ) : (
                      'not kept'
                    ),
                ),
              ]}
            />
          </>
        )}
      </WhenLoaded>
      <Schedules />
    </Page>
  );
}

/** Shows a queue's state. `empty` is renamed, because it means "no workers" but reads as "no jobs". */
export function QueueState(queue: Pick<Listed, 'state' | 'deadLetters'>): VNode {
  const state = queue.state.toLowerCase();
  if (state === 'stable' && mayHaveFailed(queue)) return <Badge>stable</Badge>;
  return <StateBadge name={state === 'empty' ? 'no workers connected' : queue.state} />;
}

export function DeadLetterBadge({
  queue,
  deadLetters,
}: Pick<Listed, 'queue' | 'deadLetters'>): VNode | null {
  if (deadLetters === undefined || !mayHaveFailed({ deadLetters })) return null;
  const { count, isComplete, reason } = deadLetters;
  return (
    <a href={consoleUrlPathOf('queues', queue, 'dead-letters')} title={reason}>
      {count === 0 ? (
        <Badge tone="warning">dead letters not counted</Badge>
      ) : (
        <Badge tone="bad">
          {isComplete ? '' : 'at least '}
          {plural(count, 'dead letter')}
        </Badge>
      )}
    </a>
  );
}

const mayHaveFailed = ({ deadLetters }: Pick<Listed, 'deadLetters'>): boolean =>
  deadLetters !== undefined && (deadLetters.count > 0 || !deadLetters.isComplete);
