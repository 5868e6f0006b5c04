/**
 * Topic settings: Kafka's names, and every value that Kafka accepts. Values set on a topic are
 * stored as text. A missing setting uses the default, which each node's configuration can change
 * (`ClusterDefaults.topic`).
 */
import { ApiError } from '@relevo/base/errors';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { nearest } from '@relevo/base/nearest';
import { CONTEXT_SETTING } from '@relevo/domain/schema-contexts';
import { meaningOf, storedValue, typeOfKind } from './setting-kinds.ts';
import type { SettingKind, SettingType } from './setting-kinds.ts';
import { SETTINGS_WITHOUT_EFFECT } from './settings-without-effect.ts';

export type CleanupPolicy = '' | 'delete' | 'compact' | 'compact,delete';
export type FlushMode = 'sync' | 'os';
export type SchemaValidation = 'off' | 'count' | 'refuse';
export type TimestampType = 'CreateTime' | 'LogAppendTime';

/** The parsed settings of a topic. */
export interface TopicSettings {
  /**
   * `delete`: old segments are deleted. `compact`: the latest record of each key is kept, and records need a key.
   * `compact,delete`: both. Empty: neither, so all records are kept. Default: delete.
   */
  readonly cleanupPolicy: CleanupPolicy;
  /** Confluent's name for `key.schema.validation=refuse`. Default: false. */
  readonly confluentKeySchemaValidation: boolean;
  /** Like `confluent.value.subject.name.strategy`, for keys. Default: TopicNameStrategy. */
  readonly confluentKeySubjectNameStrategy: string;
  /**
   * The context of the topic's schemas, such as `.prod`, or `.` for the default context. With
   * `default`, readers search the contexts. Default: default.
   */
  readonly confluentSchemaValidationContextName: string;
  /** Confluent's name for `value.schema.validation=refuse`. Default: false. */
  readonly confluentValueSchemaValidation: boolean;
  /**
   * The subject that must have the schema of a value. `TopicNameStrategy`: `TOPIC-value`. `RecordNameStrategy`: the record's
   * full name. `TopicRecordNameStrategy`: `TOPIC-NAME`. Java's class names work too. Default: TopicNameStrategy.
   */
  readonly confluentValueSubjectNameStrategy: string;
  /**
   * Compaction keeps tombstones (records without a value) for this long, so that consumers learn of
   * the deletion. Default: 24 h.
   */
  readonly deleteRetentionMs: number;
  /**
   * `sync`: records are fsynced before they are acknowledged or count as replicated. `os`: the
   * operating system decides when to flush, as in Kafka, so a power cut may lose acknowledged
   * records. Default: sync.
   */
  readonly flushMode: FlushMode;
  /**
   * The new replicas of moves to which `follower.replication.throttled.rate` of their brokers applies: `*`, or
   * `PARTITION:BROKER` with commas between them. New writes are copied on top of the rate. Default: none.
   */
  readonly followerReplicationThrottledReplicas: string;
  /**
   * Records that a consumer group has not read are kept longer than `retention.ms` and
   * `retention.bytes` say. A group counts as long as the cluster keeps its committed offsets.
   * While it has members, it also holds all records of its partitions without a committed offset.
   * Default: false.
   */
  readonly groupProtectsRetention: boolean;
  /**
   * The maximum size of the records of a partition that are kept only for groups; -1 for no limit.
   * Default: 10 GiB.
   */
  readonly groupProtectsRetentionBytes: number;
  /**
   * Records that are older than this are deleted even if a group has not read them; -1 for no limit.
   * Default: -1.
   */
  readonly groupProtectsRetentionMs: number;
  /** Log bytes between two entries of the offset index. Default: 4,096. */
  readonly indexIntervalBytes: number;
  /** Like `value.schema.validation`, for keys. Default: off. */
  readonly keySchemaValidation: SchemaValidation;
  /** The racks whose replicas should lead, the best first, with commas between them. Default: none. */
  readonly leaderPreferredRacks: string;
  /**
   * The leaders to which `leader.replication.throttled.rate` applies while they fill the new replicas of moves: `*`, or
   * `PARTITION:BROKER` with commas between them. Default: none.
   */
  readonly leaderReplicationThrottledReplicas: string;
  /** With `remote.storage.enable`: how much of a partition stays on the disks. -2: as `retention.bytes`. Default: -2. */
  readonly localRetentionBytes: number;
  /** With `remote.storage.enable`: how long records stay on the disks. -2: as `retention.ms`. Default: -2. */
  readonly localRetentionMs: number;
  /**
   * Records of a compacted topic are compacted at this age, even if only few are new. Default:
   * 9,007,199,254,740,991.
   */
  readonly maxCompactionLagMs: number;
  /** Maximum size of a batch of records, after compression. More than 32 MiB means 32 MiB. Default: 1,048,588. */
  readonly maxMessageBytes: number;
  /**
   * Batches are refused if one of their timestamps is further ahead of the leader's clock than
   * this, because `retention.ms` would keep them too long. Default: 1 h.
   */
  readonly messageTimestampAfterMaxMs: number;
  /**
   * Batches are refused if one of their timestamps, other than -1, is further behind the leader's
   * clock than this. Default: 9,007,199,254,740,991.
   */
  readonly messageTimestampBeforeMaxMs: number;
  /**
   * `CreateTime`: records keep the timestamps of their producers. `LogAppendTime`: they get the time
   * of the broker. Default: CreateTime.
   */
  readonly messageTimestampType: TimestampType;
  /** A log is compacted when this share of its bytes was appended since the last compaction. Default: 0.5. */
  readonly minCleanableDirtyRatio: number;
  /** Records younger than this are not compacted. Default: 0. */
  readonly minCompactionLagMs: number;
  /** acks=all needs in-sync replicas in this many racks, also if the replicas span fewer. Default: 1. */
  readonly minInsyncRacks: number;
  /** acks=all needs this many in-sync replicas, or all replicas if there are fewer. Default: 2. */
  readonly minInsyncReplicas: number;
  /** No more records leave the disks, but those in the store stay readable. Default: false. */
  readonly remoteLogCopyDisable: boolean;
  /** Allows switching `remote.storage.enable` off, which deletes the records that are only in the store. Default: false. */
  readonly remoteLogDeleteOnDisable: boolean;
  /** Old records leave the disks, and are read from `archive.store`. Without a store it has no effect. Default: false. */
  readonly remoteStorageEnable: boolean;
  /** Maximum size of a partition; -1 for no limit. Default: -1. */
  readonly retentionBytes: number;
  /** Maximum age of records; -1 to keep them forever. Default: 7 days. */
  readonly retentionMs: number;
  /** Checked keys and values must name their schema, so plain JSON is invalid. Default: false. */
  readonly schemaIdRequired: boolean;
  /** A new segment starts when the current one has this size. Default: 1 GiB. */
  readonly segmentBytes: number;
  /**
   * A new segment starts when the current one has this age. Less than 1,000 means 1,000.
   * Default: 7 days.
   */
  readonly segmentMs: number;
  /**
   * The topic takes no more records, committed offsets or results of jobs.
   * `relevo mirror switch` sets it at the source. Default: false.
   */
  readonly topicFrozen: boolean;
  /** Allows a replica that is not in sync to lead if there is no other. Default: false. */
  readonly uncleanLeaderElectionEnable: boolean;
  /**
   * Checks values against the topic's schemas. `count` writes the invalid ones and notes their producers; `refuse` does
   * not write them. Default: off.
   */
  readonly valueSchemaValidation: SchemaValidation;
}

