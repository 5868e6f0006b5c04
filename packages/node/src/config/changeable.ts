/** The settings that can change while the cluster runs. All others need a restart. */
import type { NodeConfig } from './node-config.ts';

/**
 * The level at which a dynamic setting can be set. `broker`: for one node or for the cluster.
 * `cluster`: only for the cluster, because the controller uses the setting, or because all nodes
 * must agree.
 */
export type Scope = 'broker' | 'cluster';

/**
 * The settings that can change without a restart. Code must read them from `NodeSettings`, not from
 * the configuration that the node started with.
 */
export const CHANGEABLE: ReadonlyMap<string, Scope> = new Map<keyof NodeConfig, Scope>([
  ['log.level', 'broker'],
  ['acl.mode', 'cluster'],
  ['broker.auto.degrade.enable', 'cluster'],

  // Defaults of topics
  ['auto.create.topics.enable', 'cluster'],
  ['num.partitions', 'cluster'],
  ['default.replication.factor', 'cluster'],
  ['min.insync.replicas', 'cluster'],
  ['min.insync.racks', 'cluster'],
  ['leader.preferred.racks', 'cluster'],
  ['unclean.leader.election.enable', 'cluster'],
  ['flush.mode', 'cluster'],
  ['message.max.bytes', 'broker'],
  ['log.segment.bytes', 'broker'],
  ['log.roll.ms', 'broker'],
  ['log.index.interval.bytes', 'broker'],
  ['log.retention.ms', 'broker'],
  ['log.retention.bytes', 'broker'],
  ['log.message.timestamp.type', 'broker'],

  // Limits. Limits on groups are cluster-wide, so that they stay the same when a group's
  // coordinator moves to another broker.
  ['max.broker.partitions', 'cluster'],
  ['max.connections', 'broker'],
  ['max.calls', 'broker'],
  ['max.calls.per.connection', 'broker'],
  ['connections.max.idle.ms', 'broker'],
  ['log.cleaner.dedupe.buffer.size', 'broker'],
  ['group.min.session.timeout.ms', 'cluster'],
  ['group.max.session.timeout.ms', 'cluster'],
  ['group.initial.rebalance.delay.ms', 'cluster'],
  ['group.max.size', 'cluster'],
  ['group.consumer.max.size', 'cluster'],
  ['group.share.max.size', 'cluster'],
  ['offset.metadata.max.bytes', 'cluster'],
  ['offsets.retention.minutes', 'cluster'],

  // Settings for deleted topics, which are kept for a while so that they can be restored.
  ['deleted.topic.retention.ms', 'cluster'],
  ['deleted.topic.partitions.max', 'cluster'],

  // Settings of the archive: tiered storage and restore points.
  ['archive.range.bytes', 'cluster'],
  ['archive.range.ms', 'cluster'],
  ['archive.gc.interval.ms', 'cluster'],
  ['archive.scrub.interval.ms', 'cluster'],
  ['archive.scrub.bytes.per.second', 'cluster'],
  ['archive.heartbeat.interval.ms', 'cluster'],
  ['backup.interval.ms', 'cluster'],
  ['backup.retention.ms', 'cluster'],
  ['backup.restore.pause.ms', 'cluster'],
  ['erasure.deadline.ms', 'cluster'],
  ['log.local.retention.ms', 'cluster'],
  ['log.local.retention.bytes', 'cluster'],
  ['remote.log.manager.copy.max.bytes.per.second', 'broker'],
  ['remote.log.manager.fetch.max.bytes.per.second', 'broker'],

  // Settings of the balancer, which reassigns partitions between brokers.
  ['balancer.mode', 'cluster'],
  ['balancer.lost.broker.delay.ms', 'cluster'],
  ['balancer.moves.per.broker', 'cluster'],

  // Throttles
  ['log.cleaner.io.max.bytes.per.second', 'broker'],
  ['log.scrub.io.max.bytes.per.second', 'broker'],
  ['leader.replication.throttled.rate', 'broker'],
  ['follower.replication.throttled.rate', 'broker'],
  ['replica.alter.log.dirs.io.max.bytes.per.second', 'broker'],
]);

export const isChangeable = (name: string): name is keyof NodeConfig => CHANGEABLE.has(name);
