import {
  clientOriginText,
  totalMqttClientLag,
  type MqttClientDetails,
} from '@relevo/domain/mqtt-clients';
import type { VNode } from 'preact';
import { isQueryNotFound, useQuery } from '../../api/use-query.ts';
import { Card, Page, StateBadge, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatDuration, plural, formatTime } from '../../lib/format.ts';

export function MqttClient({ id }: { id: string }): VNode {
  const query = useQuery('describeMqttClient', { clientId: id });
  return (
    <Page
      title={id}
      above={[['MQTT clients', '/mqtt']]}
      query={query}
      status={query.data && <StateBadge name={query.data.state} />}
    >
      {isQueryNotFound(query) ? (
        <EmptyState title="There is no such client">
          It has never connected, or its session has ended.
        </EmptyState>
      ) : (
        <WhenLoaded query={query}>
          {(client) => (
            <>
              <Summary {...client} />
              <Reading {...client} />
            </>
          )}
        </WhenLoaded>
      )}
    </Page>
  );
}

function Summary(client: MqttClientDetails): VNode {
  const { state, lastLeft, missedRecords, expirySeconds, will } = client;
  return (
    <>
      {missedRecords > 0 && (
        <Notice tone="bad">
          Retention deleted {plural(missedRecords, 'record')} that this client had not read, so it
          may have missed messages. Keep records for longer than devices stay away.
        </Notice>
      )}
      <Stats
        of={{
          [state === 'connected' ? 'Broker' : 'Last broker']: client.broker,
          Lag: formatCount(totalMqttClientLag(client)),
          'In flight': formatCount(client.inFlight),
          'Session expiry': expirySeconds === 0 ? 'at once' : formatDuration(expirySeconds * 1000),
        }}
      />
      <Card title="Connection">
        <dl class="facts">
          <dt>User</dt>
          <dd>{client.user || 'none'}</dd>
          <dt>Connected at</dt>
          <dd>
            {formatTime(client.connectedMs)} · {clientOriginText(client)}
          </dd>
          <dt>Last left</dt>
          <dd>{lastLeft ? `${formatTime(lastLeft.atMs)} · ${lastLeft.reason}` : 'not yet'}</dd>
          <dt>Will</dt>
          <dd>{will ?? 'none'}</dd>
        </dl>
      </Card>
    </>
  );
}

function Reading({ subscriptions, positions }: MqttClientDetails): VNode {
  return (
    <>
      <Card title="Subscriptions">
        <Table
          id="subscriptions"
          label="Filters"
          rows={subscriptions}
          empty={<EmptyState title="No subscriptions">This client receives nothing.</EmptyState>}
          columns={(column) => [
            column.prose('Filter', (row) => row.filter),
            column.figure('QoS', (row) => row.qos),
          ]}
        />
      </Card>
      {positions.length > 0 && (
        <Card title="Positions">
          <Table
            id="positions"
            label="Partitions"
            rows={positions}
            columns={(column) => [
              column.link('Topic', (row) => row.topic),
              column.figure('Partition', (row) => row.partition),
              column.figure('Offset', (row) => row.offset),
              column.figure('Lag', (row) => row.lag),
            ]}
          />
          <footer>The lag counts all records, whether they match its filters or not.</footer>
        </Card>
      )}
    </>
  );
}
