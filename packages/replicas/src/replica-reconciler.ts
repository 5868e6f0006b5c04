/**
 * Makes the replicas on this broker match the cluster image (the metadata). A metadata change only
 * queues the affected partitions. Each partition is then compared with the image *as it is when its
 * turn comes*, so that outdated changes are never applied, and a step can be repeated safely.
 *
 *     the image says                      this broker
 *     ──────────────                      ───────────
 *     the partition was rewound           idle, until the log is rewound too (`mirrored-replica-truncator.ts`)
 *     led here, new leader epoch          opens the log, starts leading
 *     led here, object store has more     idle, until the log is loaded (`archive/replica-log-archive-restorer.ts`)
 *     led here, same epoch                takes over the in-sync set
 *     led elsewhere, new epoch            follows
 *     no leader                           keeps the log, idle
 *     never led                           nothing: there is no log yet
 *     led here or no leader, but the log  keeps the log, idle, until another replica leads or none
 *       was truncated                       has more records
 *     no replica here, or no such topic   deletes the log of exactly that topic id (`unassigned-log-remover.ts`)
 *
 * A log that held records and whose directory is missing is not created again as an empty one. The
 * replica goes offline, as with a damaged log (`replica-maintenance.ts`).
 *
 * The work yields to the event loop every few milliseconds, so that heartbeats are not delayed. A
 * partition that a client needs is handled at once. Nothing is done until the metadata shows this
 * broker's current registration. Older metadata could make the broker lead again in a leader epoch
 * from before its restart, and write different records at the same epoch and offset (invariant P2).
 */
