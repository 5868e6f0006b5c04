import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onCluster, onTopic } from '../../api/rights.ts';
import { Action, Dialog, type Outcome } from '../../components/dialog.tsx';
import { Field, NUMBERS_PATTERN, numbersOf, type Fields } from '../../components/fields.tsx';
import { Table } from '../../components/table.tsx';
import { bytes } from '../../lib/format.ts';
import { describeReplica, roleOf, type Placement } from '../../lib/replicas.ts';
import { pathTo } from '../../lib/router.ts';
import { SpeedField, speedOf } from '../operations/moves.tsx';

export function Partitions({
  topic,
  partitions,
}: { topic: string } & Pick<Output<'describeTopic'>, 'partitions'>): VNode {
  return (
    <Table
      label="Partitions"
      rows={partitions}
      tools={
        <div class="actions">
          <Action label="Add partitions" rights={[onTopic('alter', topic)]}>
            <AddPartitions topic={topic} now={partitions.length} />
          </Action>
        </div>
      }
      columns={(column) => [
        column.text(
          'Partition',
          (row) => row.partition,
          (row) => (
            <a href={`${pathTo('topics', topic)}?partitions=${row.partition}`}>{row.partition}</a>
          ),
        ),
        {
          title: 'Replicas',
          cell: (row) =>
            row.replicas.map((broker) => (
              <span class={`key square replica ${roleOf(row, broker)}`}>
                <b>Broker {broker}</b> {describeReplica(row, broker)}
              </span>
            )),
        },
        column.figure('Start offset', (row) => row.startOffset),
        column.figure('End offset', (row) => row.endOffset),
        column.figure('Size', (row) => row.sizeBytes, bytes),
        column.buttons((row) => (
          <Action label="Move" rights={[onCluster('alter')]}>
            <MovePartition topic={topic} {...row} />
          </Action>
        )),
      ]}
    />
  );
}

function AddPartitions({ topic, now }: { topic: string; now: number }): VNode {
  const run = async (fields: Fields): Promise<Outcome> => {
    const { partitions, warnings } = await call('addPartitions', {
      topic,
      partitions: Number(fields('total')),
    });
    return { done: `${topic} has ${partitions} partitions.`, warnings };
  };
  return (
    <Dialog title="Add partitions" verb="Add" confirm={topic} run={run}>
      <p>
        Keys then belong to other partitions, so new records of a key may be read before its old
        ones. This cannot be undone.
      </p>
      <Field
        label="New total"
        name="total"
        type="number"
        min={now + 1}
        defaultValue={String(now + 1)}
        required
      />
    </Dialog>
  );
}

function MovePartition({ topic, partition, replicas }: Placement & { topic: string }): VNode {
  const run = async (fields: Fields): Promise<string> => {
    if (numbersOf(fields('replicas')).join() === replicas.join())
      throw new Error('It is on these brokers already. Change the list.');
    await call('movePartition', {
      topic,
      partition,
      replicas: numbersOf(fields('replicas')),
      bytesPerSecond: speedOf(fields),
    });
    return 'The move has begun. Its progress is under Operations.';
  };
  return (
    <Dialog title={`Move partition ${partition}`} verb="Move" confirm={topic} run={run}>
      <Field
        label="Brokers"
        name="replicas"
        pattern={NUMBERS_PATTERN}
        defaultValue={replicas.join(', ')}
        hint="The preferred leader first. All other brokers delete their copy, and the balancer leaves the partition where you put it."
        required
      />
      <SpeedField />
    </Dialog>
  );
}
