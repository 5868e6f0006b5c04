/**
 * Restores a cluster or a topic from a backup. The restored partitions refer to the backup's
 * objects in the object store, so those objects are not copied.
 */
import { isCompleteRestorePoint } from '@relevo/archive/restore-point-catalog';
import type { RestorePointHead, RestorePointSummary } from '@relevo/archive/restore-point-catalog';
import { metadataBackupsFolder, uniqueObjectKey } from '@relevo/archive/keys';
import { totalManifestEntryBytes } from '@relevo/archive/manifest';
import {
  ArchiveObjectBuilder,
  archiveUnavailableError,
} from '@relevo/archive/archive-object-store-client';
import { defined } from '@relevo/base/assert';
import { checkedUuid } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { distinctRacksOf } from '@relevo/base/in-sync';
import type { Acl } from '@relevo/base/rights';
import type { RestoreFromPoint, TopicFromRestorePoint } from '@relevo/controller/commands';
import { METADATA_VERSION, finalizedFeatureLevel } from '@relevo/controller/cluster/features';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { ObjectStoreStateRecord, ArchivePointer } from '@relevo/controller/parts/archive';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import type { RoleMember } from '@relevo/controller/parts/security';
import {
  checkClusterEmptyForRestore,
  checkRestoredTopicIsNew,
  restoredReplicationFactor,
  restoredMinInsyncRacksMax,
} from '@relevo/controller/archive/restore-commands';
import {
  replicationFactorOfTopic,
  brokersEligibleForNewReplicas,
} from '@relevo/controller/topics/topic-commands';
import { topicTimelineOf } from '@relevo/controller/metadata/topic-image';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import { SCHEMA_CONTEXT_SETTING, parseSchemaContextSetting } from '@relevo/domain/schema-contexts';
import { branchTimeline } from '@relevo/domain/timeline';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { PartitionSeedCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { PartitionBackup, TransactionOutcomes } from '@relevo/rpc/gen/cluster/archive-objects';
import { unmatchableAclWarnings } from '../security/unmatchable-acls.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import { buildRestoreFencingRecords, appendRecordsToBackup } from './client-fences.ts';
import type { RestoreFencingRecords } from './client-fences.ts';
import { partialRestorePointWarnings } from './partial-points.ts';
import { localLogStarts } from './reset-plan.ts';
import { restorableBackups } from './restorable-backups.ts';
import {
  chosenPositions,
  pointTopic,
  positionsAt,
  readersAt,
  revealWithPositions,
} from './restored-readers.ts';
import type { PointReader, PointTopic } from './restored-readers.ts';
import {
  preserveOffsetRetention,
  preserveRecordRetention,
  retentionLimitsAfterRestore,
  retentionLimitsAtBackup,
  currentRetentionLimits,
} from './retention-limits.ts';
import {
  LATEST_RESTORE_POINT,
  committingProducerIdsInBackup,
  findRestorePoint,
  imageAtRestorePoint,
  restorePointNotFoundError,
  restorePointsWithTopic,
} from './stored-points.ts';

/**
 * After a restore, the counter of metadata changes restarts at the wall-clock time in ms times
 * this. No controller commits 100 changes per ms, so clients never see the counter go backwards.
 */
const VERSIONS_PER_MS = 100;

export interface RestoredTopic {
  readonly topic: string;
  readonly topicId: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly bytes: number;
  readonly point: string;
  readonly isInternal: boolean;
  readonly isRepeat: boolean;
  readonly warnings: readonly string[];
}

interface TopicRestorePlan {
  readonly point: string;
  readonly startOffsets: readonly number[];
  readonly endOffsets: readonly number[];
  readonly readers: readonly PointReader[];
}

export interface RestoredCluster {
  readonly point: RestorePointSummary;
  readonly topics: readonly RestoredTopic[];
  readonly users: readonly string[];
  readonly acls: readonly Acl[];
  readonly roles: readonly RoleMember[];
  readonly isRepeat: boolean;
  readonly warnings: readonly string[];
}

export async function restoreCluster(
  deps: ArchiveDeps,
  request: { readonly point: string; readonly validateOnly: boolean; readonly acceptLoss: boolean },
): Promise<RestoredCluster> {
  const { catalog, random, logger } = deps;
  const image = deps.image();
  const scope = defined(image.archive, 'the archive of a restore');
  // The old cluster may have made more points since, so `latest` stays with the restore that is
  // under way. Once retention applies again, it is more likely meant as a new restore.
  const isRecent = deps.clock.wallMs() < scope.pausedUntilMs;
  const underWay = scope.restoringFrom ?? (isRecent ? scope.restoredFrom : '');
  const wanted = (request.point === LATEST_RESTORE_POINT && underWay) || request.point;
  const isRepeat = scope.restoredFrom !== '' && wanted === scope.restoredFrom;
  if (!isRepeat && wanted !== scope.restoringFrom) checkClusterEmptyForRestore(image);
  const writes = !isRepeat && !request.validateOnly;
  const head = await findRestorePoint(deps, wanted);
  const { point } = head;
  if (point.generation === scope.generation) {
    const message = `the point ${point.id} is of this cluster: restore single topics, or start an empty cluster`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  const source = await imageAtRestorePoint(deps, head);
  if (!isRepeat) checkClusterEmptyForRestore(image, { restoredFrom: point.id, source });
  const level = finalizedFeatureLevel(source.features, METADATA_VERSION);
  if (level > finalizedFeatureLevel(image.features, METADATA_VERSION))
    throw new ApiError(
      'UNSUPPORTED_VERSION',
      `the point ${point.id} needs metadata.version ${level}: upgrade this cluster`,
    );
  if (writes && !(await catalog.pin(scope, head, random)))
    throw restorePointNotFoundError(`the point ${point.id} has just expired`);

  const checked = isRepeat ? [] : source.topicsById.values();
  const { backups, losses } = await restorableBackups(deps, head, checked, request);
  // A dry run skips reading the coordinators' logs, which can be large.
  const fences = await buildRestoreFencingRecords(deps, source, writes ? backups : []);
  // Tell the partition leaders which transactions were committing at the time of the backup, so
  // that they write the commit markers before serving clients. A marker written later could wrongly
  // commit records of the same producer's next transaction too.
  const outcomes = fences.committed && { committed: fences.committed, timeMs: point.timeMs };
  const restore = new Restore(deps, scope, head, backups, fences);
  const isErased = await catalog.loadErasedTopicLookup(point.generation);
  const all = [...source.topicsById.values()];
  const limits = retentionLimitsAfterRestore(await currentRetentionLimits(deps), image, source);
  const kept = preserveRecordRetention(
    retentionLimitsAtBackup(head, source),
    all.filter(({ id }) => !isErased(id)),
    limits,
  );
  const offsets = preserveOffsetRetention(
    image,
    source,
    retentionLimitsAtBackup(head, source),
    limits,
  );
  const warnings = [
    ...partialRestorePointWarnings(point),
    ...losses,
    ...fences.warnings,
    ...differences(image, source),
    ...rackWarnings(deps, all, source.brokerSettings.get(ALL_BROKERS)),
    ...all
      .filter(({ id }) => isErased(id))
      .map(({ name }) => `topic "${name}" was erased, and does not come back`),
    ...kept.warnings,
    ...offsets.warnings,
    ...unmatchableAclWarnings(source.acls.values()),
  ];
  const topics = kept.topics.map((topic) => {
    // The audit topic is restored under another name, because this cluster has its own, or may
    // create it at any moment.
    const name = topic.name === AUDIT_TOPIC ? `${AUDIT_TOPIC}_${point.generation}` : topic.name;
    return restore.add(
      topic,
      { topicId: topic.id, name },
      unpromotedMirrorTopic(source, topic.id) ? undefined : outcomes,
    );
  });
  if (writes) {
    await restore.commit(offsets.source);
    logger.info('restored the cluster', { point: point.id, topics: point.topics });
  }
  const ownUsers = ownUsersOf(image, source);
  return {
    point,
    topics,
    isRepeat,
    warnings,
    users: [...usersOf(source)].filter((user) => !ownUsers.has(user)).sort(),
    acls: [...source.acls.values()],
    roles: [...source.roleMembers.values()],
  };
}

export async function restoreTopic(
  deps: ArchiveDeps,
  request: Readonly<Record<'point' | 'topic' | 'newName' | 'topicId' | 'groups', string>> & {
    readonly closedContexts: readonly string[];
    readonly acceptLoss: boolean;
  },
): Promise<RestoredTopic> {
  const image = deps.image();
  const scope = defined(image.archive, 'the archive of a restore');
  const target = { topicId: checkedUuid(request.topicId), name: request.newName };
  const namesake = image.topicsByName.get(target.name);
  // The first attempt of this call may have created the topic, which may still be hidden.
  const isRetry = namesake?.id === target.topicId;
  const hidden = image.hiddenTopics.get(target.topicId);
  const isStaged = hidden?.deletion.name === target.name && hidden.history.origin === 'restore';
  if (request.groups === 'point' && image.deletedTopics.has(target.topicId))
    throw new ApiError('POLICY_VIOLATION', 'the restore was interrupted and undone: repeat it');
  if (!isRetry && !isStaged && namesake?.history.origin !== 'restore')
    checkRestoredTopicIsNew(image, target);
  const found = await findTopicInPoint(deps, request);
  const { head, source, topic } = found;
  const states = source.topicsByName.get(TRANSACTIONS_TOPIC);
  const checked = namesake ? [] : [topic].concat(states ?? []);
  const { backups, losses } = await restorableBackups(deps, head, checked, request);
  const isRepeat =
    namesake !== undefined && !isRetry && (await isRestoredFrom(deps, namesake, topic, backups));
  if (namesake && !isRetry && !isRepeat) checkRestoredTopicIsNew(image, target);
  const context = parseSchemaContextSetting(topic.config.get(SCHEMA_CONTEXT_SETTING)) ?? '';
  if (!isRetry && request.closedContexts.includes(context)) {
    const message = `the copy keeps its schema context, which needs the right "read" on the subjects "${context}${target.name}-key" and "-value": ask an operator for it`;
    throw new ApiError('SUBJECT_AUTHORIZATION_FAILED', message);
  }
  const positions = isRetry ? undefined : await chosenPositions(deps, request, found);
  // A topic that came with its positions was revealed, which counts as a second restore.
  if (positions && namesake?.history.restores.length === 1) checkRestoredTopicIsNew(image, target);
  const committed = await committingProducerIdsInBackup(
    deps,
    backups.filter((one) => one.topicId === states?.id),
  );
  const restore = new Restore(deps, scope, head, backups);
  const { topics, warnings } = preserveRecordRetention(
    retentionLimitsAtBackup(head, source),
    [topic],
    await currentRetentionLimits(deps),
  );
  const kept = defined(topics[0], 'the restored topic');
  const restored = restore.add(
    kept,
    { ...target, topicId: namesake?.id ?? target.topicId, registry: source },
    { committed, timeMs: head.point.timeMs },
  );
  for (const warning of rackWarnings(deps, [topic]))
    deps.logger.warn('a topic is restored into too few racks', { topic: target.name, warning });
  if (!namesake && !positions) await restore.commit();
  else if (!namesake && positions)
    await deps.deletions.sparing(target.topicId, async () => {
      if (!isStaged) await restore.commit(undefined, { isHidden: true });
      await revealWithPositions(deps, target, positions);
    });
  return {
    ...restored,
    isRepeat,
    warnings: [...partialRestorePointWarnings(head.point), ...losses, ...warnings],
  };
}

export async function planTopicRestore(
  deps: ArchiveDeps,
  request: Readonly<Record<'point' | 'topic', string>>,
): Promise<TopicRestorePlan> {
  const found = await findTopicInPoint(deps, request);
  const positions = await positionsAt(deps, found);
  const readers = await readersAt(deps, found, positions);
  const { starts: startOffsets, ends: endOffsets } = positions;
  return { point: found.head.point.id, startOffsets, endOffsets, readers };
}

async function findTopicInPoint(
  deps: ArchiveDeps,
  { point, topic: name }: Readonly<Record<'point' | 'topic', string>>,
): Promise<PointTopic> {
  const isLatest = point === LATEST_RESTORE_POINT;
  for await (const { head, topicId, isErased } of restorePointsWithTopic(deps, name, {
    id: point,
  })) {
    if (isErased || (isLatest && !isCompleteRestorePoint(head))) continue;
    const found = await pointTopic(deps, head, topicId);
    if (!found.topic.internal) return found;
    const message = `"${name}" is an internal topic: it can only be restored with its cluster`;
    throw new ApiError('INVALID_TOPIC_EXCEPTION', message);
  }
  if (!isLatest && !deps.image().points.has(point))
    throw restorePointNotFoundError('this cluster has no restore point with that id');
  const where = isLatest ? 'any whole restore point' : `the point ${point}`;
  throw restorePointNotFoundError(`topic "${name}" is not in ${where}`);
}

/** Whether `copy` was restored from these backups of `original`, and has lost none of their records since. */
async function isRestoredFrom(
  deps: ArchiveDeps,
  copy: LiveTopic,
  original: LiveTopic,
  backups: readonly PartitionBackup[],
): Promise<boolean> {
  const fork = topicTimelineOf(copy).ancestors.at(-1);
  if (fork?.id !== topicTimelineOf(original).id) return false;
  const localStarts = await localLogStarts(deps);
  return backups
    .filter(({ topicId }) => topicId === original.id)
    .every(({ partition, startOffset, endOffset, manifestEnd }) => {
      const pointer = archivePointerOf(deps.image(), copy.id, partition);
      const local = localStarts.get(
        `${copy.partitions[partition]?.leader} ${copy.id} ${partition}`,
      );
      const isWhole =
        pointer.startOffset <= startOffset &&
        (local ?? Infinity) <= Math.max(startOffset, manifestEnd);
      return fork.ends[partition] === endOffset && (pointer.seed !== undefined || isWhole);
    });
}

/**
 * Prepares a restore from a backup. For each partition it builds a "seed": a description of the
 * data that the first leader must load into its log. All seeds are uploaded as one object.
 */
class Restore {
  readonly #deps: ArchiveDeps;
  readonly #scope: ObjectStoreStateRecord;
  readonly #pointId: string;
  readonly #backups: ReadonlyMap<string, PartitionBackup>;
  readonly #fences: RestoreFencingRecords | undefined;
  /** Whether this restore brings topics, groups and transactions all back to the same point in time. */
  readonly #isConsistent: boolean;
  readonly #seeds: ArchiveObjectBuilder;
  readonly #topics: TopicFromRestorePoint[] = [];
  readonly #pausedUntilMs: number;

  constructor(
    deps: ArchiveDeps,
    scope: ObjectStoreStateRecord,
    head: RestorePointHead,
    backups: readonly PartitionBackup[],
    fences?: RestoreFencingRecords,
  ) {
    const { random, crc32c, clock, settings } = deps;
    this.#deps = deps;
    this.#scope = scope;
    this.#pointId = head.point.id;
    this.#backups = new Map(backups.map((one) => [`${one.topicId}-${one.partition}`, one]));
    this.#fences = fences;
    this.#isConsistent = fences?.committed !== undefined && isCompleteRestorePoint(head);
    this.#seeds = new ArchiveObjectBuilder(
      uniqueObjectKey(`${metadataBackupsFolder(scope.generation)}seeds`, scope, random),
      crc32c,
    );
    this.#pausedUntilMs = clock.wallMs() + settings.current['backup.restore.pause.ms'];
  }

  add(
    source: LiveTopic,
    { topicId, name, registry }: Pick<TopicFromRestorePoint, 'topicId' | 'name' | 'registry'>,
    outcomes?: TransactionOutcomes,
  ): RestoredTopic {
    const backups = source.partitions.map((_, number): PartitionBackup => {
      const backup = this.#backups.get(`${source.id}-${number}`);
      if (backup === undefined)
        throw archiveUnavailableError(`the point ${this.#pointId} lacks ${source.name}-${number}`);
      return backup;
    });
    let bytes = 0;
    const pointers = backups.map((backup): ArchivePointer => {
      const { manifest, startOffset, manifestEnd, manifestEpoch, manifestBytes } = backup;
      bytes += manifestBytes + totalManifestEntryBytes(backup.tail);
      const fences = this.#fences?.records.get(backup);
      const fenced = fences
        ? appendRecordsToBackup(this.#deps, backup, fences, this.#seeds)
        : backup;
      const seed = PartitionSeedCodec.encode({ backup: fenced, outcomes });
      return {
        version: 0,
        manifest,
        startOffset,
        endOffset: manifestEnd,
        lastEpoch: manifestEpoch,
        bytes: manifestBytes,
        pausedUntilMs: this.#pausedUntilMs,
        isTiered: manifest !== undefined && !backup.isCompacted,
        seed: backup.endOffset === 0 ? undefined : this.#seeds.add(seed),
      };
    });
    const timeline = branchTimeline(
      topicTimelineOf(source),
      uuidFromBytes(this.#deps.random.bytes(16)),
      {
        ends: backups.map(({ endOffset }) => endOffset),
        // Backups by older versions lack the last stable offset. `manifestEnd`, the offset up to
        // which the leader had uploaded its log in the background, is a safe lower bound for it.
        stables: backups.map(({ stableOffset, manifestEnd }) =>
          Math.max(stableOffset, manifestEnd),
        ),
        committed: outcomes?.committed ?? [],
        isConsistent: this.#isConsistent,
      },
    );
    this.#topics.push({ source, topicId, name, pointers, timeline, registry });
    return {
      topic: name,
      topicId,
      bytes,
      point: this.#pointId,
      isInternal: source.internal,
      isRepeat: false,
      warnings: [],
      partitions: pointers.length,
      replicationFactor: restoredReplicationFactor(this.#deps.image(), source),
    };
  }

  /**
   * Uploads the descriptions of the restored logs, and has the controller create the topics. To
   * restore a whole cluster, pass its backed-up metadata as `source`.
   */
  async commit(source?: ClusterImage, { isHidden = false } = {}): Promise<void> {
    const { objects, controller, random, clock } = this.#deps;
    const command: RestoreFromPoint = {
      kind: 'restoreFromPoint',
      scope: this.#scope,
      topics: this.#topics,
      cluster: source && {
        source,
        restoredFrom: this.#pointId,
        versionBase: Math.floor(clock.wallMs()) * VERSIONS_PER_MS,
        pausedUntilMs: this.#pausedUntilMs,
      },
      isHidden,
      seed: Math.floor(random.float() * 2 ** 31),
    };
    if (this.#seeds.length > 0) await objects.put(this.#seeds);
    await controller.execute(command);
  }
}

const usersOf = ({ credentials }: ClusterImage): Set<string> =>
  new Set([...credentials.values()].map(({ user }) => user));

/** Returns this cluster's users that the backup's metadata (`source`) lacks, or has with a different password. */
const ownUsersOf = (image: ClusterImage, source: ClusterImage): Set<string> =>
  new Set(
    [...image.credentials].flatMap(([key, { user, salt }]) =>
      source.credentials.get(key)?.salt === salt ? [] : user,
    ),
  );

function differences(image: ClusterImage, source: ClusterImage): string[] {
  const thinner = [...source.topicsById.values()].filter(
    (topic) => restoredReplicationFactor(image, topic) < replicationFactorOfTopic(topic),
  );
  const users = usersOf(source);
  const warnings = [...ownUsersOf(image, source)]
    .filter((user) => users.has(user))
    .map((user) => `user "${user}" keeps the password that it has in this cluster`);
  if (thinner.length > 0)
    warnings.push(
      `${thinner.length} topic(s) get fewer replicas than they had, because too few brokers are up`,
    );
  if ([...source.brokerSettings.keys()].some((id) => id !== ALL_BROKERS))
    warnings.push('the settings of single brokers do not come back');
  return warnings;
}

/** Returns warnings if the live brokers are in fewer racks than restored topics need (`min.insync.racks`). */
function rackWarnings(
  deps: ArchiveDeps,
  topics: Iterable<LiveTopic>,
  inherited?: ReadonlyMap<string, string>,
): string[] {
  const image = deps.image();
  const live = brokersEligibleForNewReplicas(image).map(({ id }) => id);
  const racks = distinctRacksOf(live, image).length;
  const most = restoredMinInsyncRacksMax(image, deps.topicDefaults);
  const cause = `the live brokers are in ${racks} rack(s)`;
  if (most > Math.max(1, racks))
    return [
      `${cause}: the restore is refused if a topic needs this cluster's min.insync.racks of ${most}`,
    ];
  const isLowered = (config: typeof inherited): boolean =>
    Number(config?.get('min.insync.racks')) > most;
  const lowered = [...topics].flatMap(({ name, config }) => (isLowered(config) ? `"${name}"` : []));
  if (isLowered(inherited) && !image.brokerSettings.get(ALL_BROKERS)?.has('min.insync.racks'))
    lowered.unshift('the cluster');
  if (lowered.length === 0) return [];
  return [`${cause}, so min.insync.racks of ${lowered.join(', ')} is lowered to ${most}`];
}
