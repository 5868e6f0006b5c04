import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { useQuery } from '../../api/use-query.ts';
import { CommandSnippet } from '../../components/command.tsx';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, MissingBrokers } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatDuration, formatTime } from '../../lib/format.ts';

export function Transactions(): VNode {
  return (
    <Page title="Transactions">
      <WhenLoaded query={useQuery('listTransactions', {})}>
        {({ transactions, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table
              label="Open transactions"
              rows={transactions}
              empty={
                <EmptyState title="No open transactions to show">
                  One appears from its first record until it commits or aborts.
                </EmptyState>
              }
              columns={(column) => [
                column.text('Transactional id', (row) => row.transactionalId),
                column.text(
                  'State',
                  (row) => row.state,
                  (row) => <StateBadge name={row.state} />,
                ),
                column.text('Producer', (row) => String(row.producerId)),
                column.prose('Partitions', (row) =>
                  row.topics
                    .map(({ topic, partitions }) => `${topic}: ${partitions.join(', ')}`)
                    .join('; '),
                ),
                column.figure('Open for', (row) => row.openMs, formatDuration),
                column.figure('Timeout', (row) => row.timeoutMs, formatDuration),
                column.buttons(({ transactionalId: name, state, startedMs }) => (
                  <DialogButton
                    label="Abort"
                    kind="danger"
                    rights={[{ action: 'write', type: 'transactionalId', name }]}
                    obstacle={state !== 'Ongoing' && 'It is ending already.'}
                  >
                    <Abort transactionalId={name} startedMs={startedMs} />
                  </DialogButton>
                )),
              ]}
            />
            <p>
              <small>
                If a blocking transaction is missing here, you may not describe it, or no
                coordinator knows it: see{' '}
                <CommandSnippet>relevo transaction find-hanging</CommandSnippet>.
              </small>
            </p>
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}

function Abort({
  transactionalId,
  startedMs,
}: {
  transactionalId: string;
  startedMs: number;
}): VNode {
  const run = async (): Promise<string> => {
    await callApi('abortTransaction', { transactionalId });
    return `Aborted the transaction of ${transactionalId}.`;
  };
  return (
    <Dialog title="Abort the transaction" verb="Abort" confirm={transactionalId} run={run}>
      <p>
        This discards the records and offsets of the transaction that began at{' '}
        {formatTime(startedMs)}. Its producer gets an error, and blocked consumers continue.
      </p>
    </Dialog>
  );
}
