/** The topic settings that have an effect, with Kafka's names and every value that Kafka accepts. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { SCHEMA_CONTEXT_SETTING } from '@relevo/domain/schema-contexts';
import {
  BOOLEAN_SETTING_SCHEMA,
  integerSettingSchema,
  settingOfKind,
  enumSettingSchema,
} from './setting-definitions.ts';
import type { SettingDefinitions } from './setting-definitions.ts';

type CleanupPolicy = '' | 'delete' | 'compact' | 'compact,delete';

const HOUR_MS = 3600 * 1000;
const DAY_MS = 24 * HOUR_MS;
const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;
const SAFE_MAX = Number.MAX_SAFE_INTEGER;
const INT32_MAX = 2 ** 31 - 1;
const STRATEGIES = ['', 'io.confluent.kafka.serializers.subject.'].flatMap((path) =>
  ['Topic', 'Record', 'TopicRecord'].map((name) => `${path}${name}NameStrategy`),
);

export const TOPIC_SETTING_DEFINITIONS = {
  cleanupPolicy: {
    name: 'cleanup.policy',
    schema: settingOfKind<CleanupPolicy>({ type: 'list', values: ['delete', 'compact'] }).default(
      'delete',
    ),
    text:
      '`delete`: old segments are deleted. `compact`: the latest record of each key is kept, and ' +
      'records need a key. `compact,delete`: both. Empty: neither, so all records are kept.',
  },
  confluentKeySchemaValidation: {
    name: 'confluent.key.schema.validation',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: "Confluent's name for `key.schema.validation=refuse`.",
  },
  confluentKeySubjectNameStrategy: {
    name: 'confluent.key.subject.name.strategy',
    schema: enumSettingSchema(...STRATEGIES).default('TopicNameStrategy'),
    text: 'Like `confluent.value.subject.name.strategy`, for keys.',
  },
  confluentSchemaValidationContextName: {
    name: SCHEMA_CONTEXT_SETTING,
    schema: settingOfKind({ type: 'text' }).default('default'),
    text:
      "The context of the topic's schemas, such as `.prod`, or `.` for the default context. With " +
      '`default`, readers search the contexts.',
  },
  confluentValueSchemaValidation: {
    name: 'confluent.value.schema.validation',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: "Confluent's name for `value.schema.validation=refuse`.",
  },
  confluentValueSubjectNameStrategy: {
    name: 'confluent.value.subject.name.strategy',
    schema: enumSettingSchema(...STRATEGIES).default('TopicNameStrategy'),
    text:
      'The subject that must have the schema of a value. `TopicNameStrategy`: `TOPIC-value`. ' +
      "`RecordNameStrategy`: the record's full name. `TopicRecordNameStrategy`: `TOPIC-NAME`. " +
      "Java's class names work too.",
  },
  deleteRetentionMs: {
    name: 'delete.retention.ms',
    schema: integerSettingSchema(0, SAFE_MAX).default(DAY_MS),
    text:
      'Compaction keeps tombstones (records without a value) for this long, so that consumers ' +
      'learn of the deletion.',
  },
  flushMode: {
    name: 'flush.mode',
    schema: enumSettingSchema('sync', 'os').default('sync'),
    text:
      '`sync`: records are fsynced before they are acknowledged or count as replicated. `os`: the ' +
      'operating system decides when to flush, as in Kafka, so a power cut may lose acknowledged ' +
      'records.',
  },
  followerReplicationThrottledReplicas: {
    name: 'follower.replication.throttled.replicas',
    schema: settingOfKind({ type: 'list' }).default(''),
    text:
      'The new replicas of moves to which `follower.replication.throttled.rate` of their brokers ' +
      'applies: `*`, or `PARTITION:BROKER` with commas between them. New writes are copied on top ' +
      'of the rate.',
  },
  groupProtectsRetention: {
    name: 'group.protects.retention',
    schema: settingOfKind<boolean | 'queues'>({
      type: 'oneOf',
      values: ['queues', 'true', 'false'],
    }).default('queues'),
    text:
      '`queues`: unfinished jobs and dead letters are kept longer than `retention.ms` says. `true`: ' +
      'so are records that a consumer group has not read, and `retention.bytes` waits for groups ' +
      'and queues too. A group with members also holds its partitions without a committed offset. ' +
      '`false`: only delayed jobs are waited for.',
  },
  groupProtectsRetentionBytes: {
    name: 'group.protects.retention.bytes',
    schema: integerSettingSchema(-1, SAFE_MAX).default(10 * GIB),
    text: 'The maximum size of the records of a partition that are kept only for groups, queues or as dead letters; -1 for no limit.',
  },
  groupProtectsRetentionMs: {
    name: 'group.protects.retention.ms',
    schema: integerSettingSchema(-1, SAFE_MAX).default(-1),
    text: 'Records that are older than this are deleted even if a group or queue still needs them; -1 for no limit.',
  },
  indexIntervalBytes: {
    name: 'index.interval.bytes',
    schema: integerSettingSchema(0, INT32_MAX).default(4 * KIB),
    text: 'Log bytes between two entries of the offset index.',
  },
  keySchemaValidation: {
    name: 'key.schema.validation',
    schema: enumSettingSchema('off', 'count', 'refuse').default('off'),
    text: 'Like `value.schema.validation`, for keys.',
  },
  leaderPreferredRacks: {
    name: 'leader.preferred.racks',
    schema: settingOfKind({ type: 'list', isOrdered: true }).default(''),
    text: 'The racks whose replicas should lead, the best first, with commas between them.',
  },
  leaderReplicationThrottledReplicas: {
    name: 'leader.replication.throttled.replicas',
    schema: settingOfKind({ type: 'list' }).default(''),
    text:
      'The leaders to which `leader.replication.throttled.rate` applies while they fill the new ' +
      'replicas of moves: `*`, or `PARTITION:BROKER` with commas between them.',
  },
  localRetentionBytes: {
    name: 'local.retention.bytes',
    schema: integerSettingSchema(-2, SAFE_MAX).default(-2),
    text: 'With `remote.storage.enable`: how much of a partition stays on the disks. -2: as `retention.bytes`.',
  },
  localRetentionMs: {
    name: 'local.retention.ms',
    schema: integerSettingSchema(-2, SAFE_MAX).default(-2),
    text: 'With `remote.storage.enable`: how long records stay on the disks. -2: as `retention.ms`.',
  },
  maxCompactionLagMs: {
    name: 'max.compaction.lag.ms',
    schema: integerSettingSchema(1, SAFE_MAX).default(Number.MAX_SAFE_INTEGER),
    text: 'Records of a compacted topic are compacted at this age, even if only few are new.',
  },
  maxDecompressedMessageBytes: {
    name: 'max.decompressed.message.bytes',
    schema: integerSettingSchema(1, INT32_MAX - 8).default(INT32_MAX - 8),
    text: 'Maximum size of each record in a compressed batch, after decompression. Stored records are not checked.',
  },
  maxMessageBytes: {
    name: 'max.message.bytes',
    schema: integerSettingSchema(0, INT32_MAX, { most: BATCH_BYTES_MAX }).default(MIB + 12),
    text: 'Maximum size of a batch of records, after compression. More than 32 MiB means 32 MiB.',
  },
  messageTimestampAfterMaxMs: {
    name: 'message.timestamp.after.max.ms',
    schema: integerSettingSchema(0, SAFE_MAX).default(HOUR_MS),
    text:
      "Batches are refused if one of their timestamps is further ahead of the leader's clock than " +
      'this, because `retention.ms` would keep them too long.',
  },
  messageTimestampBeforeMaxMs: {
    name: 'message.timestamp.before.max.ms',
    schema: integerSettingSchema(0, SAFE_MAX).default(Number.MAX_SAFE_INTEGER),
    text:
      'Batches are refused if one of their timestamps, other than -1, is further behind the ' +
      "leader's clock than this.",
  },
  messageTimestampType: {
    name: 'message.timestamp.type',
    schema: enumSettingSchema('CreateTime', 'LogAppendTime').default('CreateTime'),
    text:
      '`CreateTime`: records keep the timestamps of their producers. `LogAppendTime`: they get the ' +
      'time of the broker.',
  },
  minCleanableDirtyRatio: {
    name: 'min.cleanable.dirty.ratio',
    schema: settingOfKind<number>({ type: 'fraction', min: 0, max: 1 }).default(0.5),
    text: 'A log is compacted when this share of its bytes was appended since the last compaction.',
  },
  minCompactionLagMs: {
    name: 'min.compaction.lag.ms',
    schema: integerSettingSchema(0, SAFE_MAX).default(0),
    text: 'Records younger than this are not compacted.',
  },
  minInsyncRacks: {
    name: 'min.insync.racks',
    schema: integerSettingSchema(1, INT32_MAX).default(1),
    text: 'acks=all needs in-sync replicas in this many racks, also if the replicas span fewer.',
  },
  minInsyncReplicas: {
    name: 'min.insync.replicas',
    schema: integerSettingSchema(1, INT32_MAX).default(2),
    text: 'acks=all needs this many in-sync replicas, or all replicas if there are fewer.',
  },
  remoteLogCopyDisable: {
    name: 'remote.log.copy.disable',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'No more records leave the disks, but those in the store stay readable.',
  },
  remoteLogDeleteOnDisable: {
    name: 'remote.log.delete.on.disable',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'Allows switching `remote.storage.enable` off, which deletes the records that are only in the store.',
  },
  remoteStorageEnable: {
    name: 'remote.storage.enable',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'Old records leave the disks, and are read from `archive.store`. Without a store it has no effect.',
  },
  retentionBytes: {
    name: 'retention.bytes',
    schema: integerSettingSchema(-SAFE_MAX, SAFE_MAX, { least: -1 }).default(-1),
    text: 'Maximum size of a partition; -1 for no limit.',
  },
  retentionMs: {
    name: 'retention.ms',
    schema: integerSettingSchema(-1, SAFE_MAX).default(7 * DAY_MS),
    text: 'Maximum age of records, from the later of their timestamp and their arrival; -1 to keep them forever.',
  },
  schemaIdRequired: {
    name: 'schema.id.required',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'Checked keys and values must name their schema, so plain JSON is invalid. Unless this is set to false, keys must do so whenever the subject TOPIC-key exists.',
  },
  segmentBytes: {
    name: 'segment.bytes',
    schema: integerSettingSchema(64 * KIB, INT32_MAX).default(GIB),
    text: 'A new segment starts when the current one has this size.',
  },
  segmentMs: {
    name: 'segment.ms',
    schema: integerSettingSchema(1, SAFE_MAX, { least: 1000 }).default(7 * DAY_MS),
    text: 'A new segment starts when the current one has this age. Less than 1,000 means 1,000.',
  },
  topicFrozen: {
    name: 'topic.frozen',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text:
      'The topic takes no more records, committed offsets or results of jobs. `relevo mirror ' +
      'switch` sets it at the source.',
  },
  uncleanLeaderElectionEnable: {
    name: 'unclean.leader.election.enable',
    schema: BOOLEAN_SETTING_SCHEMA.default(false),
    text: 'Allows a replica that is not in sync to lead if there is no other.',
  },
  valueSchemaValidation: {
    name: 'value.schema.validation',
    schema: enumSettingSchema('off', 'count', 'refuse').default('off'),
    text:
      "Checks values against the topic's schemas. `count` writes the invalid ones and notes their " +
      'producers; `refuse` does not write them.',
  },
} satisfies SettingDefinitions;
