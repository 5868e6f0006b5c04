import type { VNode } from 'preact';
import { currentLine } from '../../api/brokers.ts';
import { useQuery } from '../../api/use-query.ts';
import { Page, State } from '../../components/layout.tsx';
import { Empty, Loaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';

export function Queues(): VNode {
  return (
    <Page title="Queues">
      <Loaded query={useQuery('listQueues', {})}>
        {({ queues, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Queues"
              rows={queues}
              empty={
                <Empty title="No queues to show">
                  A queue hands the records of a topic to workers, as jobs. The first worker creates
                  it:
                  <pre>{`curl ${currentLine().url}/v1/queues/NAME/take \\\n  --json '{"topic":"TOPIC"}'`}</pre>
                </Empty>
              }
              columns={(column) => [
                column.link('Queue', (row) => row.queue),
                column.text(
                  'State',
                  (row) => row.state,
                  (row) => <QueueState {...row} />,
                ),
                column.figure('Workers', (row) => row.workers),
              ]}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

/** The state `empty` speaks of workers, but would be read as "no jobs". */
export function QueueState({ state }: { state: string }): VNode {
  return <State name={state.toLowerCase() === 'empty' ? 'no workers connected' : state} />;
}
