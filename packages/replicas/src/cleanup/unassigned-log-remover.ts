/**
 * Deletes or keeps the logs on this broker's disk that the cluster metadata does not assign to it.
 * It runs only once the metadata includes the broker's current registration, so stale metadata
 * cannot cause a deletion. A "stray" log is left for the operator to remove.
 *
 *     a replica that ends while the broker runs    deleted at once
 *     found at the start, and
 *       its partition has moved away               deleted when the partition has enough in-sync replicas
 *       its topic was deleted                      see `deleted-topic-directory-remover.ts`
 *       its topic is unknown                       kept as stray
 *     either, after --force-new-cluster            kept as stray: the metadata may lack the move that brought it here
 *
 * A crash during a deletion leaves either the old log, or just its entry in the list of expected
 * logs. If the partition is assigned to this broker again, an old log catches up like any follower,
 * and a leftover entry is removed.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import type { Logger, Timers } from '@relevo/base/ports';
import { mayHaveForcedNewClusterSince } from '@relevo/controller/activation';
import type {
  ClusterImage,
  PartitionImage,
  LiveOrSoftDeletedTopic,
} from '@relevo/controller/image';
import { isAddingReplicaCatchingUp, minInSyncOf } from '@relevo/controller/moves/moves';
import { rackPolicyOf } from '@relevo/controller/topics/racks';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { PartitionDirectory } from '@relevo/log/files/partition-directory';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { Partition } from '../partition.ts';
import type { DeletedTopicDirectoryRemover } from './deleted-topic-directory-remover.ts';

/** Delay before a failed deletion is tried again. */
const RETRY_MS = 10_000;
/** The most directories that one log line names. */
const NAMES_MAX = 5;

export interface UnassignedLogRemoverDeps {
  readonly timers: Timers;
  readonly logger: Logger;
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
  readonly localId: BrokerId;
  readonly strays: DeletedTopicDirectoryRemover;
  /**
   * Asks the broker to compare its replica of the partition with the metadata again, so that a
   * failed deletion of the log is retried.
   */
  readonly review: (topicId: Uuid, partition: number) => void;
}

export class UnassignedLogRemover {
  readonly #deps: UnassignedLogRemoverDeps;
  /** The names of closed logs that wait for their deletion, by topic id and partition. */
  readonly #waiting = new Map<string, string>();
  /** Logs that are being deleted or closed, by name. */
  readonly #busy = new Map<string, Promise<void>>();
  #stray: readonly string[] = [];

  constructor(deps: UnassignedLogRemoverDeps) {
    this.#deps = deps;
  }

  /**
   * The names of logs that belong to no replica of this broker, and are kept for the operator to
   * remove.
   */
  get stray(): readonly string[] {
    return this.#stray.filter((name) => this.#deps.directory.log(name) === undefined);
  }

  /**
   * At startup, finds the logs that are no longer assigned to this broker, and queues those that
   * are safe to delete. It also unregisters missing logs that are not needed. Call it before
   * opening any log.
   */
  start(): void {
    const { directory, localId, logger, strays } = this.#deps;
    for (const lost of directory.lost) {
      const known = this.#placementOf(lost);
      const isNew = known !== undefined && isAddingReplicaCatchingUp(known, localId);
      if (known?.replicas.includes(localId) === true && !isNew) continue;
      logger.info('a partition directory is missing, but not needed any more', {
        partition: lost.name,
      });
      this.forget(lost.name);
    }
    const stray: string[] = [];
    for (const found of directory.partitions) {
      const { name, topicId, partition } = found;
      const known = this.#placementOf(found);
      if (strays.isOfDeletedTopic(topicId) || known?.replicas.includes(localId) === true) continue;
      if (topicId === undefined || known === undefined || mayHaveForcedNewClusterSince(known))
        stray.push(name);
      else this.#waiting.set(keyOf(topicId, partition), name);
    }
    if (stray.length > 0) this.#keep(stray);
  }

