/**
 * Restores topics, or a whole cluster, from the metadata in a backup. Settings are not validated
 * again, so that stricter rules in a newer release cannot block a restore. Only `min.insync.racks`
 * is lowered if this cluster has too few racks.
 *
 * A large restore takes several metadata log entries. ACLs are restored before topics. Internal
 * topics come last, or their coordinators would treat topics that are not restored yet as deleted.
 * If the controller fails partway, a repetition adds the topics that are missing.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { leaderEpoch, producerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { describeRackShortage, distinctRacksOf, spansMinInSyncRacks } from '@relevo/base/in-sync';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import { checkArchiveGenerationAndGcRound } from './archive-commands.ts';
import { restoredSchemaRecords } from './restored-schemas.ts';
import type {
  ClusterDefaults,
  ControllerDecision,
  EmptyAnswer,
  RestoreFromPoint,
  TopicFromRestorePoint,
} from '../commands.ts';
import { KEPT_WORK_LEVEL, METADATA_VERSION, finalizedFeatureLevel } from '../cluster/features.ts';
import type { ClusterImage, LiveTopic } from '../image.ts';
import { archivePointerOf } from '../parts/archive.ts';
import { ALL_BROKERS } from '../parts/broker-settings.ts';
import { MIRROR_FIELDS, unpromotedMirrorTopic } from '../parts/mirrors.ts';
import { schemaRegistryEntrySizeOf } from '../parts/schemas.ts';
import { placeReplicas } from '../topics/placement.ts';
import { sortByLeaderRackRank, rackPolicyOf } from '../topics/racks.ts';
import type { MetadataRecord, MetadataRecordKind } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import { ReplicaBudget } from '../topics/replica-limits.ts';
import { SCHEMA_ID_MAX } from '../schemas/schema-commands.ts';
import { imageToRecords } from '../metadata/snapshot.ts';
import {
  checkTopicNameNotReserved,
  checkNewTopicIdAvailable,
  replicationFactorOfTopic,
  brokersEligibleForNewReplicas,
  newPartitionCreationRecord,
  chooseTopicStorageName,
} from '../topics/topic-commands.ts';
import { topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';
import { topicLabelOf, leaderEpochsBeforeLastRestore } from '../metadata/topic-image.ts';
import { checkTopicName } from '../topics/topic-names.ts';
import { TOPIC_FROZEN_SETTING } from '../topics/topic-state.ts';

/**
 * How much a restore from a backup adds to each leader epoch. Clients may remember epochs that
 * began after the backup was taken, so those must not be used again.
 */
const EPOCHS_PASSED = 10_000;
const PRODUCER_IDS_PASSED = 10_000_000;
const SCHEMA_IDS_PASSED = 100_000;
/**
 * A restore may split its metadata records into a new log entry after this many bytes. The value
 * leaves room in the entry for one more topic or schema of the maximum size.
 */
const ENTRY_BYTES = 1_500_000;
const RECORD_BYTES = 150;
const MIN_RACKS = 'min.insync.racks';

