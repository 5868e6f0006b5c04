/**
 * Feature levels (KIP-584). A feature is something that all nodes must understand before any of them uses it: a new kind
 * of metadata record, a new internal message. Every node supports a range of levels for each feature. The controller
 * finalizes a level when all nodes support it, so a rolling upgrade needs no extra step. Levels never fall: afterwards, a
 * node that does not support them refuses to start.
 *
 * Level 0 means that the cluster does not use the feature.
 */

/** The finalized levels, by feature. A missing feature has level 0. */
export type FeatureLevels = ReadonlyMap<string, number>;

/** The levels of a feature that a node can work with; both limits are included. */
export interface FeatureLevelRange {
  readonly min: number;
  readonly max: number;
}

/** What a node supports, by feature. A missing feature is only supported at level 0. */
export type SupportedFeatures = ReadonlyMap<string, FeatureLevelRange>;

/**
 * The format of the metadata log, and the messages between nodes.
 *
 * - 0: versions without feature levels.
 * - 1: `featureLevel` records; `epochStep` in partition changes; brokers ask the controller for its committed index.
 * - 2: `brokerRemoval` records.
 * - 3: groups; compacted topics. Older brokers take the gaps in their logs for damage, and would delete their old
 *   segments.
 * - 4: callers can choose the replicas of new partitions of an existing topic.
 * - 5: transactions; share groups; settings of groups; repairs of damaged segments.
 * - 6: batches above 8 MiB. Older brokers cannot replicate them. All of Kafka's values of topic settings.
 * - 7: brokers relay the work of clients over the cluster service `Peers`, with the caller.
 * - 8: partition reassignments; settings of brokers in the metadata; voters change on request.
 * - 9: users, rights, quotas and the audit log.
 * - 10: the journal takes small appends of all logs. An older broker would not replay it. The HTTP API.
 * - 11: sessions and retained messages of MQTT; ACLs for MQTT filters.
 * - 12: admin changes and MQTT writes that arrive late are refused; deleted users; owners of
 *   dead-letter topics; decommissioned voters can be replaced later; single dead letters can be
 *   marked as retried or discarded.
 * - 13: deleted topics are hidden, and can be restored; tiered storage and restore points.
 * - 14: the schema registry, ACLs for subjects, and checks of payloads; `min.insync.racks` and
 *   `leader.preferred.racks`.
 * - 15: mirrors.
 * - 16: partial restore points, heartbeats, repairs and redacted copies in the object store; the
 *   deadline for erasure.
 * - 17: timelines of topics; frozen topics; the moments of mirrors, and rewinds of logs.
 * - 18: contexts of the schema registry, and unchecked schemas; batches of admin changes.
 * - 19: degraded brokers.
 * - 20: schedules; jobs that outlive their leader, are postponed or cancelled; rate limits of queues.
 * - 21: `lastRun` records, which pause deletion by age after a gap.
 * - 22: names and retries of jobs.
 * - 23: unfinished work is kept: lasting offsets of groups, exact states of failed and deleted jobs,
 *   and retention that counts from a record's arrival; `folderTenure` records; subnets in
 *   ACLs; `endedSession` records.
 */
export const METADATA_VERSION = 'metadata.version';

/** Brokers can be removed from this level on. */
export const BROKER_REMOVAL_LEVEL = 2;
/**
 * From this level on, brokers coordinate groups. An older broker could not take over as
 * coordinator.
 */
export const CONSUMER_GROUPS_FEATURE_LEVEL = 3;

/** Topics can be compacted from this level on. */
export const COMPACTION_FEATURE_LEVEL = 3;

/** From this level on, callers can choose the replicas of partitions that they add to a topic. */
export const MANUAL_ASSIGNMENT_FEATURE_LEVEL = 4;

/** Producers can use transactions from this level on. An older broker would show aborted records to all readers. */
export const TRANSACTIONS_LEVEL = 5;

/** From this `metadata.version` on, the cluster supports share groups and per-group settings. */
export const SHARE_GROUPS_LEVEL = 5;

/** From this feature level on, a replica repairs its damaged batches by fetching them from other replicas. */
export const BATCH_REPAIR_FEATURE_LEVEL = 5;

