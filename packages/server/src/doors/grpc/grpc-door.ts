/** The gRPC services for clients, as components of a node. */
import type { Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/topic-config';
import type { Component } from '../../component.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { BrokerLifecycle } from '../../lifecycle/broker-lifecycle.ts';
import type { Standing } from '../../lifecycle/standing.ts';
import type { MetadataPublisher } from '../../metadata/metadata-publisher.ts';
import type { NodeHealth } from '../../node-health.ts';
import type { NodeDeps } from '../../node-types.ts';
import type { PartitionIo } from '../../partitions/partition-io.ts';
import type { Admin } from '../../services/admin.ts';
import type { Fetches } from '../../services/fetches.ts';
import type { LogsOfNode } from '../../services/log-dirs.ts';
import type { ProducerIds } from '../../services/producer-ids.ts';
import type { Produces } from '../../services/produces.ts';
import { AdminDoor } from './admin-door.ts';
import { FetchDoor } from './fetch-door.ts';
import { PlainRecords } from '../../services/relay/relay.ts';
import { MetadataDoor } from './metadata-door.ts';
import { describeNode } from '../../services/node-description.ts';
import { ProduceDoor } from './produce-door.ts';
import { UnadvertisedNames } from './unadvertised-names.ts';

export interface MetadataComponentDeps extends NodeDeps {
  readonly publisher: MetadataPublisher;
  readonly standing: Standing;
  readonly admin: Admin;
  readonly health: NodeHealth;
  /** Why the node is not ready; undefined: it is ready. */
  readonly unready: () => string | undefined;
  /** Undefined: the node is not a broker. */
  readonly lifecycle: BrokerLifecycle | undefined;
  readonly logs: LogsOfNode;
}

/** Metadata and admin services, on every node. */
export function metadataOverGrpc(config: NodeConfig, deps: MetadataComponentDeps): Component {
  const { publisher, standing, clock, timers, logger, admin, health } = deps;
  const image = (): ClusterImage => publisher.image();
  const names = new UnadvertisedNames(logger, config['advertised.grpc']);
  const metadata = new MetadataDoor({
    timers,
    clusterId: config['cluster.id'],
    image,
    // A fenced broker may only remember a controller that is gone.
    controllerId: () => (standing.isCurrent ? (publisher.controller()?.id ?? -1) : -1),
    assertInformed: () => standing.assertInformed(),
    untilCurrent: () => standing.untilCurrent(),
    isCurrent: () => standing.isCurrent,
    reached: (peer) => names.reached(peer),
    describeNode: (listener) =>
      describeNode(config, listener, {
        clockMs: clock.wallMs(),
        controllerId: publisher.controller()?.id,
        metadataIndex: image().index,
        unready: deps.unready(),
        membership: health.membership,
        offline: health.offline,
        ...health.repairs,
      }),
  });
  publisher.onController(() => metadata.controllerChanged());
  deps.lifecycle?.onFenced((fenced) => {
    if (fenced) metadata.redirectWatchers();
  });
  const adminDoor = new AdminDoor({ admin, image, logs: deps.logs });
  return {
    name: 'metadata over gRPC',
    routes: () => [...metadata.routes(), ...adminDoor.routes()],
    imageChanged: (delta, changed) => {
      metadata.imageChanged(delta, changed);
      admin.imageChanged(changed);
    },
    stop: () => metadata.close(),
  };
}

export interface RecordsComponentDeps extends Omit<NodeDeps, 'transport'> {
  /** For connections to partition leaders, including this broker. */
  readonly transport: Transport;
  readonly image: () => ClusterImage;
  readonly standing: Pick<Standing, 'untilCurrent'>;
  readonly partitions: PartitionIo;
  readonly produces: Produces;
  readonly fetches: Fetches;
  readonly producerIds: ProducerIds;
  readonly topicDefaults: TopicSettings;
}

export interface RecordsOverGrpc {
  readonly component: Component;
  readonly plain: PlainRecords;
}

/** Produce and fetch services, with batches or plain records, on brokers. */
export function recordsOverGrpc(deps: RecordsComponentDeps): RecordsOverGrpc {
  const produce = new ProduceDoor(deps);
  const fetch = new FetchDoor(deps);
  const plain = new PlainRecords({
    ...deps,
    newProducer: () => deps.producerIds.take(),
    untilCurrent: () => deps.standing.untilCurrent(),
  });
  const component: Component = {
    name: 'records over gRPC',
    routes: () => [...produce.routes(), ...fetch.routes(), ...plain.routes()],
    stop: () => plain.close(),
  };
  return { component, plain };
}