export function decideRestoreFromPoint(
  image: ClusterImage,
  { scope, topics: stored, cluster, isHidden, seed }: RestoreFromPoint,
  defaults: ClusterDefaults,
): ControllerDecision<EmptyAnswer> {
  checkArchiveGenerationAndGcRound(image, scope);
  const racksMax = restoredMinInsyncRacksMax(image, defaults.topic);
  const missing = stored.filter(({ topicId }) => !cluster || !image.storedTopics.has(topicId));
  const topics = missing.map((topic) => {
    const config = new Map(topic.source.config);
    if (Number(config.get(MIN_RACKS)) > racksMax) config.set(MIN_RACKS, String(racksMax));
    if (cluster === undefined) config.delete(TOPIC_FROZEN_SETTING);
    const isMirrored =
      cluster !== undefined && unpromotedMirrorTopic(cluster.source, topic.source.id) !== undefined;
    return { ...topic, isMirrored, source: { ...topic.source, config } };
  });
  if (cluster === undefined) for (const topic of topics) checkRestoredTopicIsNew(image, topic);
  else checkClusterEmptyForRestore(image, cluster);
  const inherited = cluster === undefined ? [] : restoredRecords(image, cluster.source, racksMax);
  const settings = inherited.filter(({ kind }) => kind === 'brokerSetting');
  const restoredDefaults =
    defaults.at?.(replayMetadataRecords(image, settings, image).image) ?? defaults;
  const replicas = placement(image, topics, seed, restoredDefaults);
  const budget = new ReplicaBudget(image, defaults);
  const groups = topics
    .toSorted((a, b) => Number(a.source.internal) - Number(b.source.internal))
    .map((topic) => {
      const records = topicRecords(image, topic, replicas, restoredDefaults);
      const added = records.flatMap((one) =>
        one.kind === 'partitionCreation' ? one.replicas : [],
      );
      if (!topic.source.internal) budget.take(topic.name, added);
      return isHidden ? [...records, hidingRecord(image, topic)] : records;
    });
  if (cluster === undefined) {
    const schemas = topics.flatMap((topic) => restoredSchemaRecords(image, topic));
    return inEntries([...schemas.map((record) => [record]), ...groups]);
  }

  const { source, ...restored } = cluster;
  // Skip a random number of producer ids, so that two clusters restored from one backup issue
  // different ids.
  const passed = PRODUCER_IDS_PASSED + (seed % PRODUCER_IDS_PASSED);
  const next = Math.max(source.nextProducerId, image.nextProducerId) + passed;
  const archive = {
    ...defined(image.archive, 'the archive of a restore'),
    firstProducerSerial: next,
  };
  const level = finalizedFeatureLevel(image.features, METADATA_VERSION);
  const restoringFrom = level >= KEPT_WORK_LEVEL ? restored.restoredFrom : undefined;
  const last = Math.min(source.lastSchemaId + SCHEMA_IDS_PASSED, SCHEMA_ID_MAX);
  return inEntries([
    [{ kind: 'schemaIds', last }],
    [
      { kind: 'producerIds', next: producerId(next) },
      { ...archive, restoringFrom },
    ],
    ...inherited.map((record) => [record]),
    ...restoredMirrors(source).map((record) => [record]),
    ...groups,
    [{ ...archive, ...restored, restoringFrom: undefined }],
  ]);
}

/** Hides a topic as if it had been deleted in 1970. So it does not outlast its restore, and no undo prefers it. */
function hidingRecord(
  { hiddenTopics }: ClusterImage,
  { topicId }: TopicFromRestorePoint,
): MetadataRecord {
  const taken = new Set([...hiddenTopics.values()].map(({ deletion }) => deletion.deletedMs));
  let deletedMs = 1;
  while (taken.has(deletedMs)) deletedMs++;
  return { kind: 'topicHiding', topicId, deletedMs };
}

/**
 * Combines metadata records into one controller decision. It may be written as several entries of
 * the metadata log, but each element of `groups` stays within one entry.
 */
function inEntries(
  groups: readonly (readonly MetadataRecord[])[],
): ControllerDecision<EmptyAnswer> {
  const splits: number[] = [];
  let count = 0;
  let bytes = 0;
  for (const group of groups) {
    if (bytes >= ENTRY_BYTES) {
      splits.push(count);
      bytes = 0;
    }
    count += group.length;
    for (const record of group) bytes += bytesOf(record);
  }
  return { records: groups.flat(), atomic: true, splits, response: {} };
}

function bytesOf(record: MetadataRecord): number {
  if (record.kind === 'topicTimeline') return JSON.stringify(record).length;
  if (record.kind === 'mirrorEntry') return RECORD_BYTES + record.definition.length;
  return record.kind === 'schemaEntry' || 'subject' in record
    ? schemaRegistryEntrySizeOf(record)
    : RECORD_BYTES;
}

/**
 * Returns the metadata records that restore a backup's mirrors. The mirrors start paused, because
 * the cluster that was backed up may still be running them.
 */
const restoredMirrors = (source: ClusterImage): MetadataRecord[] =>
  Object.values(MIRROR_FIELDS)
    .flatMap(({ snapshot }) => snapshot(source))
    .map((record) => (record.kind === 'mirrorEntry' ? { ...record, isPaused: true } : record));