import { assert } from '@relevo/base/assert';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Logger, Timers } from '@relevo/base/ports';
import { hasNeverHadLeader } from '@relevo/controller/image';
import type {
  ClusterImage,
  PartitionImage,
  LiveOrSoftDeletedTopic,
} from '@relevo/controller/image';
import { minInSyncOf } from '@relevo/controller/moves/moves';
import { rackPolicyOf } from '@relevo/controller/topics/racks';
import type { MetadataDelta } from '@relevo/controller/replay';
import { hasRetention, isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { LogConfig } from '@relevo/log/files/log-config';
import { LogError, isOutOfFileDescriptors } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { ReplicaLogArchiveRestorer } from './archive/replica-log-archive-restorer.ts';
import { Partition } from './partition.ts';
import type { PartitionDeps } from './partition.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import { LogRecoveryQueue } from './integrity/log-recovery-queue.ts';
import type { LogRecoveryProgress } from './integrity/log-recovery-queue.ts';
import type { DeletedTopicDirectoryRemover } from './cleanup/deleted-topic-directory-remover.ts';
import { UnassignedLogRemover } from './cleanup/unassigned-log-remover.ts';
import { MirroredReplicaTruncator } from './mirrored-replica-truncator.ts';
import type { IsrManager } from './replication/isr-manager.ts';

/**
 * How long the reconciler may work in one event-loop turn. Heartbeats and Raft run between the
 * turns.
 */
const TURN_MS = 10;
/** The most partitions to reconcile per event-loop turn. A time limit alone would miss their asynchronous I/O. */
const PARTITIONS_PER_TURN = 500;
/** Delay before creating a log again for which the disk had no room. */
const DISK_FULL_RETRY_MS = 5_000;
/** The delay before retrying a failed attempt to verify the files of an idle log, or to open a file. */
const CHECK_RETRY_MS = 1_000;
/**
 * How often the reconciler checks whether the cluster metadata shows this broker's current
 * registration (broker epoch). It does no work before that.
 */
const REGISTRATION_POLL_MS = 10;

export interface ReplicaReconcilerDeps {
  readonly inSyncSets: Pick<IsrManager, 'applyState'>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly directory: LogDirectory;
  readonly table: LocalReplicaRegistry;
  readonly partition: PartitionDeps;
  readonly image: () => ClusterImage;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly localId: BrokerId;
  readonly topicDefaults: TopicSettings;
  readonly producerIdExpirationMs: number;
  readonly strays: DeletedTopicDirectoryRemover;
  readonly storeLoads: ReplicaLogArchiveRestorer;
}

interface Key {
  readonly topicId: Uuid;
  readonly partition: number;
}

/** Counts the replicas whose role has changed, so that one log message can summarize many changes. */
interface Tally {
  leading: number;
  following: number;
  idle: number;
  deleted: number;
  /** The names of the partitions whose role has changed. They are logged only if there are few. */
  names: string[];
}

const NAMES_MAX = 5;

export class ReplicaReconciler {
  readonly #deps: ReplicaReconcilerDeps;
  readonly #queue = new Map<string, Key>();
  /** Caches effective settings, keyed by a topic's config map. That map is replaced on each change. */
  #settings = new WeakMap<LiveOrSoftDeletedTopic['config'], TopicSettings>();
  /** The topic defaults as last seen. When they change, the cache of effective topic settings is cleared. */
  #defaults: TopicSettings;
  /** The logs of a topic share one configuration. */
  #logConfigs = new WeakMap<LiveOrSoftDeletedTopic, Required<LogConfig>>();
  readonly #byName = new Map<string, Partition>();
  /**
   * The names of logs that could not be opened because the disk is full, and for which this was
   * logged.
   */
  readonly #waitingForSpace = new Set<string>();
  /** The names of replicas that must not lead because they may lack records, collected for one joint warning. */
  readonly #ineligible = new Set<string>();
  readonly #unassignedLogs: UnassignedLogRemover;
  readonly #recoveries: LogRecoveryQueue;
  readonly #rewinds: MirroredReplicaTruncator;
  #scheduled = false;
  #registered = false;
  #closed = false;
  #tally: Tally = newTally();

  constructor(deps: ReplicaReconcilerDeps) {
    this.#deps = deps;
    this.#defaults = { ...deps.topicDefaults };
    this.#unassignedLogs = new UnassignedLogRemover({
      ...deps,
      settingsOf: (topic) => this.settingsOf(topic),
      review: (topicId, partition) => this.#add(topicId, partition),
    });
    this.#rewinds = new MirroredReplicaTruncator(deps);
    this.#recoveries = new LogRecoveryQueue({
      ...deps,
      opened: (partition, log) => this.#recovered(partition, log),
      failed: (partition, error) => this.#notRecovered(partition, error),
    });
  }

  /** How many of the existing logs have been opened since startup. Undefined once all are open. */
  get recovering(): LogRecoveryProgress | undefined {
    return this.#recoveries.progress;
  }
  /** The number of partitions whose metadata changes have yet to be applied to their local replicas. */
  get pending(): number {
    return this.#queue.size;
  }
  /**
   * Log directories of partitions that the cluster metadata does not assign to this broker. They
   * are kept for the operator.
   */
  get stray(): readonly string[] {
    return this.#unassignedLogs.stray;
  }
  get isRegistered(): boolean {
    return this.#registered;
  }

  start(): void {
    this.#awaitRegistration();
  }

  applyImage(delta: MetadataDelta): void {
    const { topicDefaults, image } = this.#deps;
    const areDefaultsNew = !sameFields(this.#defaults, topicDefaults);
    if (areDefaultsNew) {
      this.#defaults = { ...topicDefaults };
      this.#settings = new WeakMap();
      this.#logConfigs = new WeakMap();
    }
    if (!this.#registered) return;
    // Removals first: a new topic may have the same name.
    for (const topic of delta.purgedTopics) this.#addAll(topic);
    for (const { topic, partition } of delta.partitions) {
      this.#add(topic.id, partition);
      this.#idleIfRewound(topic.id, partition);
    }
    const hasNewRack = delta.brokers.some(
      ({ before, after }) => before && before.rack !== after.rack,
    );
    const reconfigured =
      areDefaultsNew || hasNewRack ? image().storedTopics.values() : delta.reconfiguredTopics;
    for (const topic of reconfigured) this.#addAll(topic);
  }

  /** Applies a partition's queued metadata change now, and opens its log next, because a client is waiting. */
  prioritize(topicId: string, partition: number): void {
    if (this.#queue.size > 0) {
      const id = `${topicId}-${partition}`;
      const key = this.#queue.get(id);
      if (key !== undefined) {
        this.#queue.delete(id);
        this.#reconcileAlone(key);
      }
    }
    if (this.recovering === undefined) return;
    const found = this.#deps.table.find(topicId, partition);
    if (found !== undefined) this.#recoveries.prioritize(found);
  }

  /**
   * Reconciles one replica with the cluster metadata again, although the metadata has not changed.
   */
  review({ topicId, number }: Partition): void {
    this.#add(topicId, number);
  }

  /**
   * Recreates a replica with an empty log, after the directory of its failed log was renamed out of
   * the way.
   */
  reopen(partition: Partition): void {
    this.#unassignedLogs.forget(partition.name);
    this.#deps.table.remove(partition);
    this.#byName.delete(partition.name);
    this.#add(partition.topicId, partition.number);
  }

  close(): void {
    this.#closed = true;
    this.#queue.clear();
    this.#recoveries.close();
  }

  /** The effective settings of the topic. */
  settingsOf(topic: LiveOrSoftDeletedTopic): TopicSettings {
    return this.#settings.getOrInsertComputed(topic.config, () =>
      topicSettings(topic.config, this.#deps.topicDefaults),
    );
  }

  // -------------------------------------------------------------------------------------- queue

  readonly #awaitRegistration = (): void => {
    if (this.#closed) return;
    const { brokerEpoch, image, localId, timers } = this.#deps;
    const epoch = brokerEpoch();
    if (epoch === undefined || image().brokers.get(localId)?.epoch !== epoch) {
      timers.after(REGISTRATION_POLL_MS, this.#awaitRegistration);
      return;
    }
    this.#registered = true;
    this.#unassignedLogs.start();
    for (const topic of image().storedTopics.values()) this.#addAll(topic);
  };

  /**
   * Takes a replica out of service at once if a mirror has ordered its log to be truncated.
   * Otherwise share groups and MQTT sessions could still read the records that are to be removed.
   */
  #idleIfRewound(topicId: Uuid, partition: number): void {
    const replica = this.#deps.table.find(topicId, partition);
    if (replica?.isOpen === true && replica.pendingRewinds.length > 0) replica.becomeIdle();
  }

  #addAll(topic: LiveOrSoftDeletedTopic): void {
    for (const number of topic.partitions.keys()) this.#add(topic.id, number);
  }

  #add(topicId: Uuid, partition: number): void {
    const { image, table, localId } = this.#deps;
    const known = image().storedTopics.get(topicId)?.partitions[partition];
    if (known !== undefined && hasNeverHadLeader(known)) return;
    const isHere =
      table.find(topicId, partition) !== undefined || this.#unassignedLogs.has(topicId, partition);
    if (!isHere && known?.replicas.includes(localId) !== true) return;
    this.#queue.set(`${topicId}-${partition}`, { topicId, partition });
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#deps.timers.soon(this.#work);
  }

  #addLater(topicId: Uuid, partition: number): void {
    this.#deps.timers.after(CHECK_RETRY_MS, () => this.#add(topicId, partition));
  }

  readonly #work = (): void => {
    this.#scheduled = false;
    const { clock } = this.#deps;
    const untilMs = clock.monotonicMs() + TURN_MS;
    let left = PARTITIONS_PER_TURN;
    for (const [id, key] of this.#queue) {
      if (this.#closed) return;
      this.#queue.delete(id);
      this.#reconcileAlone(key);
      if (--left === 0 || clock.monotonicMs() >= untilMs) break;
    }
    if (this.#queue.size > 0) {
      this.#scheduled = true;
      this.#deps.timers.soon(this.#work);
    } else {
      this.#report();
    }
  };

  // ------------------------------------------------------------------------------- one partition

  /**
   * Reconciles one partition. A disk error takes only that replica offline, and does not affect
   * other partitions.
   */
  #reconcileAlone(key: Key): void {
    try {
      this.#reconcile(key);
    } catch (error) {
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      if (isOutOfFileDescriptors(error)) return this.#addLater(key.topicId, key.partition);
      const partition = this.#deps.table.find(key.topicId, key.partition);
      partition?.fail(error.message, isDamage(error));
    }
  }

  #reconcile(key: Key): void {
    const { image, table, localId } = this.#deps;
    const topic = image().storedTopics.get(key.topicId);
    const wanted = topic?.partitions[key.partition];
    const partition = table.find(key.topicId, key.partition);
    const deleted = this.#unassignedLogs.reconcile(key.topicId, key.partition);
    if (deleted !== undefined) this.#count('deleted', { name: deleted });
    if (topic === undefined || wanted === undefined || !wanted.replicas.includes(localId)) {
      if (partition !== undefined) this.#delete(partition);
      return;
    }
    const replica = partition ?? this.#host(topic, key.partition);
    // `replica` is undefined while an old log with the same name is still being deleted. The
    // partition is reconciled again once that is done.
    if (replica === undefined || replica.failure !== undefined) return;
    replica.topicChanged(topic);
    replica.wake();
    const settings = this.settingsOf(topic);
    if (this.#recoveries.has(replica)) return;
    if (replica.isOpen) configure(replica, this.#logConfigOf(topic));
    else this.#open(replica, wanted, topic);
    if (!replica.isOpen || replica.failure !== undefined) return;
    if (!this.#rewinds.isReady(replica, () => this.review(replica))) return;
    const isHealthy = !wanted.offline.includes(localId) && replica.state.mayLead;
    if (isHealthy) this.#deps.directory.clearOffline(replica.name);
    this.#assign(replica, wanted, settings);
  }

  #host(topic: LiveOrSoftDeletedTopic, number: number): Partition | undefined {
    const partition = new Partition(topic, number, this.#deps.partition);
    // A replica of a deleted topic with the same name may still be queued for deletion. Delete it
    // first.
    const other = this.#byName.get(partition.name);
    if (other !== undefined) this.#delete(other);
    const deleting = this.#unassignedLogs.pendingOperation(partition.name);
    if (deleting !== undefined) {
      void deleting.then(() => this.#add(topic.id, number));
      return undefined;
    }
    this.#deps.table.add(partition);
    this.#byName.set(partition.name, partition);
    return partition;
  }

  #open(partition: Partition, wanted: PartitionImage, stored: LiveOrSoftDeletedTopic): void {
    const { directory, clock } = this.#deps;
    const { storageName: topic, number, topicId, name } = partition;
    const options = {
      topic,
      partition: number,
      topicId,
      config: this.#logConfigOf(stored),
      nowMs: clock.wallMs(),
      owner: partition,
    };
    try {
      this.#quarantineForeignDirectory(partition);
      const isKnown = directory.isListedAsFailed(name, topicId);
      if (wanted.offline.includes(this.#deps.localId) && !isKnown) {
        // The controller lists this replica as offline, but no failure is recorded on disk,
        // probably because that write failed too. Record it now, so that the log is not trusted.
        directory.markFailed(name, topicId);
      }
      if (directory.foundAtStartup(name) === undefined)
        this.#opened(partition, directory.openLog(options));
      else
        this.#recoveries.add(
          partition,
          options,
          stored.internal || directory.wasBeingWritten(name),
        );
    } catch (error) {
      this.#notOpened(partition, error);
    }
  }

  #logConfigOf(topic: LiveOrSoftDeletedTopic): Required<LogConfig> {
    return this.#logConfigs.getOrInsertComputed(topic, () =>
      logConfigOf(topic, this.settingsOf(topic), this.#deps),
    );
  }

  #opened(partition: Partition, log: PartitionLog): void {
    const { directory } = this.#deps;
    const { name, topicId, number } = partition;
    const isClean = directory.hasCleanEnd({
      topicId,
      partition: number,
      endOffset: log.logEndOffset,
    });
    partition.opened(
      log,
      directory.highWatermark(name),
      directory.wasTruncated(name, topicId),
      isClean,
    );
    this.#waitingForSpace.delete(partition.name);
  }

  #recovered(partition: Partition, log: PartitionLog): void {
    // The partition was deleted in the meantime, and its log with it.
    if (this.#deps.table.find(partition.topicId, partition.number) !== partition) return;
    this.#opened(partition, log);
    this.#reconcileAlone({ topicId: partition.topicId, partition: partition.number });
  }

  #notRecovered(partition: Partition, error: unknown): void {
    if (this.#deps.table.find(partition.topicId, partition.number) !== partition) return;
    this.#notOpened(partition, error);
  }

  #notOpened(partition: Partition, error: unknown): void {
    const { logger } = this.#deps;
    const { topicId, number, name } = partition;
    if (!(error instanceof LogError || error instanceof DiskError)) throw error;
    if (isOutOfFileDescriptors(error)) return this.#addLater(topicId, number);
    if (error instanceof LogError && error.kind === 'diskFull') {
      if (!this.#waitingForSpace.has(name)) {
        logger.error('no disk space to create or recover a log', {
          partition: name,
          why: error.message,
        });
      }
      this.#waitingForSpace.add(name);
      this.#deps.timers.after(DISK_FULL_RETRY_MS, () => this.#add(topicId, number));
      return;
    }
    partition.fail(error.message, isDamage(error));
  }

  /**
   * Renames the partition's directory out of the way if it belongs to a deleted topic of the same
   * name. Its contents are kept for the operator.
   */
  #quarantineForeignDirectory(partition: Partition): void {
    const { directory, image } = this.#deps;
    const foreignId = directory.conflictingTopicId(partition.name, partition.topicId);
    if (foreignId === undefined) return;
    // The directory's `partition.metadata` file has another topic id. If this broker is known to
    // have stored the current topic's records there, that file must be corrupt. Leave the directory
    // in place, so that opening the log reports the damage.
    if (directory.hadDurableRecords(partition.name, partition.topicId)) return;
    if (image().storedTopics.has(foreignId)) return;
    const why = `it belongs to topic id ${foreignId}, which was deleted`;
    this.setAside(partition.name, foreignId, why);
  }

  /** Takes a closed log out of use without deleting its data, by renaming its directory durably. */
  setAside(name: string, topicId: Uuid, why: string): void {
    const { directory, clock, logger } = this.#deps;
    const renamed = directory.setAside(name, topicId, clock.wallMs());
    if (renamed === undefined) return;
    logger.warn('a partition directory was set aside', { ...renamed, why });
    this.#deps.strays.added();
  }

  #assign(partition: Partition, wanted: PartitionImage, settings: TopicSettings): void {
    const { localId, directory } = this.#deps;
    const { leader, leaderEpoch } = wanted;
    if (partition.reconciled()) {
      directory.clearTruncated(partition.name);
      if (!wanted.offline.includes(localId)) directory.clearOffline(partition.name);
    }
    if (!partition.state.mayLead && (leader === localId || leader === NO_BROKER)) {
      partition.becomeIneligible();
      if (!wanted.offline.includes(localId)) this.#ineligible.add(partition.name);
    } else if (leader === localId) {
      const minIsr = minInSyncOf(settings, wanted);
      const racks = rackPolicyOf(this.#deps.image(), settings);
      if (partition.leader?.replica.leaderEpoch === leaderEpoch) {
        this.#deps.inSyncSets.applyState(partition, wanted, minIsr, racks);
        return;
      }
      if (partition.log.needsCheck) return this.#checkFiles(partition);
      if (!this.#deps.storeLoads.isReady(partition, leaderEpoch, () => this.review(partition)))
        return;
      partition.becomeLeader(wanted, minIsr, racks);
      this.#count('leading', partition);
    } else if (leader === NO_BROKER) {
      if (partition.leader === undefined && partition.follower === undefined) return;
      partition.becomeIdle();
      this.#count('idle', partition);
    } else if (partition.follower?.replica.leaderEpoch !== leaderEpoch) {
      partition.becomeFollower(wanted);
      this.#count('following', partition);
    } else {
      assert(partition.follower.leaderId === leader, 'one leader per epoch', {
        partition: partition.name,
        leaderEpoch,
        leader,
        follows: partition.follower.leaderId,
      });
    }
  }

  /** Checks that a long-idle log's files are still intact before its replica leads, then reconciles it again. */
  #checkFiles(partition: Partition): void {
    partition.becomeIdle();
    partition.log.prepareForAppends().then(
      () => this.review(partition),
      (error: unknown) => {
        if (!(error instanceof LogError)) throw error;
        this.#deps.timers.after(CHECK_RETRY_MS, () => this.review(partition));
      },
    );
  }

  #delete(partition: Partition): void {
    this.#deps.table.remove(partition);
    this.#byName.delete(partition.name);
    this.#recoveries.drop(partition);
    this.#unassignedLogs.closeAndDelete(partition);
    this.#count('deleted', partition);
  }

  // ---------------------------------------------------------------------------------- log lines

  #count(what: keyof Omit<Tally, 'names'>, { name }: Pick<Partition, 'name'>): void {
    this.#tally[what] += 1;
    if (this.#tally.names.length <= NAMES_MAX) this.#tally.names.push(name);
  }

  /** Logs one warning for all replicas that are ineligible to lead, once all logs are open. */
  #reportIneligible(): void {
    if (this.#ineligible.size === 0 || this.recovering !== undefined) return;
    this.#deps.logger.warn(
      'replicas will not become leaders yet: recovery has truncated their logs',
      {
        count: this.#ineligible.size,
        names: [...this.#ineligible].slice(0, NAMES_MAX),
        do:
          'start the other brokers: their replicas may have more records. The replicas listed here wait until another ' +
          'one leads, or until all others are back and none has more records. If there was no power cut, check the disk',
      },
    );
    this.#ineligible.clear();
  }

  #report(): void {
    this.#reportIneligible();
    const { leading, following, idle, deleted, names } = this.#tally;
    const total = leading + following + idle + deleted;
    if (total === 0) return;
    this.#tally = newTally();
    const named = total <= NAMES_MAX ? { partitions: names } : {};
    const counts = { leading, following, withoutLeader: idle, deleted };
    const changes = Object.entries(counts).filter(([, count]) => count > 0);
    this.#deps.logger.info('replica roles changed', {
      ...Object.fromEntries(changes),
      ...named,
    });
  }
}

