/** The settings of the coordinators of groups. They have Kafka's names if Kafka has them. */
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topics/topic-commands';
import type { GroupCoordinatorSettings } from '@relevo/coordination/groups/group-settings';
import {
  GIB,
  KIB,
  MIB,
  booleanSettingSchema,
  integerRangeSettingSchema,
  millisecondsSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';
import { shareGroupSettingDefinitions } from './share-group-config.ts';

const INT32_MAX = 2 ** 31 - 1;

export const groupSettingDefinitions = {
  'offsets.topic.num.partitions': {
    schema: integerRangeSettingSchema(1, PARTITIONS_PER_TOPIC_MAX).default(50),
    text:
      'Partitions of `__consumer_offsets`, the topic with the state of all groups. Only used when ' +
      'the topic is created, with the first group.',
  },
  'offsets.topic.replication.factor': {
    schema: integerRangeSettingSchema(1, 32_767).optional(),
    text:
      'Replicas of `__consumer_offsets`. Groups work once this many brokers are up, because only ' +
      'then the topic is created.',
    defaultText: '`default.replication.factor`, at most 3',
  },
  'offsets.topic.segment.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, 2 * GIB - 1).default(100 * MIB),
    text: 'The segment size of `__consumer_offsets`, set when it is created.',
  },
  'offsets.retention.minutes': {
    schema: integerRangeSettingSchema(1, INT32_MAX).default(10_080),
    text:
      "The offsets of temporary groups and of Kafka's clients are deleted this many minutes after the " +
      'group has stopped reading the topic. Other offsets last as long as their topic.',
    scope: 'cluster',
  },
  'offsets.retention.check.interval.ms': {
    schema: millisecondsSettingSchema(1000).default(600_000),
    text: 'How often coordinators look for committed offsets to delete.',
  },
  'offset.metadata.max.bytes': {
    schema: integerRangeSettingSchema(0, 64 * KIB).default(4 * KIB),
    text: 'The longest text that can be committed with an offset. More than 32,767 bytes are always refused.',
    scope: 'cluster',
  },
  'group.consumer.session.timeout.ms': {
    schema: millisecondsSettingSchema(1000).default(45_000),
    text: 'A member of a consumer group that sends no heartbeat for this long is removed.',
  },
  'group.consumer.heartbeat.interval.ms': {
    schema: integerRangeSettingSchema(100, 3000).default(1000),
    text:
      'How often members of consumer groups send a heartbeat, at most 3,000: the broker must ' +
      'notice soon whether a member that ends its connection is alive.',
  },
  'group.consumer.disconnect.grace.ms': {
    schema: millisecondsSettingSchema(500).default(3000),
    text:
      'A member that ends its connection without leaving the group is removed after this time, ' +
      'unless it returns. So other members soon take over from a process that was killed. At least ' +
      'twice `group.consumer.heartbeat.interval.ms`.',
  },
  'group.consumer.max.size': {
    schema: integerRangeSettingSchema(1, INT32_MAX).default(INT32_MAX),
    text: 'The maximum number of members of a consumer group.',
    scope: 'cluster',
  },
  'group.min.session.timeout.ms': {
    schema: millisecondsSettingSchema().default(6000),
    text: 'The lowest session timeout that members of classic groups may ask for.',
    scope: 'cluster',
  },
  'group.max.session.timeout.ms': {
    schema: millisecondsSettingSchema().default(1_800_000),
    text: 'The highest session timeout that members of classic groups may ask for.',
    scope: 'cluster',
  },
  'group.initial.rebalance.delay.ms': {
    schema: millisecondsSettingSchema(0).default(3000),
    text: 'How long a new classic group waits for further members before it assigns partitions.',
    scope: 'cluster',
  },
  'group.max.size': {
    schema: integerRangeSettingSchema(1, INT32_MAX).default(INT32_MAX),
    text: 'The maximum number of members of a classic group.',
    scope: 'cluster',
  },
  ...shareGroupSettingDefinitions,
  'group.stall.ms': {
    schema: millisecondsSettingSchema(1000).default(60_000),
    text:
      'A group counts as stalled if it has been at the same record for this long, although the ' +
      'member that has the partition is alive. `relevo group describe`, a metric and an alert then ' +
      'name the record.',
  },
  'metrics.groups.max': {
    schema: integerRangeSettingSchema(0, 100_000).default(200),
    text:
      'The maximum number of groups with metrics of their own, on each broker that coordinates ' +
      'groups. If there are more, the first ones by name have them.',
  },
  'metrics.record.keys': {
    schema: booleanSettingSchema.default(false),
    text:
      "Whether the label `key` of `relevo_group_stalled_seconds` has the record's key. All who can " +
      'read the metrics then see it, whatever their rights on the topic.',
  },
  'metrics.groups.interval.ms': {
    schema: millisecondsSettingSchema(100).default(10_000),
    text: 'How often coordinators compute the metrics of their groups.',
  },
} satisfies SettingDefinitions;

type GroupConfig = SettingValues<typeof groupSettingDefinitions>;

/** Returns the contradictions between the group settings, one message each. */
export function groupConfigErrors(settings: GroupConfig): string[] {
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

export const groupSettingsOf = (config: GroupConfig): GroupCoordinatorSettings => ({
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