const HOUR_MS = 3600 * 1000;
const DAY_MS = 24 * HOUR_MS;
const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;

export const TOPIC_DEFAULTS: TopicSettings = {
  cleanupPolicy: 'delete',
  confluentKeySchemaValidation: false,
  confluentKeySubjectNameStrategy: 'TopicNameStrategy',
  confluentSchemaValidationContextName: 'default',
  confluentValueSchemaValidation: false,
  confluentValueSubjectNameStrategy: 'TopicNameStrategy',
  deleteRetentionMs: DAY_MS,
  flushMode: 'sync',
  followerReplicationThrottledReplicas: '',
  groupProtectsRetention: false,
  groupProtectsRetentionBytes: 10 * GIB,
  groupProtectsRetentionMs: -1,
  indexIntervalBytes: 4 * KIB,
  keySchemaValidation: 'off',
  leaderPreferredRacks: '',
  leaderReplicationThrottledReplicas: '',
  localRetentionBytes: -2,
  localRetentionMs: -2,
  maxCompactionLagMs: Number.MAX_SAFE_INTEGER,
  maxMessageBytes: MIB + 12,
  messageTimestampAfterMaxMs: HOUR_MS,
  messageTimestampBeforeMaxMs: Number.MAX_SAFE_INTEGER,
  messageTimestampType: 'CreateTime',
  minCleanableDirtyRatio: 0.5,
  minCompactionLagMs: 0,
  minInsyncRacks: 1,
  minInsyncReplicas: 2,
  remoteLogCopyDisable: false,
  remoteLogDeleteOnDisable: false,
  remoteStorageEnable: false,
  retentionBytes: -1,
  retentionMs: 7 * DAY_MS,
  schemaIdRequired: false,
  segmentBytes: GIB,
  segmentMs: 7 * DAY_MS,
  topicFrozen: false,
  uncleanLeaderElectionEnable: false,
  valueSchemaValidation: 'off',
};

