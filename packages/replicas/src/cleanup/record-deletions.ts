/**
 * Deletes the oldest records of partitions on request (KIP-107), at most up to the high watermark:
 *
 *     the log start moves ──> durable here, and on all in-sync followers ──> answered
 *
 * The records are unreadable as soon as the log start moves. Once the request is answered, no
 * failover can bring them back. Retention deletes the files later. In a tiered log, the start moves
 * in the metadata first.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { checkTopicStateAllows } from '@relevo/controller/topics/topic-state';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import { invalidBrokerLeaseError } from '../lease.ts';
import type { BrokerLease } from '../lease.ts';
import type {
  RecordDeletionOutcome,
  PartitionAddress,
  PartitionReadRefusal,
  Refusal,
} from '../partition-io.ts';
import type { LeaderRole } from '../leader-role.ts';
import type { Partition } from '../partition.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import { leadershipError } from '../refusals.ts';

/** The most record deletions that may wait for followers at a time. More are refused. */
const WAITING_MAX = 100_000;

export interface RecordDeletionsDeps {
  readonly clock: Clock;
  readonly localId: BrokerId;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly archive: Pick<BrokerTieredStorageManager, 'beforeDeleting'>;
  readonly directory: Pick<LogDirectory, 'saveStart'>;
  readonly topicDefaults: TopicSettings;
}

interface Deletion {
  readonly partition: Partition;
  readonly role: LeaderRole;
  readonly offset: Offset;
  readonly deadlineMs: number;
  readonly done: (outcome: RecordDeletionOutcome) => void;
  isSaved: boolean;
}

export class RecordDeletions {
  readonly #deps: RecordDeletionsDeps;
  readonly #waiting = new Map<LeaderRole, Set<Deletion>>();
  #count = 0;

  constructor(deps: RecordDeletionsDeps) {
    this.#deps = deps;
  }

  /**
   * Deletes the records below offset `wanted`, like Kafka's DeleteRecords. Calls `done` when
   * neither a crash nor a failover can bring them back. See `PartitionIo.deleteBefore`.
   */
  delete(
    at: PartitionAddress,
    wanted: number,
    timeoutMs: number,
    done: (outcome: RecordDeletionOutcome) => void,
    origin: 'client' | 'mirror' | 'expiry' = 'client',
  ): void {
    try {
      const { partition, role } = this.#requireLeader(at);
      if (origin === 'client') this.#checkPolicy(partition);
      const offset = this.#offsetOf(partition, wanted);
      const deadlineMs = this.#deps.clock.monotonicMs() + timeoutMs;
      const deletion = { partition, role, offset, deadlineMs, done, isSaved: false };
      this.#add(deletion);
      void this.#execute(deletion);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      done(refused(error));
    }
  }

  /** Records a follower's durable log start, and answers the deletions that were waiting for it. */
  followerStarts({ leader: role }: Partition, follower: BrokerId, start: Offset): void {
    if (role === undefined || role.followerStarts.get(follower) === start) return;
    role.followerStarts.set(follower, start);
    for (const deletion of this.#waiting.get(role) ?? []) this.#review(deletion);
  }

  /**
   * Answers the deletions that have timed out, or that waited for a replica that has left the
   * in-sync set. Call it regularly.
   */
  expire(nowMs: number): void {
    for (const deletion of this.#all()) {
      this.#review(deletion);
      if (nowMs < deletion.deadlineMs || !this.#isWaiting(deletion)) continue;
      const { partition, offset } = deletion;
      const message =
        `the records of ${partition.name} below offset ${offset} are deleted, but not all in-sync ` +
        'replicas have confirmed it in time: repeat the request to be sure';
      this.#refuse(deletion, { code: 'REQUEST_TIMED_OUT', message });
    }
  }

  close(): void {
    const message = 'this broker is stopping: use another broker';
    for (const deletion of this.#all()) this.#refuse(deletion, { code: 'SHUTTING_DOWN', message });
  }

  async #execute(deletion: Deletion): Promise<void> {
    const { archive, directory } = this.#deps;
    const { partition, role, offset } = deletion;
    try {
      for (let first; (first = archive.beforeDeleting(partition, offset));) {
        await first;
        if (partition.leader !== role) return this.#review(deletion);
      }
      if (offset > partition.localLogStartOffset) {
        partition.wake();
        partition.log.deleteRecordsBefore(offset);
        role.boundsMoved();
      }
      await directory.saveStart(partition.name).catch((error: unknown) => {
        const why = `the new log start could not be saved: ${errorMessageOf(error)}`;
        throw new ApiError('STORAGE_ERROR', `${partition.name}: ${why}`);
      });
      deletion.isSaved = true;
      this.#review(deletion);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      this.#refuse(deletion, error);
    }
  }

  #all(): readonly Deletion[] {
    return [...this.#waiting.values()].flatMap((ofRole) => [...ofRole]);
  }

  #isWaiting(deletion: Deletion): boolean {
    return this.#waiting.get(deletion.role)?.has(deletion) === true;
  }

  #add(deletion: Deletion): void {
    this.#waiting.getOrInsertComputed(deletion.role, () => new Set()).add(deletion);
    this.#count += 1;
  }

