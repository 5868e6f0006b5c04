import { originText, totalLag, type MqttClientDetails } from '@relevo/domain/mqtt-clients';
import type { VNode } from 'preact';
import { isMissing, useQuery } from '../../api/use-query.ts';
import { Card, Page, State, Stats } from '../../components/layout.tsx';
import { Empty, Loaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { count, duration, plural, time } from '../../lib/format.ts';

export function MqttClient({ id }: { id: string }): VNode {
  const query = useQuery('describeMqttClient', { clientId: id });
  return (
    <Page
      title={id}
      above={[['MQTT clients', '/mqtt']]}
      query={query}
      status={query.data && <State name={query.data.state} />}
    >
      {isMissing(query) ? (
        <Empty title="There is no such client">
          It has never connected, or its session has ended.
        </Empty>
      ) : (
        <Loaded query={query}>
          {(client) => (
            <>
              <Summary {...client} />
              <Reading {...client} />
            </>
          )}
        </Loaded>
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
          Lag: count(totalLag(client)),
          'In flight': count(client.inFlight),
          'Session expiry': expirySeconds === 0 ? 'at once' : duration(expirySeconds * 1000),
        }}
      />
      <Card title="Connection">
        <dl class="facts">
          <dt>User</dt>
          <dd>{client.user || 'none'}</dd>
          <dt>Connected at</dt>
          <dd>
            {time(client.connectedMs)} · {originText(client)}
          </dd>
          <dt>Last left</dt>
          <dd>{lastLeft ? `${time(lastLeft.atMs)} · ${lastLeft.reason}` : 'not yet'}</dd>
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
          empty={<Empty title="No subscriptions">This client receives nothing.</Empty>}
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