const isDamage = (error: Error): boolean => error instanceof LogError && error.kind === 'corrupt';

const newTally = (): Tally => ({ leading: 0, following: 0, idle: 0, deleted: 0, names: [] });

function configure(partition: Partition, config: Required<LogConfig>): void {
  const { log } = partition;
  if (log.state !== 'online') return;
  if (config === log.config || sameFields<LogConfig>(config, log.config)) return;
  log.configure(config);
  // Fsync the earlier appends, in case `flush.mode` has just changed to `sync`.
  partition.requestSync();
}

/**
 * Builds a log's configuration from its topic's settings. It names every field, so that the
 * compiler reports a new setting that is missing here.
 */
const logConfigOf = (
  { internal, storageName }: LiveOrSoftDeletedTopic,
  settings: TopicSettings,
  deps: ReplicaReconcilerDeps,
): Required<LogConfig> => ({
  // Coordinators' logs, which are all internal topics but the audit log, may use the space that is
  // kept in reserve on a nearly full disk.
  usesReserve: internal && storageName !== AUDIT_TOPIC,
  producerIdExpirationMs: deps.producerIdExpirationMs,
  segmentBytes: settings.segmentBytes,
  segmentMs: isCompacted(settings)
    ? Math.min(settings.segmentMs, settings.maxCompactionLagMs)
    : settings.segmentMs,
  indexIntervalBytes: settings.indexIntervalBytes,
  retentionMs: hasRetention(settings) ? settings.retentionMs : -1,
  retentionBytes: hasRetention(settings) ? settings.retentionBytes : -1,
  maxMessageBytes: settings.maxMessageBytes,
  decompressedRecordBytesMax: settings.maxDecompressedMessageBytes,
  timestampType: settings.messageTimestampType,
  timestampAfterMaxMs: settings.messageTimestampAfterMaxMs,
  timestampBeforeMaxMs: settings.messageTimestampBeforeMaxMs,
  flushMode: settings.flushMode,
  isCompacted: isCompacted(settings),
  deleteRetentionMs: settings.deleteRetentionMs,
  minCleanableDirtyRatio: settings.minCleanableDirtyRatio,
  minCompactionLagMs: settings.minCompactionLagMs,
  maxCompactionLagMs: settings.maxCompactionLagMs,
});

const sameFields = <Fields extends object>(a: Fields, b: Fields): boolean =>
  (Object.keys(a) as (keyof Fields)[]).every((name) => a[name] === b[name]);