interface Setting {
  readonly field: keyof TopicSettings;
  readonly kind: SettingKind;
}

const integer = (
  field: keyof TopicSettings,
  min: number,
  max: number,
  meant: { readonly least?: number; readonly most?: number } = {},
): Setting => ({ field, kind: { type: 'integer', min, max, ...meant } });
const oneOf = (field: keyof TopicSettings, ...values: string[]): Setting => ({
  field,
  kind: { type: 'oneOf', values },
});

const listOf = (field: keyof TopicSettings, ...values: string[]): Setting => ({
  field,
  kind: { type: 'list', values },
});

const anyList = (field: keyof TopicSettings): Setting => ({ field, kind: { type: 'list' } });

/** A setting whose value is a number from 0 to 1. */
const fraction = (field: keyof TopicSettings): Setting => ({
  field,
  kind: { type: 'fraction', min: 0, max: 1 },
});

const SAFE_MAX = Number.MAX_SAFE_INTEGER;
const INT32_MAX = 2 ** 31 - 1;
const STRATEGIES = ['', 'io.confluent.kafka.serializers.subject.'].flatMap((path) =>
  ['Topic', 'Record', 'TopicRecord'].map((name) => `${path}${name}NameStrategy`),
);

/** All settings that have an effect, by their user-visible names. */
const SETTINGS: ReadonlyMap<string, Setting> = new Map([
  ['cleanup.policy', listOf('cleanupPolicy', 'delete', 'compact')],
  ['confluent.key.schema.validation', oneOf('confluentKeySchemaValidation', 'true', 'false')],
  ['confluent.key.subject.name.strategy', oneOf('confluentKeySubjectNameStrategy', ...STRATEGIES)],
  [CONTEXT_SETTING, { field: 'confluentSchemaValidationContextName', kind: { type: 'text' } }],
  ['confluent.value.schema.validation', oneOf('confluentValueSchemaValidation', 'true', 'false')],
  [
    'confluent.value.subject.name.strategy',
    oneOf('confluentValueSubjectNameStrategy', ...STRATEGIES),
  ],
  ['delete.retention.ms', integer('deleteRetentionMs', 0, SAFE_MAX)],
  ['flush.mode', oneOf('flushMode', 'sync', 'os')],
  ['follower.replication.throttled.replicas', anyList('followerReplicationThrottledReplicas')],
  ['group.protects.retention', oneOf('groupProtectsRetention', 'true', 'false')],
  ['group.protects.retention.bytes', integer('groupProtectsRetentionBytes', -1, SAFE_MAX)],
  ['group.protects.retention.ms', integer('groupProtectsRetentionMs', -1, SAFE_MAX)],
  ['index.interval.bytes', integer('indexIntervalBytes', 0, INT32_MAX)],
  ['key.schema.validation', oneOf('keySchemaValidation', 'off', 'count', 'refuse')],
  [
    'leader.preferred.racks',
    { field: 'leaderPreferredRacks', kind: { type: 'list', isOrdered: true } },
  ],
  ['leader.replication.throttled.replicas', anyList('leaderReplicationThrottledReplicas')],
  ['local.retention.bytes', integer('localRetentionBytes', -2, SAFE_MAX)],
  ['local.retention.ms', integer('localRetentionMs', -2, SAFE_MAX)],
  ['max.compaction.lag.ms', integer('maxCompactionLagMs', 1, SAFE_MAX)],
  ['max.message.bytes', integer('maxMessageBytes', 0, INT32_MAX, { most: BATCH_BYTES_MAX })],
  ['message.timestamp.after.max.ms', integer('messageTimestampAfterMaxMs', 0, SAFE_MAX)],
  ['message.timestamp.before.max.ms', integer('messageTimestampBeforeMaxMs', 0, SAFE_MAX)],
  ['message.timestamp.type', oneOf('messageTimestampType', 'CreateTime', 'LogAppendTime')],
  ['min.cleanable.dirty.ratio', fraction('minCleanableDirtyRatio')],
  ['min.compaction.lag.ms', integer('minCompactionLagMs', 0, SAFE_MAX)],
  ['min.insync.racks', integer('minInsyncRacks', 1, INT32_MAX)],
  ['min.insync.replicas', integer('minInsyncReplicas', 1, INT32_MAX)],
  ['remote.log.copy.disable', oneOf('remoteLogCopyDisable', 'true', 'false')],
  ['remote.log.delete.on.disable', oneOf('remoteLogDeleteOnDisable', 'true', 'false')],
  ['remote.storage.enable', oneOf('remoteStorageEnable', 'true', 'false')],
  ['retention.bytes', integer('retentionBytes', -SAFE_MAX, SAFE_MAX, { least: -1 })],
  ['retention.ms', integer('retentionMs', -1, SAFE_MAX)],
  ['schema.id.required', oneOf('schemaIdRequired', 'true', 'false')],
  ['segment.bytes', integer('segmentBytes', 64 * KIB, INT32_MAX)],
  ['segment.ms', integer('segmentMs', 1, SAFE_MAX, { least: 1000 })],
  ['topic.frozen', oneOf('topicFrozen', 'true', 'false')],
  ['unclean.leader.election.enable', oneOf('uncleanLeaderElectionEnable', 'true', 'false')],
  ['value.schema.validation', oneOf('valueSchemaValidation', 'off', 'count', 'refuse')],
]);