/** From this level on, batches may be larger than 8 MiB. */
export const LARGE_BATCHES_LEVEL = 6;

/** From this level on, `cleanup.policy` may be empty or in any order, and values of topic settings may be long. */
export const ALL_TOPIC_SETTINGS_LEVEL = 6;

/** From this feature level on, partition directories always get names that also work on macOS and Windows. */
export const PORTABLE_DIR_NAMES_LEVEL = 6;

/** From this level on, brokers call each other through the service `Peers`, and never through services for clients. */
export const INTER_BROKER_SERVICE_FEATURE_LEVEL = 7;

/**
 * From this feature level on, operators can reassign partitions, change broker settings
 * dynamically, and change the quorum's voters.
 */
export const REPLICA_MOVES_FEATURE_LEVEL = 8;

/** From this level on, the metadata has users, rights and quotas, and nodes write the audit log. */
export const SECURITY_FEATURE_LEVEL = 9;

/**
 * From this feature level on, brokers use the journal, a write-ahead file that all their logs
 * share. Synced records may then be missing from the segments until the journal is replayed.
 */
export const JOURNAL_FEATURE_LEVEL = 10;

/** From this feature level on, all brokers support the HTTP API, including its idempotency keys. */
export const HTTP_API_FEATURE_LEVEL = 10;

/**
 * From this feature level on, a reassignment needs the partition leader's approval to remove a
 * replica that may still believe that it leads.
 */
export const MOVE_LEADER_APPROVAL_FEATURE_LEVEL = 12;

/**
 * From this feature level on, if a quorum voter is decommissioned and no node can replace it, the
 * vacancy is recorded and filled later.
 */
export const VOTER_VACANCY_FEATURE_LEVEL = 12;

/** From this feature level on, a delayed admin change cannot overwrite a later change of the same resource. */
export const ADMIN_CHANGE_ORDERING_FEATURE_LEVEL = 12;

/**
 * From this feature level on, brokers coordinate MQTT sessions, and ACLs may name MQTT topic
 * filters.
 */
export const MQTT_FEATURE_LEVEL = 11;

/**
 * From this feature level on, the metadata records which users were deleted, and which user
 * configured each dead-letter topic. MQTT sessions can also be deleted.
 */
export const USER_OWNERSHIP_FEATURE_LEVEL = 12;

/**
 * From this level on, a redrive (the retry of a dead-letter topic's records) can mark single
 * records as retried or discarded.
 */
export const REDRIVE_MARKS_LEVEL = 12;

/** From this feature level on, a broker can empty a topic by asking its leaders to delete all records. */
export const TOPIC_PURGE_FEATURE_LEVEL = 12;

/**
 * From this level on, MQTT connections have epochs for fencing. MQTT coordinators can also look up
 * clients by their will message, report counts, and answer for many topic filters in one call.
 */
export const MQTT_EPOCHS_LEVEL = 12;

/** From this level on, a deleted topic can be kept and restored. */
export const TOPIC_UNDELETE_FEATURE_LEVEL = 13;

/** The feature level for tiered storage and backups. Older brokers cannot read from the object store. */
export const ARCHIVE_FEATURE_LEVEL = 13;

/** From this feature level on, the schema registry works, and all brokers can validate records against schemas. */
export const SCHEMA_REGISTRY_FEATURE_LEVEL = 14;

/**
 * From this feature level on, all nodes know the rack settings. An older leader would ignore
 * `min.insync.racks`, and acknowledge records that are stored in only one rack.
 */
export const RACK_SETTINGS_FEATURE_LEVEL = 14;

/** The feature level for mirroring other clusters. Older brokers would let clients write to mirrored topics. */
export const MIRRORING_FEATURE_LEVEL = 15;

/**
 * From this feature level on, nodes may write newer kinds of objects to the object store, which
 * older nodes do not understand. Examples are backups that are incomplete or have been repaired.
 */
const STORE_UPKEEP_LEVEL = 16;

export const supportsObjectStoreUpkeep = ({
  features,
}: {
  readonly features: FeatureLevels;
}): boolean => finalizedFeatureLevel(features, METADATA_VERSION) >= STORE_UPKEEP_LEVEL;