  /** Removes a deletion from the waiting ones. Returns false if it was answered already. */
  #remove(deletion: Deletion): boolean {
    const ofRole = this.#waiting.get(deletion.role);
    if (ofRole?.delete(deletion) !== true) return false;
    if (ofRole.size === 0) this.#waiting.delete(deletion.role);
    this.#count -= 1;
    return true;
  }

  #requireLeader(at: PartitionAddress): {
    readonly partition: Partition;
    readonly role: LeaderRole;
  } {
    const { table, image, lease } = this.#deps;
    const partition = table.find(at.topicId, at.partition);
    const refusal = lease.isValid()
      ? leadershipError(image(), at, -1, partition)
      : invalidBrokerLeaseError(lease);
    const role = partition?.leader;
    if (refusal !== undefined || partition === undefined || role === undefined) {
      throw new ApiError(refusal?.code ?? 'UNKNOWN_SERVER_ERROR', refusal?.message ?? '');
    }
    if (this.#count >= WAITING_MAX) {
      throw new ApiError('THROTTLED', 'too many deletions are waiting for followers: retry later');
    }
    return { partition, role };
  }

  #checkPolicy({ topicId }: Partition): void {
    const image = this.#deps.image();
    checkTopicStateAllows(image, topicId, 'alter', 'delete its records');
    const topic = image.topicsById.get(topicId);
    if (topic?.internal === true) {
      const message = `"${topic.name}" is an internal topic: its records cannot be deleted`;
      throw new ApiError('INVALID_TOPIC_EXCEPTION', message);
    }
    if (topic !== undefined && this.#isOnlyCompacted(topic.config)) {
      const message =
        `"${topic.name}" has cleanup.policy=compact, so only compaction deletes its records: write a ` +
        'record without a value for each key, or change the policy to compact,delete';
      throw new ApiError('POLICY_VIOLATION', message);
    }
  }

  #isOnlyCompacted(config: Parameters<typeof topicSettings>[0]): boolean {
    return topicSettings(config, this.#deps.topicDefaults).cleanupPolicy === 'compact';
  }

  #offsetOf(partition: Partition, wanted: number): Offset {
    const { name, highWatermark, knowsLatest } = partition;
    if (wanted >= 0 && wanted <= highWatermark) return wanted as Offset;
    if (wanted >= -1 && !knowsLatest) {
      const message =
        `the new leader of ${name} does not know yet what the old one had committed: ` +
        'try again shortly';
      throw new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    if (wanted === -1) return highWatermark;
    const message = `${name} has committed records up to offset ${highWatermark}, not ${wanted}`;
    throw new ApiError('OFFSET_OUT_OF_RANGE', message);
  }

  #review(deletion: Deletion): void {
    const { partition, role, offset, isSaved, done } = deletion;
    if (!this.#isWaiting(deletion)) return;
    if (partition.leader !== role) {
      const message =
        `another broker has become leader of ${partition.name}, and may not have deleted the records: ` +
        'repeat the request there';
      this.#refuse(deletion, { code: 'NOT_LEADER_OR_FOLLOWER', message });
      return;
    }
    const hasIt = (id: BrokerId): boolean =>
      id === this.#deps.localId || (role.followerStarts.get(id) ?? 0) >= offset;
    if (!isSaved || !role.replica.isr.every(hasIt)) return;
    this.#remove(deletion);
    done({ kind: 'deleted', logStartOffset: partition.logStartOffset });
  }

  #refuse(deletion: Deletion, refusal: Refusal): void {
    if (this.#remove(deletion)) deletion.done(refused(refusal));
  }
}

const refused = ({ code, message }: Refusal): PartitionReadRefusal => ({
  kind: 'refused',
  code,
  message,
});