/** The names of the topic settings that have an effect in Relevo. */
export const TOPIC_SETTING_NAMES: readonly string[] = [...SETTINGS.keys()];

export const CLEANUP_POLICY = 'cleanup.policy';

/** The topic keeps the latest record of each key. */
export const isCompacted = (settings: Pick<TopicSettings, 'cleanupPolicy'>): boolean =>
  settings.cleanupPolicy.includes('compact');

/** Whether `retention.ms` and `retention.bytes` apply to the topic. */
export const hasRetention = (settings: Pick<TopicSettings, 'cleanupPolicy'>): boolean =>
  settings.cleanupPolicy.includes('delete');

const kindOf = (name: string): SettingKind | undefined =>
  SETTINGS.get(name)?.kind ?? SETTINGS_WITHOUT_EFFECT.get(name)?.kind;

/** Returns the text to store. Throws INVALID_CONFIG for an unknown setting or an invalid value. */
export function checkTopicSetting(name: string, value: string): string {
  const kind = kindOf(name);
  if (kind === undefined) throw unknownSetting(name);
  return storedValue(name, kind, value);
}

export function checkTopicSettingName(name: string): void {
  if (kindOf(name) === undefined) throw unknownSetting(name);
}

function unknownSetting(name: string): ApiError {
  const guess = nearest(name, [...SETTINGS.keys(), ...SETTINGS_WITHOUT_EFFECT.keys()]);
  const hint =
    guess === undefined
      ? `the settings are ${TOPIC_SETTING_NAMES.join(', ')}`
      : `did you mean ${guess}?`;
  return new ApiError('INVALID_CONFIG', `unknown topic setting "${name}": ${hint}`);
}