/** Throws unless the cluster is empty, or has only what an interrupted restore of `point` has brought. */
export function checkClusterEmptyForRestore(
  { storedTopics, deletedTopics, archive, schemas }: ClusterImage,
  point?: { readonly restoredFrom: string; readonly source: ClusterImage },
): void {
  const earlier = archive?.restoredFrom || archive?.restoringFrom;
  const brought = point && point.restoredFrom === archive?.restoringFrom ? point.source : undefined;
  if (earlier && !brought) {
    const state = archive?.restoredFrom ? 'was restored' : 'is partly restored';
    const message = `a restore overwrites nothing, and this cluster ${state} from the point ${earlier}: another point needs another cluster. To see how far that restore is, and to finish it: relevo backup restore ${earlier} --execute`;
    throw new ApiError('POLICY_VIOLATION', message);
  }
  const topic = [...storedTopics.values()].find(
    (stored) => topicLabelOf(stored) !== AUDIT_TOPIC && !brought?.topicsById.has(stored.id),
  );
  const isChanged = brought
    ? [...brought.topicsById.keys()].some((id) => deletedTopics.has(id))
    : schemas.size > 0;
  if (topic === undefined && !isChanged) return;
  const other = brought ? 'has purged topics of the point' : 'has schemas';
  const what = topic === undefined ? other : `has the topic "${topicLabelOf(topic)}"`;
  throw new ApiError(
    'POLICY_VIOLATION',
    `a restore overwrites nothing, and this cluster ${what}: start one with empty data directories and keep clients ` +
      'away from it until it is restored, or restore a single topic',
  );
}

/**
 * Whether the cluster is unused: no client has created a topic or schema, and no backup was
 * restored. Topics and schemas left by an interrupted restore are ignored. Such a restore shows in
 * the topics' paused retention, and in a very high producer id counter.
 */
export function isClusterUnused(image: ClusterImage): boolean {
  if (image.archive?.restoredFrom || image.deletedTopics.size > 0) return false;
  for (const topic of image.storedTopics.values())
    if (
      topicLabelOf(topic) !== AUDIT_TOPIC &&
      archivePointerOf(image, topic.id, 0).pausedUntilMs === 0
    )
      return false;
  return image.schemas.size === 0 || image.nextProducerId >= PRODUCER_IDS_PASSED;
}

export function checkRestoredTopicIsNew(
  image: ClusterImage,
  topic: Pick<TopicFromRestorePoint, 'name' | 'topicId'>,
): void {
  checkTopicName(topic.name);
  checkTopicNameNotReserved(topic.name);
  checkNewTopicIdAvailable(image, topic);
  if (!image.topicsByName.has(topic.name)) return;
  const message = `topic "${topic.name}" already exists: restore under another name, or delete that topic first`;
  throw new ApiError('TOPIC_ALREADY_EXISTS', message);
}

export const restoredReplicationFactor = (image: ClusterImage, source: LiveTopic): number =>
  Math.min(replicationFactorOfTopic(source), brokersEligibleForNewReplicas(image).length);

/**
 * The highest `min.insync.racks` that a restored topic may keep: the number of racks with live
 * brokers, or this cluster's default if that is higher.
 */
export function restoredMinInsyncRacksMax(image: ClusterImage, defaults: TopicSettings): number {
  const live = brokersEligibleForNewReplicas(image).map(({ id }) => id);
  return Math.max(distinctRacksOf(live, image).length, defaults.minInsyncRacks);
}

/**
 * Which kinds of metadata record are copied unchanged when a cluster is restored from a backup. The
 * other kinds describe the backed-up cluster's nodes, or are generated anew.
 */
const IS_RESTORED: Readonly<Record<MetadataRecordKind, boolean>> = {
  userCredential: true,
  userDeletion: true,
  endedSession: true,
  accessRule: true,
  roleMember: true,
  clientQuota: true,
  groupSetting: true,
  deadLetterOwner: true,
  brokerSetting: true,
  schemaEntry: true,
  schemaVersion: true,
  subjectSetting: true,
  schemaIds: false,
  clusterIdentity: false,
  featureLevel: false,
  undoDefault: false,
  lastRun: false,
  producerIds: false,
  brokerEpochs: false,
  brokerRegistration: false,
  brokerState: false,
  brokerDegradation: false,
  brokerRemoval: false,
  balancerChange: false,
  brokerDecommission: false,
  directoryRetirement: false,
  topicCreation: false,
  topicSetting: false,
  topicHiding: false,
  topicRestoration: false,
  topicRemoval: false,
  deletedTopics: false,
  changeClaim: false,
  appliedChange: false,
  partitionCreation: false,
  partitionsCreation: false,
  partitionChange: false,
  archiveChange: false,
  pointChange: false,
  pointerChange: false,
  folderTenure: false,
  mirrorEntry: false,
  mirroredTopic: false,
  mirroredPartition: false,
  mirrorMoment: false,
  topicTimeline: false,
  topicRewind: false,
};

/**
 * Returns the metadata records that restore users, ACLs, quotas, schemas and settings from a
 * backup. Existing users and broker settings of this cluster are not overwritten.
 */