  #keep(stray: readonly string[]): void {
    this.#stray = [...this.#stray, ...stray];
    this.#deps.logger.warn(
      'found partition directories that do not belong to any replica of this broker',
      {
        count: stray.length,
        names: stray.slice(0, NAMES_MAX),
        do: 'they are kept; remove them when you are sure that they are not needed',
      },
    );
  }

  /** Whether this broker has a leftover log of the partition that is queued for deletion. */
  has(topicId: Uuid, partition: number): boolean {
    return this.#waiting.size > 0 && this.#waiting.has(keyOf(topicId, partition));
  }

  /**
   * Deletes the leftover log of a partition that was reassigned to other brokers, once the
   * partition has a leader and `min.insync.replicas` in sync. Returns the log's name if the
   * deletion has begun.
   */
  reconcile(topicId: Uuid, partition: number): string | undefined {
    const { image, localId, settingsOf } = this.#deps;
    const key = keyOf(topicId, partition);
    const name = this.#waiting.get(key);
    if (name === undefined) return undefined;
    const topic = image().storedTopics.get(topicId);
    const known = topic?.partitions[partition];
    if (topic === undefined || known === undefined || known.replicas.includes(localId)) {
      this.#waiting.delete(key);
      return undefined;
    }
    const settings = settingsOf(topic);
    const racks = rackPolicyOf(image(), settings);
    if (
      known.leader < 0 ||
      !meetsMinInSyncReplicasAndRacks(known.isr, minInSyncOf(settings, known), racks)
    )
      return undefined;
    this.#waiting.delete(key);
    this.#delete(name, topicId, partition);
    return name;
  }

  /**
   * Closes and deletes the log of a replica that is no longer assigned to this broker. After
   * `--force-new-cluster` the log may be kept instead, because the metadata may have lost its
   * assignment.
   */
  closeAndDelete(partition: Partition): void {
    const { image, directory } = this.#deps;
    const { name, topicId, number, leader, follower } = partition;
    const known = liveOrSoftDeletedPartitionOf(image(), topicId, number);
    partition.detachLog();
    if (
      known === undefined ||
      !mayHaveForcedNewClusterSince(known, (leader ?? follower)?.replica.leaderEpoch)
    ) {
      this.#delete(name, topicId, number);
      return;
    }
    this.#keep([name]);
    this.#trackPendingOperation(name, directory.closeOffline(name));
  }

  #delete(name: string, topicId: Uuid, partition: number): void {
    const { directory, logger, timers, review } = this.#deps;
    const deleting = directory.delete(name, topicId).catch((error: unknown) => {
      logger.error('could not delete a log', { partition: name, why: errorMessageOf(error) });
      this.#waiting.set(keyOf(topicId, partition), name);
      timers.after(RETRY_MS, () => review(topicId, partition));
    });
    this.#trackPendingOperation(name, deleting);
  }

  #trackPendingOperation(name: string, work: Promise<void>): void {
    this.#busy.set(name, work);
    void work.then(() => {
      if (this.#busy.get(name) === work) this.#busy.delete(name);
    });
  }

  /**
   * If a log of this name is being deleted or closed, returns a promise that resolves when the name
   * is free. Otherwise returns undefined.
   */
  pendingOperation(name: string): Promise<void> | undefined {
    return this.#busy.get(name);
  }

  /** Removes a log from the data directory's list of expected logs, so that its absence is not taken for data loss. */
  forget(name: string): void {
    const { directory, logger } = this.#deps;
    directory.forget(name).catch((error: unknown) => {
      // A warning is enough: the log's name stays in the list of expected logs, so the next startup
      // finds the log missing and tries again to remove the name.
      logger.warn(
        'could not remove a deleted log from the lists in the data directory (durable-logs, failed-logs)',
        { partition: name, why: errorMessageOf(error) },
      );
    });
  }

  /** Looks up a log directory's partition in the cluster metadata: by topic id or, if that is unreadable, by name. */
  #placementOf({ topic, topicId, partition }: PartitionDirectory): PartitionImage | undefined {
    const { storedTopics, topicsByStorageName } = this.#deps.image();
    const known =
      topicId === undefined ? topicsByStorageName.get(topic) : storedTopics.get(topicId);
    return known?.partitions[partition];
  }
}

const keyOf = (topicId: Uuid, partition: number): string => `${topicId}-${partition}`;
