/** The client-facing services that run on every node, including controller-only nodes. */
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { unadjustedMachineClock } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { MetadataPublisher } from '@relevo/node/metadata/metadata-publisher';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { ClusterAdminService } from './admin.ts';
import type { ClusterAdminServiceDeps } from './admin.ts';
import { TopicAutoCreator } from './topic-auto-creator.ts';
import { BackupService } from './backups.ts';
import type { BackupServiceDeps } from './backups.ts';
import { BalancingService } from './balancing.ts';
import { BrokerSettingsService } from './broker-settings.ts';
import { LogDirUsageService } from './log-dir-usage-service.ts';
import type { LogDirUsageServiceDeps } from './log-dir-usage-service.ts';
import { MetadataWatches } from './metadata-watches.ts';
import { ReassignmentService } from './reassignment-service.ts';
import type { NodeRuntimeStatus } from './node-description.ts';
import { registerOverloadMetrics, currentBrokerOverloads, type OverloadDeps } from './overloads.ts';
import { TopicMetadataService } from './topic-metadata-service.ts';
import { DeletedTopicService } from './deleted-topic-service.ts';

export interface ClusterServicesDeps
  extends
    Omit<ClusterAdminServiceDeps, 'config' | 'nodeState' | 'untilCurrent'>,
    LogDirUsageServiceDeps,
    OverloadDeps,
    Pick<BackupServiceDeps, 'client'>,
    Pick<NodeDeps, 'certificates' | 'tlsRefusal' | 'openFiles' | 'metrics'> {
  readonly publisher: MetadataPublisher;
  readonly partitions:
    | (LogDirUsageServiceDeps['partitions'] & Pick<PartitionIo, 'isConfirmed'>)
    | undefined;
  readonly settings: LiveNodeSettings;
  readonly expiry: ExpiryClock;
  readonly freshness: MetadataFreshness;
  /** The broker's session with the controller, or undefined if the node is not a broker. */
  readonly lifecycle: BrokerLifecycle | undefined;
  readonly health: Pick<NodeRuntimeStatus, 'membership' | 'offline' | 'disk'> & {
    readonly repairs: Pick<NodeRuntimeStatus, 'damaged' | 'repairedSegments'>;
  };
  /** Why the node is not ready; undefined: it is ready. */
  readonly unready: () => string | undefined;
  readonly wrongClocks: () => NodeRuntimeStatus['wrongClocks'];
}

export interface ClusterServices {
  readonly admin: ClusterAdminService;
  readonly undo: DeletedTopicService;
  readonly backups: BackupService;
  readonly moves: ReassignmentService;
  readonly brokerSettings: BrokerSettingsService;
  readonly balancing: BalancingService;
  readonly topics: TopicMetadataService;
  readonly watches: MetadataWatches;
  readonly logs: LogDirUsageService;
  /** The age of this node's metadata while it is out of touch. See `MetadataFreshness.staleForMs`. */
  readonly staleForMs: () => number | undefined;
  readonly component: NodeComponent;
}

export function createClusterServices(
  config: NodeConfig,
  deps: ClusterServicesDeps,
): ClusterServices {
  const { publisher, freshness, health, image } = deps;
  const controllerId = (): number | undefined => publisher.controller()?.id;
  const admin = new ClusterAdminService({
    ...deps,
    config,
    untilCurrent: () => freshness.untilCurrent(),
    nodeState: () => ({
      clockMs: unadjustedMachineClock(deps.clock).wallMs(),
      controllerId: controllerId(),
      metadataIndex: image().index,
      voters: deps.known.voters(),
      unready: deps.unready(),
      membership: health.membership,
      tlsRefusal: deps.tlsRefusal?.() ?? '',
      openFiles: deps.openFiles?.() ?? [],
      certificates: deps.certificates?.() ?? [],
      expiryPause: deps.expiry.pause(),
      aclMode: deps.access.mode,
      offline: health.offline,
      disk: health.disk,
      overloads: currentBrokerOverloads(deps),
      wrongClocks: deps.wrongClocks(),
      ...health.repairs,
    }),
  });
  registerOverloadMetrics(deps);
  const brokerSettings = new BrokerSettingsService({ ...deps, admin });
  const creator = new TopicAutoCreator({ image, admin });
  const autoTopics = (): TopicAutoCreator | undefined =>
    deps.settings.current['auto.create.topics.enable'] ? creator : undefined;
  const topics = new TopicMetadataService({
    ...deps,
    clusterId: config['cluster.id'],
    controllerId,
    autoTopics,
  });
  const isConfirmed = (): boolean => deps.partitions?.isConfirmed() === true;
  const watches = new MetadataWatches({ ...deps, topics, isConfirmed });
  deps.access.onChange(() => watches.rightsChanged());
  publisher.onController(() => watches.controllerChanged());
  deps.lifecycle?.onFenced((fenced) => {
    if (fenced) watches.redirect();
  });
  const component: NodeComponent = {
    name: 'cluster services',
    imageChanged: (delta, changed) => {
      watches.imageChanged(delta);
      admin.imageChanged(changed);
    },
    stop: () => watches.close(),
  };
  const moves = new ReassignmentService(deps);
  const balancing = new BalancingService(deps);
  return {
    admin,
    undo: new DeletedTopicService({ ...deps, admin }),
    backups: new BackupService({ ...deps, admin }),
    moves,
    balancing,
    brokerSettings,
    topics,
    watches,
    logs: new LogDirUsageService(config['node.id'], deps),
    staleForMs: () => freshness.staleForMs,
    component,
  };
}
