import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Filter } from '../../components/fields.tsx';
import { Page, State } from '../../components/layout.tsx';
import { Empty, Loaded } from '../../components/states.tsx';
import { PAGE_ROWS, Table } from '../../components/table.tsx';
import { count, plural, time } from '../../lib/format.ts';
import { pathTo, setParams, useParams } from '../../lib/router.ts';

type List = Output<'listMqttClients'>;

/** Lists MQTT clients. There can be very many, so searching and paging happen on the brokers. */
export function MqttClients(): VNode {
  const param = useParams();
  const [search, after] = [param('q'), param('page')];
  const query = useQuery('listMqttClients', { search, after, limit: PAGE_ROWS + 1 });
  return (
    <Page title="MQTT clients">
      <div class="card">
        <div class="toolbar">
          <Filter label="Filter by client id or user" />
        </div>
        <Loaded query={query}>
          {(list) =>
            list.total === 0 ? (
              <Nobody listening={list.listening} search={search} />
            ) : (
              <Rows {...list} isFirst={after === ''} />
            )
          }
        </Loaded>
      </div>
    </Page>
  );
}

function Nobody({ listening, search }: { listening: boolean; search: string }): VNode {
  if (search !== '') return <Empty title="Nothing matches">Change or clear the filter.</Empty>;
  if (listening)
    return (
      <Empty title="No MQTT clients">A device appears here when it connects to any broker.</Empty>
    );
  return (
    <Empty title="MQTT is off on this broker">
      To let devices connect, set <code>listener.mqtt</code> and restart it, or use{' '}
      <code>relevo start --mqtt</code>.
    </Empty>
  );
}

function Rows({ clients, total, connected, isFirst }: List & { isFirst: boolean }): VNode {
  const rows = clients.slice(0, PAGE_ROWS);
  const isLast = rows.length === clients.length;
  const turnTo = (page = ''): void => setParams({ page }, true);
  return (
    <>
      <Table
        id="clients"
        label="Clients"
        rows={rows}
        columns={() => [
          {
            title: 'Client id',
            cell: ({ clientId }) => (
              <a class="name" href={pathTo('mqtt', clientId)}>
                {clientId}
              </a>
            ),
          },
          { title: 'State', cell: (row) => <State name={row.state} /> },
          { title: 'User', cell: (row) => row.user },
          { title: 'Broker', cell: (row) => row.broker },
          { title: 'Connected at', cell: (row) => time(row.connectedMs) },
          {
            title: 'Last left',
            kind: 'prose',
            cell: ({ lastLeft }) => lastLeft && `${time(lastLeft.atMs)} · ${lastLeft.reason}`,
          },
        ]}
      />
      <footer>
        {plural(total, 'client')} · {count(connected)} connected
        {!(isFirst && isLast) && (
          <div class="actions">
            <button type="button" disabled={isFirst} onClick={() => turnTo()}>
              First
            </button>
            <button type="button" disabled={isLast} onClick={() => turnTo(rows.at(-1)?.clientId)}>
              Next
            </button>
          </div>
        )}
      </footer>
    </>
  );
}
