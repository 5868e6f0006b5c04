import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { SearchFilter } from '../../components/fields.tsx';
import { Page, StateBadge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { PAGE_ROWS, Table } from '../../components/table.tsx';
import { formatCount, plural, formatTime } from '../../lib/format.ts';
import { consoleUrlPathOf, setUrlParams, useUrlQueryParams } from '../../lib/router.ts';

type List = HttpRouteOutput<'listMqttClients'>;

/** Lists MQTT clients. There can be very many, so searching and paging happen on the brokers. */
export function MqttClients(): VNode {
  const param = useUrlQueryParams();
  const [search, after] = [param('q'), param('page')];
  const query = useQuery('listMqttClients', { search, after, limit: PAGE_ROWS + 1 });
  return (
    <Page title="MQTT clients">
      <div class="card">
        <div class="toolbar">
          <SearchFilter label="Filter by client id or user" />
        </div>
        <WhenLoaded query={query}>
          {(list) =>
            list.total === 0 ? (
              <Nobody listening={list.listening} search={search} />
            ) : (
              <Rows {...list} isFirst={after === ''} />
            )
          }
        </WhenLoaded>
      </div>
    </Page>
  );
}

function Nobody({ listening, search }: { listening: boolean; search: string }): VNode {
  if (search !== '')
    return <EmptyState title="Nothing matches">Change or clear the filter.</EmptyState>;
  if (listening)
    return (
      <EmptyState title="No MQTT clients">
        A device appears here when it connects to any broker.
      </EmptyState>
    );
  return (
    <EmptyState title="MQTT is off on this broker">
      To let devices connect, set <code>listener.mqtt</code> and restart it, or use{' '}
      <code>relevo start --mqtt</code>.
    </EmptyState>
  );
}

function Rows({ clients, total, connected, isFirst }: List & { isFirst: boolean }): VNode {
  const rows = clients.slice(0, PAGE_ROWS);
  const isLast = rows.length === clients.length;
  const turnTo = (page = ''): void => setUrlParams({ page }, true);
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
              <a class="name" href={consoleUrlPathOf('mqtt', clientId)}>
                {clientId}
              </a>
            ),
          },
          { title: 'State', cell: (row) => <StateBadge name={row.state} /> },
          { title: 'User', cell: (row) => row.user },
          { title: 'Broker', cell: (row) => row.broker },
          { title: 'Connected at', cell: (row) => formatTime(row.connectedMs) },
          {
            title: 'Last left',
            kind: 'prose',
            cell: ({ lastLeft }) => lastLeft && `${formatTime(lastLeft.atMs)} · ${lastLeft.reason}`,
          },
        ]}
      />
      <footer>
        {plural(total, 'client')} · {formatCount(connected)} connected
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
