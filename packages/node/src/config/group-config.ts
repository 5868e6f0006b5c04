/** The settings of the coordinators of groups. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topic-commands';
import type { GroupSettings } from '@relevo/coordination/groups/group-settings';
import type { z } from 'zod';
import { GIB, KIB, MIB, boolean, integer, milliseconds } from './setting-types.ts';
import { shareGroupFields } from './share-group-config.ts';
import type { ShareGroupConfig } from './share-group-config.ts';

const INT32_MAX = 2 ** 31 - 1;

/** The group setting whose default depends on another setting. */
type Derived = 'offsets.topic.replication.factor';
type Fields = {
  readonly [Name in Exclude<keyof GroupConfig, Derived>]: z.ZodType<GroupConfig[Name]>;
} & Readonly<Record<Derived, z.ZodType<number | undefined>>>;

export const groupFields: Fields = {
  'offsets.topic.num.partitions': integer(1, PARTITIONS_PER_TOPIC_MAX).default(50),
  'offsets.topic.replication.factor': integer(1, 32_767).optional(),
  'offsets.topic.segment.bytes': integer(64 * KIB, 2 * GIB - 1).default(100 * MIB),
  'offsets.retention.minutes': integer(1, INT32_MAX).default(10_080),
  'offsets.retention.check.interval.ms': milliseconds(1000).default(600_000),
  'offset.metadata.max.bytes': integer(0, 64 * KIB).default(4 * KIB),
  'group.consumer.session.timeout.ms': milliseconds(1000).default(45_000),
  'group.consumer.heartbeat.interval.ms': integer(100, 3000).default(1000),
  'group.consumer.disconnect.grace.ms': milliseconds(500).default(3000),
  'group.consumer.max.size': integer(1, INT32_MAX).default(INT32_MAX),
  'group.min.session.timeout.ms': milliseconds().default(6000),
  'group.max.session.timeout.ms': milliseconds().default(1_800_000),
  'group.initial.rebalance.delay.ms': milliseconds(0).default(3000),
  'group.max.size': integer(1, INT32_MAX).default(INT32_MAX),
  ...shareGroupFields,
  'group.stall.ms': milliseconds(1000).default(60_000),
  'metrics.groups.max': integer(0, 100_000).default(200),
  'metrics.record.keys': boolean.default(false),
  'metrics.groups.interval.ms': milliseconds(100).default(10_000),
};

export interface GroupConfig extends ShareGroupConfig {
  /**
   * Partitions of `__consumer_offsets`, the topic with the state of all groups. Only used when the
   * topic is created, with the first group. Default: 50.
   */
  readonly 'offsets.topic.num.partitions': number;
  /**
   * Replicas of `__consumer_offsets`. Groups work once this many brokers are up, because only then
   * the topic is created. A lower `default.replication.factor` also applies here. Default: 3.
   */
  readonly 'offsets.topic.replication.factor': number;
  /** The segment size of `__consumer_offsets`, set when it is created. Default: 100 MiB. */
  readonly 'offsets.topic.segment.bytes': number;
  /**
   * Committed offsets are deleted this many minutes after the group has lost its last member, or has
   * stopped reading the topic. Default: 10,080.
   */
  readonly 'offsets.retention.minutes': number;
  /** How often coordinators look for committed offsets to delete. Default: 600,000. */
  readonly 'offsets.retention.check.interval.ms': number;
  /** The longest text that can be committed with an offset. More than 32,767 bytes are always refused. Default: 4 KiB. */
  readonly 'offset.metadata.max.bytes': number;
  /** A member of a consumer group that sends no heartbeat for this long is removed. Default: 45,000. */
  readonly 'group.consumer.session.timeout.ms': number;
  /**
   * How often members of consumer groups send a heartbeat, at most 3,000: the broker must notice soon whether a member that
   * ends its connection is alive. Default: 1,000.
   */
  readonly 'group.consumer.heartbeat.interval.ms': number;
  /**
   * A member that ends its connection without leaving the group is removed after this time, unless
   * it returns. So other members soon take over from a process that was killed. At least twice
   * `group.consumer.heartbeat.interval.ms`. Default: 3,000.
   */
  readonly 'group.consumer.disconnect.grace.ms': number;
  /** The maximum number of members of a consumer group. Default: 2,147,483,647. */
  readonly 'group.consumer.max.size': number;
  /** The lowest session timeout that members of classic groups may ask for. Default: 6,000. */
  readonly 'group.min.session.timeout.ms': number;
  /** The highest session timeout that members of classic groups may ask for. Default: 1,800,000. */
  readonly 'group.max.session.timeout.ms': number;
  /** How long a new classic group waits for further members before it assigns partitions. Default: 3,000. */
  readonly 'group.initial.rebalance.delay.ms': number;
  /** The maximum number of members of a classic group. Default: 2,147,483,647. */
  readonly 'group.max.size': number;
  /**
   * A group counts as stalled if it has been at the same record for this long, although the member
   * that has the partition is alive. `relevo group describe`, a metric and an alert then name the
   * record. Default: 60,000.
   */
  readonly 'group.stall.ms': number;
  /**
   * The maximum number of groups with metrics of their own, on each broker that coordinates groups.
   * If there are more, the first ones by name have them. Default: 200.
   */
  readonly 'metrics.groups.max': number;
  /**
   * Whether the label `key` of `relevo_group_stalled_seconds` has the record's key. All who can read the metrics
   * then see it, whatever their rights on the topic. Default: false.
   */
  readonly 'metrics.record.keys': boolean;
  /** How often coordinators compute the metrics of their groups. Default: 10,000. */
  readonly 'metrics.groups.interval.ms': number;
}

type Checked = Omit<GroupConfig, Derived>;

/** Returns the contradictions between the group settings, one message each. */
export function groupMistakes(settings: Checked): string[] {
  const found: string[] = [];
  const graceMs = settings['group.consumer.disconnect.grace.ms'];
  if (settings['group.consumer.heartbeat.interval.ms'] * 2 > graceMs) {
    found.push(
      'group.consumer.disconnect.grace.ms must be at least twice group.consumer.heartbeat.interval.ms',
    );
  }
  if (settings['group.consumer.session.timeout.ms'] < graceMs) {
    found.push(
      'group.consumer.session.timeout.ms must be at least group.consumer.disconnect.grace.ms',
    );
  }
  if (settings['group.min.session.timeout.ms'] > settings['group.max.session.timeout.ms']) {
    found.push('group.max.session.timeout.ms must be at least group.min.session.timeout.ms');
  }
  return found;
}

export const groupSettingsOf = (config: Checked): GroupSettings => ({
  consumerSessionTimeoutMs: config['group.consumer.session.timeout.ms'],
  consumerHeartbeatIntervalMs: config['group.consumer.heartbeat.interval.ms'],
  consumerDisconnectGraceMs: config['group.consumer.disconnect.grace.ms'],
  consumerMaxSize: config['group.consumer.max.size'],
  classicMinSessionTimeoutMs: config['group.min.session.timeout.ms'],
  classicMaxSessionTimeoutMs: config['group.max.session.timeout.ms'],
  classicInitialRebalanceDelayMs: config['group.initial.rebalance.delay.ms'],
  classicMaxSize: config['group.max.size'],
  shareMaxSize: config['group.share.max.size'],
  offsetMetadataMaxBytes: config['offset.metadata.max.bytes'],
  offsetsRetentionMs: config['offsets.retention.minutes'] * 60_000,
  offsetsRetentionCheckIntervalMs: config['offsets.retention.check.interval.ms'],
});
