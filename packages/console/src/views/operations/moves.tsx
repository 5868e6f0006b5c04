import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onCluster } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import type { Column, Columns } from '../../components/columns.tsx';
import { Action, Dialog, PreviewDialog } from '../../components/dialog.tsx';
import { Field, type Fields } from '../../components/fields.tsx';
import { Badge, Stats } from '../../components/layout.tsx';
import { Empty, Loaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { bytes, count, duration, plural } from '../../lib/format.ts';

type Plan = Output<'rebalance'>;

const BY_HAND = ['user', 'replication-factor'];

const moveColumns = <Row extends Omit<Plan['moves'][number], 'bytes'>>(
  column: Columns<Row>,
): Column<Row>[] => [
  column.text('Partition', (row) => `${row.topic} / ${row.partition}`),
  column.text('Brokers', (row) => `${row.from.join(', ')} → ${row.to.join(', ')}`),
  column.prose('Reason', (row) => row.reason),
];

export function Moves(): VNode {
  const rights = [onCluster('alter')];
  return (
    <Loaded query={useQuery('listMoves', {}, 1_000)}>
      {({ moves, waiting, waitingBytes, remainingMs, rebalancing, balancerMode }) => (
        <>
          <Stats
            of={{
              Running: count(moves.length),
              Waiting: waiting > 0 ? `${count(waiting)} (${bytes(waitingBytes)})` : 0,
              'Time left': duration(remainingMs || undefined),
              Balancer: balancerMode,
            }}
          />
          <Table
            label="Reassignments"
            rows={moves}
            tools={
              <div class="actions">
                {rebalancing ? (
                  <Action label="Stop the rebalance" rights={rights}>
                    <StopRebalance />
                  </Action>
                ) : (
                  <Action label="Rebalance" kind="primary" rights={rights}>
                    <Rebalance />
                  </Action>
                )}
              </div>
            }
            empty={
              <Empty title="No reassignment is running">
                Rebalance to even out the load, or move one partition from the page of its topic.
              </Empty>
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
                      {bytes(row.copiedBytes)} of {bytes(row.totalBytes)}
                    </small>
                    {row.stalled && (
                      <p>
                        <Badge tone="warning">stalled</Badge> {row.stalled}
                      </p>
                    )}
                  </>
                ),
              },
              column.figure('Time left', (row) => row.remainingMs, duration),
              column.buttons((row) => (
                <Action
                  label="Stop"
                  rights={rights}
                  obstacle={
                    !BY_HAND.includes(row.reason) &&
                    'The balancer would start it again. Stop the rebalance or the decommission.'
                  }
                >
                  <StopMove {...row} />
                </Action>
              )),
            ]}
          />
        </>
      )}
    </Loaded>
  );
}

export function SpeedField(): VNode {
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

export const speedOf = (fields: Fields): number => Number(fields('speed')) * 1024 * 1024;

function Rebalance(): VNode {
  const show = (plan: Plan): VNode => (
    <>
      {plan.moves.length > 0 && (
        <Notice tone="info">
          This copies {bytes(plan.bytes)} in {plural(plan.moves.length, 'reassignment')}, and takes
          about {duration(plan.expectedMs)}.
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
        empty={<Empty title="Nothing needs to move" />}
      />
    </>
  );
  const preview = (fields: Fields): Promise<Plan> =>
    call('rebalance', { bytesPerSecond: speedOf(fields) });
  // The controller makes its own plan when it starts, so this one can only be compared with a new one.
  const execute = async (plan: Plan, fields: Fields): Promise<string | undefined> => {
    if (placementOf(await preview(fields)) !== placementOf(plan)) return undefined;
    const { moves } = await call('rebalance', { bytesPerSecond: speedOf(fields), execute: true });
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
      <SpeedField />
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
    call('rebalance', { cancel: true }).then(() => 'Stopped the rebalance.');
  return (
    <Dialog title="Stop the rebalance" verb="Stop" run={run}>
      <p>Replicas that have moved stay where they are.</p>
    </Dialog>
  );
}

function StopMove({ topic, partition }: { topic: string; partition: number }): VNode {
  const run = (): Promise<string> =>
    call('movePartition', { topic, partition, replicas: [] }).then(
      () => 'Stopped the reassignment.',
    );
  return (
    <Dialog title="Stop the reassignment" verb="Stop" run={run}>
      <p>
        Partition {partition} of {topic} stays on the brokers that had it.
      </p>
    </Dialog>
  );
}
