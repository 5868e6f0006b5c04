import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { refreshQueries, useQuery } from '../../api/use-query.ts';
import { Field, useSubmit } from '../../components/fields.tsx';
import { Badge, Card, Page, StateBadge } from '../../components/layout.tsx';
import { RecordDetail } from '../../components/record-detail.tsx';
import { WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { jobColumns } from '../queues/jobs.tsx';
import {
  consoleUrlPathOf,
  recordPageUrlPath,
  setUrlParams,
  useUrlQueryParams,
} from '../../lib/router.ts';

type Trace = HttpRouteOutput<'traceRecord'>;

const TRANSACTIONS = {
  open: 'Readers of committed records wait until it ends.',
  committed: 'All readers see the record.',
  aborted: 'Readers of committed records never see this one.',
  unknown: 'Its outcome could not be found.',
};

/** The page that traces one record: it shows the record, and what its consumers have done with it. */
export function RecordTrace(at: { topic: string; partition: number; offset: number }): VNode {
  const deadLetterTopic = useUrlQueryParams()('dead-letters');
  const query = useQuery(
    'traceRecord',
    {
      ...at,
      deadLetterTopic: deadLetterTopic || undefined,
      values: 'text',
      decode: useUrlQueryParams()('stored') === '',
    },
    0,
  );
  const { onSubmit } = useSubmit((fields) => setUrlParams({ 'dead-letters': fields('topic') }));
  return (
    <Page
      title={`Partition ${at.partition}, offset ${at.offset}`}
      above={[
        ['Topics', '/topics'],
        [at.topic, consoleUrlPathOf('topics', at.topic)],
      ]}
      actions={<button onClick={refreshQueries}>Refresh</button>}
    >
      <WhenLoaded query={query}>
        {(trace) => (
          <>
            {trace.notes.map((note) => (
              <Notice tone="warning">{note}</Notice>
            ))}
            <div class="card">
              <RecordDetail record={trace.record} />
            </div>
            <div class="columns">
              <Transaction {...trace} />
              <InGroups {...trace} />
            </div>
            <Card title="Queues">
              <Table
                id="queues"
                label="Jobs"
                rows={trace.queues}
                empty={<p class="strip muted">No queue works on this partition.</p>}
                columns={(column) => [
                  column.link('Queue', (row) => row.queue),
                  ...jobColumns(column),
                ]}
              />
            </Card>
            <AsDeadLetter {...trace} />
          </>
        )}
      </WhenLoaded>
      <form class="toolbar" onSubmit={onSubmit}>
        <Field
          label="Dead-letter topic of a consumer"
          name="topic"
          defaultValue={deadLetterTopic}
        />
        <button>Look there too</button>
      </form>
    </Page>
  );
}

function Transaction({ transaction }: Trace): VNode {
  return (
    <Card title="Transaction" actions={transaction && <StateBadge name={transaction.state} />}>
      <p class="strip muted">
        {transaction
          ? `Written by ${transaction.transactionalId ?? `producer ${transaction.producerId}`}. ${TRANSACTIONS[transaction.state]}`
          : 'It was written without a transaction.'}
      </p>
    </Card>
  );
}

function InGroups({ groups }: Trace): VNode {
  return (
    <Card title="Groups">
      <Table
        id="groups"
        label="Offsets"
        rows={groups}
        empty={<p class="strip muted">No group has an offset in this partition.</p>}
        columns={(column) => [
          column.link('Group', (row) => row.group),
          {
            title: 'This record',
            cell: (row) =>
              row.hasPassed ? <Badge tone="good">passed</Badge> : <Badge>not yet</Badge>,
          },
          column.figure('Committed', (row) => row.committedOffset),
        ]}
      />
    </Card>
  );
}

function AsDeadLetter({ deadLetters }: Trace): VNode {
  return (
    <Card title="Dead letters">
      <Table
        id="dead"
        label="Copies"
        rows={deadLetters}
        empty={
          <p class="strip muted">
            None was found. Brokers know only the dead-letter topics of queues.
          </p>
        }
        columns={(column) => [
          {
            title: 'Record',
            cell: (row) => (
              <a href={recordPageUrlPath(row)}>
                {row.topic} / {row.partition} / {row.offset}
              </a>
            ),
          },
          column.text('Queue or group', (row) => row.group),
          column.figure('Attempts', (row) => row.attempts),
          column.prose('Error', (row) => row.error),
        ]}
      />
    </Card>
  );
}
