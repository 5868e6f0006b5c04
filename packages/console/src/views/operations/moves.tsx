import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import type { Column, Columns } from '../../components/columns.tsx';
import { DialogButton, Dialog, PreviewDialog } from '../../components/dialog.tsx';
import { Field, type FormFields } from '../../components/fields.tsx';
import { Badge, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, formatCount, formatDuration, plural } from '../../lib/format.ts';

type Plan = HttpRouteOutput<'rebalance'>;

const BY_HAND = ['user', 'replication-factor'];

const moveColumns = <Row extends Omit<Plan['moves'][number], 'bytes'>>(
  column: Columns<Row>,
): Column<Row>[] => [
  column.text('Partition', (row) => `${row.topic} / ${row.partition}`),
  column.text('Brokers', (row) => `${row.from.join(', ')} → ${row.to.join(', ')}`),
  column.prose('Reason', (row) => row.reason),
];

export function ReplicaMovesView(): VNode {
  const rights = [clusterRight('alter')];
  return (
    <WhenLoaded query={useQuery('listMoves', {}, 1_000)}>
      {({ moves, waiting, waitingBytes, remainingMs, rebalancing, balancerMode }) => (
        <>
          <Stats
            of={{
              Running: formatCount(moves.length),
              Waiting: waiting > 0 ? `${formatCount(waiting)} (${formatBytes(waitingBytes)})` : 0,
              'Time left': formatDuration(remainingMs || undefined),
              Balancer: balancerMode,
            }}
          />
          <Table
            label="Reassignments"
            rows={moves}
            tools={
              <div class="actions">
                {rebalancing ? (
                  <DialogButton label="Stop the rebalance" rights={rights}>
                    <StopRebalance />
                  </DialogButton>
                ) : (
                  <DialogButton label="Rebalance" kind="primary" rights={rights}>
                    <Rebalance />
                  </DialogButton>
                )}
              </div>
            }
            empty={
              <EmptyState title="No reassignment is running">
                Rebalance to even out the load, or move one partition from the page of its topic.
              </EmptyState>
            }
            columns={(column) => [
              ...moveColumns(column),
              {
                title: 'Progress',
                kind: 'prose',
                cell: (row) => (
                  <>
                    <progress aria-label="Copied" value={row.copiedBytes / (row.totalBytes || 1)} />{' '}
                    <small>
                      {formatBytes(row.copiedBytes)} of {formatBytes(row.totalBytes)}
                    </small>
                    {row.stalled && (
                      <p>
                        <Badge tone="warning">stalled</Badge> {row.stalled}
                      </p>
                    )}
                  </>
                ),
              },
              column.figure('Time left', (row) => row.remainingMs, formatDuration),
              column.buttons((row) => (
                <DialogButton
                  label="Stop"
                  rights={rights}
                  obstacle={
                    !BY_HAND.includes(row.reason) &&
                    'The balancer would start it again. Stop the rebalance or the decommission.'
                  }
                >
                  <StopMove topic={row.topic} partition={row.partition} to={row.to} />
                </DialogButton>
              )),
            ]}
          />
        </>
      )}
    </WhenLoaded>
  );
}

export function ThrottleField(): VNode {
  return (
    <Field
      label="Limit in MiB/s"
      name="speed"
      type="number"
      min={1}
      placeholder="None"
      hint="Reassignments always give way to clients."
    />
  );
}

export const throttleBytesOf = (fields: FormFields): number =>
  Number(fields('speed')) * 1024 * 1024;

function Rebalance(): VNode {
  const show = (plan: Plan): VNode => (
    <>
      {plan.moves.length > 0 && (
        <Notice tone="info">
          This copies {formatBytes(plan.bytes)} in {plural(plan.moves.length, 'reassignment')}, and
          takes about {formatDuration(plan.expectedMs)}.
        </Notice>
      )}
      {plan.notes.map((note) => (
        <p>{note}</p>
      ))}
      <Table
        id="preview"
        label="Preview"
        rows={plan.moves}
        columns={moveColumns}
        empty={<EmptyState title="Nothing needs to move" />}
      />
    </>
  );
  const preview = (fields: FormFields): Promise<Plan> =>
    callApi('rebalance', { bytesPerSecond: throttleBytesOf(fields) });
  // The controller makes its own plan when it starts, so this one can only be compared with a new one.
  const execute = async (plan: Plan, fields: FormFields): Promise<string | undefined> => {
    if (placementOf(await preview(fields)) !== placementOf(plan)) return undefined;
    const { moves } = await callApi('rebalance', {
      bytesPerSecond: throttleBytesOf(fields),
      execute: true,
    });
    return moves.length === 0
      ? 'Nothing needed to move.'
      : `Started ${plural(moves.length, 'reassignment')}.`;
  };
  return (
    <PreviewDialog<Plan>
      title="Even out the load"
      verb="Start"
      show={show}
      preview={preview}
      execute={execute}
    >
      <ThrottleField />
    </PreviewDialog>
  );
}

const placementOf = ({ moves }: Plan): string =>
  moves
    .map(({ topic, partition, to }) => `${topic} ${partition} ${to.join()}`)
    .toSorted()
    .join('\n');

function StopRebalance(): VNode {
  const run = (): Promise<string> =>
    callApi('rebalance', { cancel: true }).then(() => 'Stopped the rebalance.');
  return (
    <Dialog title="Stop the rebalance" verb="Stop" run={run}>
      <p>Replicas that have moved stay where they are.</p>
    </Dialog>
  );
}

function StopMove({
  topic,
  partition,
  to,
}: {
  topic: string;
  partition: number;
  to: readonly number[];
}): VNode {
  const run = (): Promise<string> =>
    callApi('movePartition', { topic, partition, replicas: [] }).then(
      () => 'Stopped the reassignment.',
    );
  return (
    <Dialog title="Stop the reassignment" verb="Stop" run={run}>
      <p>
        Partition {partition} of {topic} stays on the brokers that had it, and does not move to{' '}
        {to.join(', ')}.
      </p>
    </Dialog>
  );
}
