import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { useQuery } from '../../api/use-query.ts';
import { Command } from '../../components/command.tsx';
import { Action, Dialog } from '../../components/dialog.tsx';
import { Page, State } from '../../components/layout.tsx';
import { Empty, Loaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { duration } from '../../lib/format.ts';

export function Transactions(): VNode {
  return (
    <Page title="Transactions">
      <Loaded query={useQuery('listTransactions', {})}>
        {({ transactions, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Open transactions"
              rows={transactions}
              empty={
                <Empty title="No open transactions to show">
                  One appears from its first record until it commits or aborts.
                </Empty>
              }
              columns={(column) => [
                column.text('Transactional id', (row) => row.transactionalId),
                column.text(
                  'State',
                  (row) => row.state,
                  (row) => <State name={row.state} />,
                ),
                column.text('Producer', (row) => String(row.producerId)),
                column.prose('Partitions', (row) =>
                  row.topics
                    .map(({ topic, partitions }) => `${topic}: ${partitions.join(', ')}`)
                    .join('; '),
                ),
                column.figure('Open for', (row) => row.openMs, duration),
                column.figure('Timeout', (row) => row.timeoutMs, duration),
                column.buttons(({ transactionalId: name, state }) => (
                  <Action
                    label="Abort"
                    kind="danger"
                    rights={[{ action: 'write', type: 'transactionalId', name }]}
                    obstacle={state !== 'Ongoing' && 'It is ending already.'}
                  >
                    <Abort transactionalId={name} />
                  </Action>
                )),
              ]}
            />
            <p>
              <small>
                If a blocking transaction is missing here, you may not describe it, or no
                coordinator knows it: see <Command>relevo transaction find-hanging</Command>.
              </small>
            </p>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Abort({ transactionalId }: { transactionalId: string }): VNode {
  const run = async (): Promise<string> => {
    await call('abortTransaction', { transactionalId });
    return `Aborted the transaction of ${transactionalId}.`;
  };
  return (
    <Dialog title="Abort the transaction" verb="Abort" confirm={transactionalId} run={run}>
      <p>
        This discards the records and offsets of the transaction that the id has open when you
        confirm. Its producer gets an error, and blocked consumers continue.
      </p>
    </Dialog>
  );
}
