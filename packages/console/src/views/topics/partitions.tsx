import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { clusterRight, topicRight } from '../../api/rights.ts';
import { DialogButton, Dialog, type DialogOutcome } from '../../components/dialog.tsx';
import { Field, NUMBERS_PATTERN, parseNumbers, type FormFields } from '../../components/fields.tsx';
import { Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, plural } from '../../lib/format.ts';
import { replicaRoleAndLagText, replicaRoleOf, replicationFactorOf } from '../../lib/replicas.ts';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { ThrottleField, throttleBytesOf } from '../operations/moves.tsx';

export function Partitions({
  topic,
  partitions,
}: { topic: string } & Pick<HttpRouteOutput<'describeTopic'>, 'partitions'>): VNode {
  return (
    <Table
      label="Partitions"
      rows={partitions}
      tools={
        <div class="actions">
          <DialogButton label="Add partitions" rights={[topicRight('alter', topic)]}>
            <AddPartitions key={topic} topic={topic} now={partitions.length} />
          </DialogButton>
        </div>
      }
      columns={(column) => [
        column.text(
          'Partition',
          (row) => row.partition,
          (row) => (
            <a href={`${consoleUrlPathOf('topics', topic)}?partitions=${row.partition}`}>
              {row.partition}
            </a>
          ),
        ),
        {
          title: 'Replicas',
          cell: (row) =>
            row.replicas.map((broker) => (
              <span class={`key square replica ${replicaRoleOf(row, broker)}`}>
                <b>Broker {broker}</b> {replicaRoleAndLagText(row, broker)}
              </span>
            )),
        },
        column.figure('Start offset', (row) => row.startOffset),
        column.figure('End offset', (row) => row.endOffset),
        column.figure('Size', (row) => row.sizeBytes, formatBytes),
        column.buttons((row) => (
          <DialogButton label="Move" rights={[clusterRight('alter')]}>
            <MovePartition
              key={row.partition}
              topic={topic}
              partition={row.partition}
              replicas={row.replicas}
              factor={replicationFactorOf(row)}
            />
          </DialogButton>
        )),
      ]}
    />
  );
}

function AddPartitions({ topic, now }: { topic: string; now: number }): VNode {
  const run = async (fields: FormFields): Promise<DialogOutcome> => {
    const { partitions, warnings } = await callApi('addPartitions', {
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

function MovePartition({
  topic,
  partition,
  replicas,
  factor,
}: {
  topic: string;
  partition: number;
  replicas: readonly number[];
  factor: number;
}): VNode {
  const [wanted, setWanted] = useState(factor);
  const run = async (fields: FormFields): Promise<string> => {
    if (parseNumbers(fields('replicas')).join() === replicas.join())
      throw new Error('It is on these brokers already. Change the list.');
    await callApi('movePartition', {
      topic,
      partition,
      replicas: parseNumbers(fields('replicas')),
      bytesPerSecond: throttleBytesOf(fields),
    });
    return 'The move has begun. Its progress is under Operations.';
  };
  return (
    <Dialog
      title={`Move partition ${partition}`}
      verb="Move"
      confirm={topic}
      run={run}
      onEdit={(fields) => setWanted(parseNumbers(fields('replicas')).length)}
    >
      <p>
        It is now on {replicas.length === 1 ? 'broker' : 'brokers'} {replicas.join(', ')}.
      </p>
      <Field
        label="Brokers"
        name="replicas"
        pattern={NUMBERS_PATTERN}
        defaultValue={replicas.join(', ')}
        hint="The preferred leader first. All other brokers delete their copy, and the balancer leaves the partition where you put it."
        required
      />
      {wanted > 0 && wanted < factor && (
        <Notice tone="warning">
          The partition will have {plural(wanted, 'replica')} instead of {factor}.{' '}
          {wanted === 1
            ? 'It is offline whenever that broker is down, and its records are lost with that disk.'
            : 'It survives fewer failures.'}
        </Notice>
      )}
      <ThrottleField />
    </Dialog>
  );
}
