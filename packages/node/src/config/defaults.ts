import type { ClusterDefaults } from '@relevo/controller/commands';
import { FIRST_ELECTIONS_PER_ENTRY } from '@relevo/controller/leaders/first-elections';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import type { BrokerSettingsState } from '@relevo/controller/parts/broker-settings';
import { TOPIC_DEFAULTS } from '@relevo/controller/settings/topic-config';
import type { NodeConfig } from './node-config.ts';
import { resolveNodeSettings } from './live-node-settings.ts';
import type { LiveNodeSettings } from './live-node-settings.ts';

/**
 * Returns cluster defaults that are updated in place when the node's settings change, including the
 * nested object `topic`.
 */
export function liveClusterDefaults(
  settings: LiveNodeSettings,
  overrides: Partial<ClusterDefaults> = {},
): ClusterDefaults {
  const defaultsOf = (config: NodeConfig): ClusterDefaults => ({
    ...clusterDefaultsOf(config),
    ...overrides,
    at,
  });
  // Caches the cluster defaults for each version of the dynamic broker settings. Several versions
  // can be in use at once, because the controller also works with uncommitted metadata.
  const byStored = new WeakMap<object, ClusterDefaults>();
  const at = (image: BrokerSettingsState): ClusterDefaults => {
    const defaults =
      byStored.get(image.brokerSettings) ??
      defaultsOf(resolveNodeSettings(settings.configured, image, ALL_BROKERS).config);
    byStored.set(image.brokerSettings, defaults);
    return defaults;
  };
  const topic = settings.view((config) => clusterDefaultsOf(config).topic);
  return settings.view((config) => ({ ...defaultsOf(config), topic }));
}

const INTERNAL_REPLICAS_MAX = 3;

/**
 * The replicas of a new internal topic whose own setting is not given. They follow a default that was raised
 * since the start, as far as there are brokers: a backup with that default may be restored on fewer.
 */
export function internalReplicationFactor(
  { configured, current }: Pick<LiveNodeSettings, 'configured' | 'current'>,
  brokers: number,
): number {
  const raised = Math.min(current['default.replication.factor'], brokers);
  return Math.min(
    INTERNAL_REPLICAS_MAX,
    Math.max(configured['default.replication.factor'], raised),
  );
}

/** The defaults for new topics, and for settings that a topic does not override. */
export const clusterDefaultsOf = (config: NodeConfig): ClusterDefaults => ({
  partitions: config['num.partitions'],
  replicationFactor: config['default.replication.factor'],
  firstElectionsPerEntry: FIRST_ELECTIONS_PER_ENTRY,
  replicasPerBrokerMax: config['max.broker.partitions'],
  topic: {
    ...TOPIC_DEFAULTS,
    flushMode: config['flush.mode'],
    indexIntervalBytes: config['log.index.interval.bytes'],
    leaderPreferredRacks: config['leader.preferred.racks'],
    localRetentionBytes: config['log.local.retention.bytes'],
    localRetentionMs: config['log.local.retention.ms'],
    maxMessageBytes: config['message.max.bytes'],
    messageTimestampType: config['log.message.timestamp.type'],
    minInsyncRacks: config['min.insync.racks'],
    minInsyncReplicas: config['min.insync.replicas'],
    retentionBytes: config['log.retention.bytes'],
    retentionMs: config['log.retention.ms'],
    segmentBytes: config['log.segment.bytes'],
    segmentMs: config['log.roll.ms'],
    uncleanLeaderElectionEnable: config['unclean.leader.election.enable'],
  },
});
