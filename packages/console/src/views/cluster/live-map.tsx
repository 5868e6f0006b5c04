import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { SearchFilter, UrlParamToggle } from '../../components/fields.tsx';
import { Badge, Card } from '../../components/layout.tsx';
import { formatBytes, plural, sum } from '../../lib/format.ts';
import { REPLICA_ROLE_LABELS } from '../../lib/replicas.ts';
import { useUrlQueryParams } from '../../lib/router.ts';
import { ReplicaGrid, type Replica } from './replica-grid.tsx';

interface Props {
  readonly cluster: HttpRouteOutput<'describeCluster'>;
  readonly topics: HttpRouteOutput<'listPartitions'>['topics'];
}

/** A box for each broker, with a square for each of its replicas. */
export function BrokerMap({ cluster, topics }: Props): VNode {
  const param = useUrlQueryParams();
  const [filter, showsInternal] = [param('q').toLowerCase(), param('internal') !== ''];
  const replicas = useMemo(
    () =>
      byBroker(
        topics.filter(
          ({ name, internal }) =>
            (showsInternal || !internal) && name.toLowerCase().includes(filter),
        ),
      ),
    [topics, filter, showsInternal],
  );
  const hidden = showsInternal
    ? 0
    : sum(topics, ({ internal, partitions }) => (internal ? partitions.length : 0));
  const most = Math.max(1, ...[...replicas.values()].map(({ length }) => length));
  return (
    <Card
      title="Brokers and partitions"
      actions={
        <>
          <UrlParamToggle label="Internal topics" param="internal" />
          <SearchFilter label="Filter topics" />
        </>
      }
    >
      <div class="map">
        {cluster.brokers.map((broker) => (
          <section
            key={broker.id}
            class={broker.fenced ? 'broker down' : 'broker'}
            aria-label={`Broker ${broker.id}`}
          >
            <div class="row">
              <h3>Broker {broker.id}</h3>
              <BrokerState {...broker} />
              {broker.id === cluster.controllerId && <Badge tone="info">controller</Badge>}
            </div>
            <small>
              {[broker.address, broker.rack, broker.usedBytes && formatBytes(broker.usedBytes)]
                .filter(Boolean)
                .join(' · ')}
            </small>
            <ReplicaGrid broker={broker.id} replicas={replicas.get(broker.id) ?? []} most={most} />
          </section>
        ))}
      </div>
      <footer>
        {topics.every(({ internal }) => internal) && !showsInternal ? (
          <p>
            <a href="/topics">Create a topic</a> to see its partitions here.
          </p>
        ) : (
          Object.entries(REPLICA_ROLE_LABELS).map(([role, label]) => (
            <span class={`key square ${role}`}>{label}</span>
          ))
        )}
        {hidden > 0 && (
          <span class="actions">{plural(hidden, 'internal partition')} not shown</span>
        )}
      </footer>
    </Card>
  );
}

export function BrokerState({
  fenced,
  shuttingDown,
  degradation,
}: {
  fenced: boolean;
  shuttingDown: boolean;
  degradation: string;
}): VNode {
  if (fenced) return <Badge tone="bad">down</Badge>;
  if (degradation && !shuttingDown) return <Badge tone="warning">degraded</Badge>;
  return shuttingDown ? <Badge tone="warning">stopping</Badge> : <Badge tone="good">up</Badge>;
}

function byBroker(topics: Props['topics']): Map<number, Replica[]> {
  const found = new Map<number, Replica[]>();
  for (const { name, partitions } of topics) {
    for (const placement of partitions) {
      for (const broker of placement.replicas) {
        if (!found.has(broker)) found.set(broker, []);
        found.get(broker)?.push({ topic: name, placement });
      }
    }
  }
  return found;
}