function restoredRecords(
  image: ClusterImage,
  source: ClusterImage,
  racksMax: number,
): MetadataRecord[] {
  const users = new Set([...image.credentials.values()].map(({ user }) => user));
  const settings = image.brokerSettings.get(ALL_BROKERS);
  const records = imageToRecords(source).filter((record) => {
    if (record.kind === 'userCredential') return !users.has(record.user);
    if (record.kind !== 'brokerSetting') return IS_RESTORED[record.kind];
    return record.brokerId === ALL_BROKERS && settings?.has(record.name) !== true;
  });
  return records.map((record) =>
    record.kind === 'brokerSetting' && record.name === MIN_RACKS && Number(record.value) > racksMax
      ? { ...record, value: String(racksMax) }
      : record,
  );
}

/**
 * Chooses brokers for all restored partitions, and returns the replica lists by replication factor.
 * Placing each topic separately would take quadratic time.
 */
function placement(
  image: ClusterImage,
  topics: readonly TopicFromRestorePoint[],
  seed: number,
  defaults: ClusterDefaults,
): Map<number, BrokerId[][]> {
  const brokers = brokersEligibleForNewReplicas(image);
  if (brokers.length === 0)
    throw new ApiError('INVALID_REPLICATION_FACTOR', 'there is no live broker: start them first');
  const counts = new Map<number, number>();
  const racks = { brokers: image.brokers, minRacks: 1, preferred: [] };
  for (const { source } of topics) {
    racks.minRacks = Math.max(
      racks.minRacks,
      topicSettings(source.config, defaults.topic).minInsyncRacks,
    );
    const factor = restoredReplicationFactor(image, source);
    counts.set(factor, (counts.get(factor) ?? 0) + source.partitions.length);
  }
  return new Map(
    [...counts].map(([replicationFactor, count]) => [
      replicationFactor,
      placeReplicas(image, {
        count,
        replicationFactor,
        brokers,
        existing: [],
        seed,
        racks,
        replicasMax: defaults.replicasPerBrokerMax,
      }),
    ]),
  );
}

function topicRecords(
  image: ClusterImage,
  topic: TopicFromRestorePoint & { readonly isMirrored: boolean },
  placed: ReadonlyMap<number, BrokerId[][]>,
  defaults: ClusterDefaults,
): MetadataRecord[] {
  const { source, topicId, name, pointers, isMirrored } = topic;
  const { internal, config, partitions } = source;
  const isCopy = topicId !== source.id || name !== source.name;
  // A topic restored under its old name and id also keeps its on-disk name, because the restored
  // group offsets and transactions refer to that on-disk name.
  const storage = isCopy
    ? chooseTopicStorageName(image, topic)
    : { storageName: source.storageName };
  const records: MetadataRecord[] = [
    { kind: 'topicCreation', topicId, name, internal, ...storage },
  ];
  for (const [setting, value] of config)
    records.push({ kind: 'topicSetting', topicId, name: setting, value });
  const racks = rackPolicyOf(image, topicSettings(config, defaults.topic));
  const free = placed.get(restoredReplicationFactor(image, source));
  for (const [partition, before] of partitions.entries()) {
    const replicas = defined(free?.pop(), 'the replicas of a restored partition');
    if (!spansMinInSyncRacks(replicas, racks)) {
      throw new ApiError(
        'INVALID_REPLICATION_FACTOR',
        `"${name}" would be restored to ${describeRackShortage(replicas, racks)}: start brokers with more values of broker.rack` +
          ', or lower that setting',
      );
    }
    const created = newPartitionCreationRecord(image, {
      topicId,
      partition,
      replicas: sortByLeaderRackRank(replicas, racks),
    });
    records.push(
      { ...created, leaderEpoch: leaderEpoch(before.leaderEpoch + EPOCHS_PASSED) },
      { kind: 'pointerChange', topicId, partition, pointer: pointers[partition] },
    );
  }
  // After a restore, producers may reuse sequence numbers that occur in the restored batches. Store
  // the backup's leader epochs, so that leaders can ignore those batches when detecting duplicates.
  const hasProducers = isCopy || !(internal || isMirrored);
  const afterEpochs = hasProducers
    ? partitions.map((one) => one.leaderEpoch)
    : leaderEpochsBeforeLastRestore(source);
  if (afterEpochs) records.push({ kind: 'topicRestoration', topicId, name, afterEpochs });
  // A restored topic normally gets a new timeline (history id), because its offsets will be reused
  // for other records. A mirrored topic does not: the mirror copies the same records again.
  const timeline = isMirrored ? source.history.timeline : topic.timeline;
  if (timeline && !internal)
    records.push({ kind: 'topicTimeline', topicId, timeline, isFromRestore: !isMirrored });
  return records;
}
