import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Badge, Card, Page, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatDuration, plural, formatTime } from '../../lib/format.ts';
import { replicationOf } from '../../lib/replicas.ts';
import { BrokerMap } from './live-map.tsx';
import { TrafficCharts } from './traffic.tsx';

type Description = HttpRouteOutput<'describeCluster'>;

export function ClusterPage(): VNode {
  const cluster = useQuery('describeCluster', {}, 1_000);
  const placement = useQuery('listPartitions', {}, 1_000);
  const activity = useQuery('describeActivity', {}, 2_000);
  const uneven = placement.data?.topics.filter(
    ({ partitions }) => replicationOf(partitions).replicationFactorMax,
  );
  const health = cluster.data && <Health {...cluster.data} unevenTopics={uneven?.length} />;
  return (
    <Page title="Cluster" query={cluster} status={health}>
      <WhenLoaded query={cluster}>
        {(data) => (
          <>
            {wrongClocksOf(data).map(({ problem, advice }) => (
              <Notice tone="warning">
                A clock is wrong: {problem}. <strong>What to do:</strong> {advice}.
              </Notice>
            ))}
            {data.brokers.flatMap(({ id, overloads = [] }) =>
              overloads.map(({ problem, advice }) => (
                <Notice tone="warning">
                  Broker {id}: {problem}. <strong>What to do:</strong> {advice}.
                </Notice>
              )),
            )}
            {data.brokers
              .filter(({ degradation }) => degradation)
              .map(({ id, degradation }) => (
                <Notice tone="warning">
                  Broker {id} is degraded: {degradation}.
                </Notice>
              ))}
            {data.expiryPause && <ExpiryPause {...data.expiryPause} />}
            <Stats
              of={{
                'Brokers up': `${data.brokers.filter(({ fenced }) => !fenced).length} of ${data.brokers.length}`,
                Topics: formatCount(data.topics),
                Partitions: formatCount(data.partitions),
                'Under-replicated': formatCount(data.underReplicated),
                Offline: formatCount(data.offline),
                'Not on preferred leader': formatCount(data.notPreferred),
              }}
            />
            <WhenLoaded query={placement}>
              {({ topics }) => <BrokerMap cluster={data} topics={topics} />}
            </WhenLoaded>
            {data.ailing.length > 0 && <Ailing {...data} />}
            <TrafficCharts samples={activity.data?.samples ?? []} />
            <div class="columns">
              <Card title="Timeline">
                <WhenLoaded query={activity}>
                  {({ events }) => <Timeline events={events} />}
                </WhenLoaded>
              </Card>
              <Quorum {...data} />
            </div>
          </>
        )}
      </WhenLoaded>
    </Page>
  );
}

function Health({
  controllerId,
  offline,
  underMinIsr,
  underReplicated,
  brokers,
  ailing,
  unevenTopics,
}: Description & { unevenTopics: number | undefined }): VNode | null {
  if (controllerId < 0) return <Badge tone="bad">No controller: last known state</Badge>;
  if (offline > 0) return <Badge tone="bad">{plural(offline, 'partition')} offline</Badge>;
  if (underMinIsr > 0)
    return (
      <Badge tone="bad">Too few replicas to write to {plural(underMinIsr, 'partition')}</Badge>
    );
  const isDegraded =
    underReplicated > 0 ||
    ailing.length > 0 ||
    brokers.some(({ fenced, degradation }) => fenced || degradation);
  if (!isDegraded && wrongClocksOf({ brokers }).length > 0)
    return <Badge tone="warning">A clock is wrong</Badge>;
  if (!isDegraded && brokers.some(({ overloads = [] }) => overloads.length > 0))
    return <Badge tone="warning">Overloaded</Badge>;
  if (isDegraded) return <Badge tone="warning">Degraded, but available</Badge>;
  if (unevenTopics === undefined) return null;
  return unevenTopics > 0 ? (
    <Badge tone="warning">Uneven replicas in {plural(unevenTopics, 'topic')}</Badge>
  ) : (
    <Badge tone="good">Healthy</Badge>
  );
}

function ExpiryPause({ heldMs, untilMs }: NonNullable<Description['expiryPause']>): VNode {
  return (
    <Notice tone="warning">
      Deletion by age is paused until{' '}
      {untilMs === 0 ? 'a controller confirms the time' : formatTime(untilMs)}, because the time has
      jumped by more than a day after {formatTime(heldMs)}. <strong>What to do:</strong> if the time
      is wrong, correct the clocks. To end the pause, set backup.restore.pause.ms to 0, and unset it
      again. A higher value extends it.
    </Notice>
  );
}

function Timeline({ events }: Pick<HttpRouteOutput<'describeActivity'>, 'events'>): VNode {
  if (events.length === 0)
    return (
      <EmptyState title="Nothing has happened yet">
        Failovers, reassignments and new brokers appear here.
      </EmptyState>
    );
  return (
    <ol class="timeline" tabIndex={0}>
      {events.toReversed().map((event) => (
        <li>
          <time>{formatTime(event.timeMs)}</time>
          <span class={`key ${event.level}`}>{event.text}</span>
        </li>
      ))}
    </ol>
  );
}

function Quorum({
  voters,
  observers,
  controllerId,
  controllerTerm,
  committedIndex,
}: Description): VNode {
  const rows = [
    ...voters.map((node) => ({ ...node, role: node.id === controllerId ? 'controller' : 'voter' })),
    ...observers.map((node) => ({ ...node, role: 'observer' })),
  ];
  return (
    <Card
      title="Quorum"
      actions={
        <small>
          Term {controllerTerm} · index {formatCount(committedIndex)}
        </small>
      }
    >
      <Table
        id="quorum"
        label="Voters and observers"
        rows={rows}
        empty={
          <EmptyState title="No controller answers">
            More than half of the voters must run.
          </EmptyState>
        }
        columns={(column) => [
          column.text('Node', (row) => row.id),
          column.text('Role', (row) => row.role),
          column.figure('Entries behind', (row) =>
            row.matchIndex > 0 ? Math.max(0, committedIndex - row.matchIndex) : undefined,
          ),
          column.figure('Silent for', (row) => row.silentForMs, formatDuration),
        ]}
      />
    </Card>
  );
}

function Ailing({ ailing }: Description): VNode {
  return (
    <Card title="Partitions that need attention">
      <Table
        id="ailing"
        label="Partitions"
        rows={ailing}
        columns={(column) => [
          column.link('Topic', (row) => row.topic),
          column.text('Partition', (row) => row.partition),
          column.text('Offline replicas', (row) => row.offline.join(', ')),
          column.prose('Why', (row) => row.why),
        ]}
      />
    </Card>
  );
}

type WrongClock = NonNullable<Description['brokers'][number]['wrongClocks']>[number];

/** Returns one report for each wrong clock, although every broker reports it. */
function wrongClocksOf({ brokers }: Pick<Description, 'brokers'>): WrongClock[] {
  const reports = brokers.flatMap(({ wrongClocks = [] }) => wrongClocks);
  return [...new Map(reports.map((report) => [report.nodeId, report])).values()];
}