/** From this feature level on, offset lookups can ask for the end offset of a leader epoch or a deleted topic. */
export const EPOCH_END_LOOKUP_FEATURE_LEVEL = 18;

/** From this level on, the controller takes several admin changes in one call. */
export const ADMIN_BATCHES_FEATURE_LEVEL = 18;

/** From this feature level on, all brokers enforce `erasure.deadline.ms`. */
export const ERASURE_DEADLINE_FEATURE_LEVEL = 16;

/** The feature level for `topic.frozen`, and for truncating mirrored topics to a consistent point in a failover. */
export const TOPIC_FREEZE_AND_TRUNCATE_FEATURE_LEVEL = 17;

export const supportsTopicFreezeAndTruncate = ({
  features,
}: {
  readonly features: FeatureLevels;
}): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= TOPIC_FREEZE_AND_TRUNCATE_FEATURE_LEVEL;

/** From this feature level on, the schema registry has contexts (namespaces), and can import unparsable schemas. */
export const SCHEMA_CONTEXTS_FEATURE_LEVEL = 18;

/** From this feature level on, brokers report their network latency, and slow ones can lose their leaderships. */
export const SLOW_BROKER_DEMOTION_FEATURE_LEVEL = 19;

/**
 * From this feature level on, the cluster has schedules, and all brokers let workers keep jobs through a
 * change of leader, postpone and cancel jobs, and enforce a queue's rate limit.
 */
export const JOB_CONTROL_FEATURE_LEVEL = 20;

/** From this feature level on, the metadata says when the cluster last ran. */
export const EXPIRY_PAUSE_FEATURE_LEVEL = 21;

/** From this feature level on, jobs can have names and be retried, and brokers store and append records with ids in groups. */
export const JOB_NAMES_FEATURE_LEVEL = 22;

/** From this feature level on, brokers store and report what keeps the unfinished work of groups and queues. */
export const KEPT_WORK_LEVEL = 23;

/** From this feature level on, all brokers enforce subnets in ACLs, and refuse tokens that were logged out. */
export const SUBNETS_AND_LOG_OUTS_LEVEL = 23;

/** Whether the cluster writes a history into its folder in the object store, which needs `folderTenure` records. */
export const supportsFolderHistory = ({
  features,
}: {
  readonly features: FeatureLevels;
}): boolean => finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;

/** The range of levels that this version of Relevo supports for each feature. */
export const SUPPORTED_FEATURES: SupportedFeatures = new Map([
  [METADATA_VERSION, { min: 0, max: 23 }],
]);

export const finalizedFeatureLevel = (levels: FeatureLevels, feature: string): number =>
  levels.get(feature) ?? 0;

/** The highest supported level of each feature. */
export const highestFeatureLevels = (supported: SupportedFeatures): FeatureLevels =>
  new Map([...supported].map(([name, { max }]) => [name, max]));

/** The highest level of each feature that all the given nodes support. */
export function commonFeatureLevels(all: readonly SupportedFeatures[]): FeatureLevels {
  const [first, ...others] = all;
  const levels = new Map(highestFeatureLevels(first ?? new Map<string, FeatureLevelRange>()));
  for (const other of others) {
    for (const [name, level] of levels) {
      levels.set(name, Math.min(level, other.get(name)?.max ?? 0));
    }
  }
  return levels;
}

/**
 * Returns a message that names a feature level of the cluster that a node does not support, or
 * undefined if the node supports all `levels`.
 */
export function unsupportedFeatureMessage(
  levels: FeatureLevels,
  supported: SupportedFeatures,
): string | undefined {
  for (const [name, level] of levels) {
    const { min, max } = supported.get(name) ?? { min: 0, max: 0 };
    if (level < min || level > max) {
      const range = max === 0 ? 'does not support it' : `supports ${min} to ${max}`;
      return `the cluster uses ${name} ${level}, and this node ${range}`;
    }
  }
  return undefined;
}

export const UNSUPPORTED_FEATURE_UPGRADE_HINT =
  'start the version of Relevo that the other nodes run, and remove metadata.version.max if it is set';
