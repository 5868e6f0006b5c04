import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Checkbox, type FormFields } from '../../components/fields.tsx';
import { WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, plural } from '../../lib/format.ts';
import { BrokerState } from '../cluster/live-map.tsx';

export function Brokers(): VNode {
  const { decommissions = [] } = useQuery('listMoves', {}).data ?? {};
  const rights = [clusterRight('alter')];
  return (
    <WhenLoaded query={useQuery('describeCluster', {})}>
      {({ brokers }) => (
        <>
          {decommissions.map(({ brokerId, replicas, stalled }) => (
            <Notice tone={stalled ? 'warning' : 'info'}>
              Broker {brokerId} is being emptied: {plural(replicas, 'replica')} left. {stalled}
            </Notice>
          ))}
          <Table
            label="Brokers"
            rows={brokers}
            columns={(column) => [
              column.text('Broker', (row) => row.id),
              { title: 'State', cell: (row) => <BrokerState {...row} /> },
              column.text('Address', (row) => row.address),
              column.text('Rack', (row) => row.rack || undefined),
              column.figure('Leaders', (row) => row.leaders),
              column.figure('Replicas', (row) => row.replicas),
              column.figure('In sync', (row) => row.inSync),
              column.figure('Used', (row) => row.usedBytes, formatBytes),
              column.figure('Free', (row) => row.freeBytes, formatBytes),
              column.buttons(({ id }) =>
                decommissions.some(({ brokerId }) => brokerId === id) ? (
                  <DialogButton label="Keep" rights={rights}>
                    <Keep broker={id} />
                  </DialogButton>
                ) : (
                  <DialogButton label="Decommission" kind="danger" rights={rights}>
                    <Decommission broker={id} />
                  </DialogButton>
                ),
              ),
            ]}
          />
        </>
      )}
    </WhenLoaded>
  );
}

function Decommission({ broker }: { broker: number }): VNode {
  const run = async (fields: FormFields): Promise<string> => {
    const { moves, notes } = await callApi('decommissionBroker', {
      broker,
      force: fields('force') !== '',
    });
    return [
      `Emptying broker ${broker} with ${plural(moves.length, 'reassignment')}.`,
      ...notes,
    ].join(' ');
  };
  return (
    <Dialog
      title={`Decommission broker ${broker}`}
      verb="Decommission"
      confirm={`broker ${broker}`}
      run={run}
    >
      <p>Its replicas move to the other brokers. Then it stops, and leaves the cluster for good.</p>
      <Checkbox label="Also if partitions end on fewer racks" name="force" />
    </Dialog>
  );
}

function Keep({ broker }: { broker: number }): VNode {
  const run = (): Promise<string> =>
    callApi('decommissionBroker', { broker, cancel: true }).then(() => `Broker ${broker} stays.`);
  return (
    <Dialog title={`Keep broker ${broker}`} verb="Keep" run={run}>
      <p>This ends the decommission. Replicas that have moved stay where they are.</p>
    </Dialog>
  );
}
