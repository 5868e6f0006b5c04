/** The client-facing services that run on every node, including controller-only nodes. */
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { hostClock } from '@relevo/base/ports';
import type { Component } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeSettings } from '@relevo/node/config/node-settings';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { MetadataPublisher } from '@relevo/node/metadata/metadata-publisher';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { Admin } from './admin.ts';
import type { AdminDeps } from './admin.ts';
import { AutoTopics } from './auto-topics.ts';
import { Backups } from './backups.ts';
import type { BackupsDeps } from './backups.ts';
import { Balancing } from './balancing.ts';
import { BrokerSettings } from './broker-settings.ts';
import { LogDirs } from './log-dirs.ts';
import type { LogDirsDeps } from './log-dirs.ts';
import { MetadataWatches } from './metadata-watches.ts';
import { Moves } from './moves.ts';
import type { NodeState } from './node-description.ts';
import { measureOverloads, overloadsOf, type OverloadDeps } from './overloads.ts';
import { Topics } from './topics.ts';
import { TopicUndo } from './topic-undo.ts';

export interface ClusterServicesDeps
  extends
    Omit<AdminDeps, 'config' | 'nodeState' | 'untilCurrent'>,
    LogDirsDeps,
    OverloadDeps,
    Pick<BackupsDeps, 'client'>,
    Pick<NodeDeps, 'certificates' | 'tlsRefusal' | 'metrics'> {
  readonly publisher: MetadataPublisher;
  readonly partitions: (LogDirsDeps['partitions'] & Pick<PartitionIo, 'isConfirmed'>) | undefined;
  readonly settings: NodeSettings;
  readonly expiry: ExpiryClock;
  readonly freshness: MetadataFreshness;
  /** The broker's session with the controller, or undefined if the node is not a broker. */
  readonly lifecycle: BrokerLifecycle | undefined;
  readonly health: Pick<NodeState, 'membership' | 'offline' | 'disk'> & {
    readonly repairs: Pick<NodeState, 'damaged' | 'repairedSegments'>;
  };
  /** Why the node is not ready; undefined: it is ready. */
  readonly unready: () => string | undefined;
  readonly wrongClocks: () => NodeState['wrongClocks'];
}

export interface ClusterServices {
  readonly admin: Admin;
  readonly undo: TopicUndo;
  readonly backups: Backups;
  readonly moves: Moves;
  readonly brokerSettings: BrokerSettings;
  readonly balancing: Balancing;
  readonly topics: Topics;
  readonly watches: MetadataWatches;
  readonly logs: LogDirs;
  readonly component: Component;
}

export function createClusterServices(
  config: NodeConfig,
  deps: ClusterServicesDeps,
): ClusterServices {
  const { publisher, freshness, health, image } = deps;
  const controllerId = (): number | undefined => publisher.controller()?.id;
  const admin = new Admin({
    ...deps,
    config,
    untilCurrent: () => freshness.untilCurrent(),
    nodeState: () => ({
      clockMs: hostClock(deps.clock).wallMs(),
      controllerId: controllerId(),
      metadataIndex: image().index,
      voters: deps.known.voters(),
      unready: deps.unready(),
      membership: health.membership,
      tlsRefusal: deps.tlsRefusal?.() ?? '',
      certificates: deps.certificates?.() ?? [],
      expiryPause: deps.expiry.pause(),
      aclMode: deps.access.mode,
      offline: health.offline,
      disk: health.disk,
      overloads: overloadsOf(deps),
      wrongClocks: deps.wrongClocks(),
      ...health.repairs,
    }),
  });
  measureOverloads(deps);
  const brokerSettings = new BrokerSettings({ ...deps, admin });
  const creator = new AutoTopics({ image, admin });
  const autoTopics = (): AutoTopics | undefined =>
    deps.settings.current['auto.create.topics.enable'] ? creator : undefined;
  const topics = new Topics({ ...deps, clusterId: config['cluster.id'], controllerId, autoTopics });
  const isConfirmed = (): boolean => deps.partitions?.isConfirmed() === true;
  const watches = new MetadataWatches({ ...deps, topics, isConfirmed });
  deps.access.onChange(() => watches.rightsChanged());
  publisher.onController(() => watches.controllerChanged());
  deps.lifecycle?.onFenced((fenced) => {
    if (fenced) watches.redirect();
  });
  const component: Component = {
    name: 'cluster services',
    imageChanged: (delta, changed) => {
      watches.imageChanged(delta);
      admin.imageChanged(changed);
    },
    stop: () => watches.close(),
  };
  const moves = new Moves(deps);
  const balancing = new Balancing(deps);
  return {
    admin,
    undo: new TopicUndo({ ...deps, admin }),
    backups: new Backups({ ...deps, admin }),
    moves,
    balancing,
    brokerSettings,
    topics,
    watches,
    logs: new LogDirs(config['node.id'], deps),
    component,
  };
}