/**
 * The effective settings of a topic. `config` has its own values, as returned by
 * `checkTopicSetting`.
 */
export function topicSettings(
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings = TOPIC_DEFAULTS,
): TopicSettings {
  if (config.size === 0) return defaults;
  const settings: Record<string, unknown> = { ...defaults };
  for (const [name, value] of config) {
    const setting = SETTINGS.get(name);
    // A newer controller may allow settings and values that this node does not know.
    const known = setting && meaningOf(setting.kind, value);
    if (setting !== undefined && known !== undefined) settings[setting.field] = known;
  }
  // `meaningOf` has returned a value of the right type for each field.
  return settings as unknown as TopicSettings;
}

/**
 * Where a value comes from: it is set on the topic, differs in the node's settings from Relevo's
 * default, or is that default.
 */
export type SettingSource = 'topic' | 'broker' | 'default';

export interface DescribedSetting {
  readonly name: string;
  readonly value: string;
  /** Whether the value is inherited, and not set on the topic itself. */
  readonly isDefault: boolean;
  readonly source: SettingSource;
  /** The value that applies if the topic sets none, and where it comes from. */
  readonly inherited: { readonly value: string; readonly source: 'broker' | 'default' };
  readonly type: SettingType;
  /** Why the setting has no effect; empty: it has one. */
  readonly note: string;
}

/** All settings with their values as text, those without an effect last. */
export function describeTopicSettings(
  config: ReadonlyMap<string, string>,
  defaults: TopicSettings = TOPIC_DEFAULTS,
): readonly DescribedSetting[] {
  const described = (
    name: string,
    kind: SettingKind,
    inherited: DescribedSetting['inherited'],
    note: string,
  ): DescribedSetting => {
    const own = config.get(name);
    const { value, source } =
      own === undefined ? inherited : ({ value: own, source: 'topic' } as const);
    const type = typeOfKind(kind);
    return { name, value, isDefault: own === undefined, source, inherited, type, note };
  };
  return [
    ...[...SETTINGS].map(([name, { field, kind }]) => {
      const source = defaults[field] === TOPIC_DEFAULTS[field] ? 'default' : 'broker';
      return described(name, kind, { value: String(defaults[field]), source }, '');
    }),
    ...[...SETTINGS_WITHOUT_EFFECT].map(([name, { kind, byDefault, why }]) =>
      described(name, kind, { value: byDefault, source: 'default' }, why),
    ),
  ];
}

/** Whether the topic setting is a comma-separated list. */
export const isListSetting = (name: string): boolean => kindOf(name)?.type === 'list';

/**
 * Number of in-sync replicas that acks=all needs: min.insync.replicas, but at most the replication
 * factor, as in Kafka. So the default of 2 does not make topics with a single replica read-only.
 */
export const minInSync = (settings: TopicSettings, replicationFactor: number): number =>
  Math.min(settings.minInsyncReplicas, replicationFactor);
