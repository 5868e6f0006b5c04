import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { currentBroker } from '../../api/brokers.ts';
import { useQuery } from '../../api/use-query.ts';
import { Badge, Page } from '../../components/layout.tsx';
import type { Tone } from '../../components/props.ts';
import { EmptyState, WhenLoaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, plural } from '../../lib/format.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { Schedules } from './schedules.tsx';

type Listed = HttpRouteOutput<'listQueues'>['queues'][number];

const TONES: Readonly<Record<Listed['status'], Tone>> = {
  unknown: 'warning',
  paused: 'warning',
  stalled: 'bad',
  unavailable: 'bad',
  'no-workers': 'plain',
  stable: 'good',
};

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
                  'Status',
                  (row) => row.status,
                  (row) => <QueueState {...row} />,
                ),
                {
                  ...column.figure('Unfinished jobs', (row) => row.backlog?.unfinished),
                  cell: ({ backlog }) => lowerBoundText(backlog?.unfinished, backlog),
                },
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

export function QueueState(queue: Pick<Listed, 'status' | 'deadLetters'>): VNode {
  const { status } = queue;
  return (
    <Badge tone={status === 'stable' && mayHaveFailed(queue) ? 'plain' : TONES[status]}>
      {status === 'no-workers' ? 'no workers connected' : status}
    </Badge>
  );
}

/** Formats a count, and marks it if it is part of an incomplete tally. */
export const lowerBoundText = (
  count: number | undefined,
  tally: { isComplete: boolean } | undefined,
): string => `${tally?.isComplete === false ? '≥ ' : ''}${formatCount(count)}`;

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
