/**
 * Deletes old records from all replicas on this broker, as `retention.ms` and `retention.bytes` say.
 *
 * Only the leader judges the age of records. A follower deletes them when its leader's log start has
 * passed them, so a follower whose clock is ahead still has them when it becomes the leader.
 *
 * In topics with `group.protects.retention`, the leader keeps what a group has not read yet, up to
 * the topic's limits, as invariant G3 demands. There, followers do not delete by size either:
 *
 *     coordinators ──minimum committed offsets──> leader ──log start──> followers
 *
 * In all other topics, only share groups that use delayed delivery get this protection, and only
 * against `retention.ms`. When the disk is almost full, no records are kept for any group, and a
 * follower does not wait for its leader, which may have room to keep them.
 *
 * For a tiered log with records in the object store, `archive/remote-retention.ts` applies the
 * retention. This file only deletes such a log's local segments, once they are uploaded.
 */
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { Offset } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Logger, Timers } from '@relevo/base/ports';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import { localRetention } from '@relevo/controller/archive/tiering';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { JOB_DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import type { DiskSpaceReserveGuard } from '@relevo/log/files/disk-space-reserve-guard';
import { LogError } from '@relevo/log/files/log-error';
import type { RetentionHold } from '@relevo/log/partition/retention';
import type { MinCommittedOffset } from '@relevo/replication/min-committed-offsets';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';
import { FutureTimestampRetention } from './future-timestamp-retention.ts';
import type { RecordDeletions } from './record-deletions.ts';
import type { MinCommittedOffsetReports } from './min-offset-reports.ts';
import type { BrokerLease } from '../lease.ts';
import type { LeaderRole } from '../leader-role.ts';
import { NOTHING_RETAINED_FOR_GROUPS } from '../log-sizes.ts';
import type { BytesRetainedForLaggingGroups } from '../log-sizes.ts';
import type { Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';

/** How many replicas retention handles in one event-loop turn. */
const PER_TURN = 100;
const UNLIMITED = { retentionMs: -1, retentionBytes: -1 };

export interface RetentionDeps {
  readonly clock: Clock;
  readonly expiry: ExpiryClock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly space: DiskSpaceReserveGuard;
  readonly archive: BrokerTieredStorageManager;
  readonly deletions: RecordDeletions;
  readonly minOffsets: MinCommittedOffsetReports;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
}

export class Retention implements ReplicaBackgroundWork {
  readonly #deps: RetentionDeps;
  /**
   * Leaders whose retention has deleted records that a group had not read. They are tracked so that
   * this is logged only once.
   */
  readonly #deletedUnconsumed = new WeakSet<LeaderRole>();
  readonly #kept = new WeakMap<LeaderRole, BytesRetainedForLaggingGroups>();
  readonly #futureRecords: FutureTimestampRetention;
  #keptBytes = 0;
  #closed = false;

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.#futureRecords = new FutureTimestampRetention(deps);
  }

  /** Applies retention to all non-idle logs. If the disk is nearly full, also to idle tiered or paused logs. */
  run(): void {
    const { table, space, clock, expiry } = this.#deps;
    const isPaused = expiry.pause() !== undefined;
    if (space.isLow)
      for (const partition of table.values())
        if (isPaused || partition.isTiered || partition.pointer.pausedUntilMs > clock.wallMs())
          partition.wake();
    this.#applySome(table.awake(), 0, 0);
  }

  dueInMs(partition: Partition): number {
    const settings = this.#settingsOf(partition);
    if (settings === undefined) return Infinity;
    if (this.kept(partition).bytes > 0) return 0;
    const { log, isTiered } = partition;
    const [wallMs, nowMs] = [this.#deps.clock.wallMs(), this.expiryMs(partition)];
    const localMs = isTiered ? log.retentionDueInMs(wallMs, localRetention(settings)) : Infinity;
    const pausedMs = partition.retentionPausedUntilMs - nowMs;
    // Even paused retention must expire producer ids, and delete segments below the log start.
    const restMs = pausedMs > 0 ? log.retentionDueInMs(nowMs, UNLIMITED) : Infinity;
    const dueInMs = Math.min(log.retentionDueInMs(nowMs), this.#futureRecords.dueInMs(partition));
    return Math.min(Math.max(dueInMs, pausedMs), restMs, localMs);
  }

  /**
   * Applies retention to one replica. Returns how many bytes are kept only because groups need
   * them.
   */
  applyTo(partition: Partition): number {
    // Skip soft-deleted ("hidden") topics. Coordinators do not report committed offsets for them,
    // so retention could delete records that a group needs once the topic is restored.
    if (!partition.isOpen || partition.failure !== undefined || partition.isHidden) return 0;
    if (partition.pendingRewinds.length > 0) return 0;
    try {
      const keptBytes = this.#apply(partition);
      if (partition.isTiered) this.#applyLocal(partition);
      return keptBytes;
    } catch (error) {
      // A disk error of one partition must not affect the others.
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      this.#deps.logger.error('retention failed', {
        partition: partition.name,
        why: error.message,
      });
      return 0;
    }
  }

  /** The time up to which the ages of a replica's records count. A full disk overrides a pause. */
  expiryMs(partition: Partition): number {
    const { clock, expiry } = this.#deps;
    return this.#isDiskNearlyFull(partition) ? clock.wallMs() : expiry.nowMs();
  }

  /** Runs retention at once if the disk is almost full. Call it every few seconds. */
  reviewSpace(): void {
    const { space, logger } = this.#deps;
    const endsHolds = this.#keptBytes > 0 && space.isLow;
    if (endsHolds) {
      logger.warn('the disk is almost full: retention does not wait for groups', {
        freeBytes: space.freeBytes,
        reserveBytes: space.reserveBytes,
        keptBytes: this.#keptBytes,
      });
    }
    if (endsHolds || space.isShort) this.run();
  }

  /**
   * Returns what the last retention run would have deleted from the partition, but has kept because
   * a group has not consumed it yet.
   */
  kept({ leader }: Partition): BytesRetainedForLaggingGroups {
    return (leader && this.#kept.get(leader)) ?? NOTHING_RETAINED_FOR_GROUPS;
  }

  /** Returns the offset from which a leader must keep even expired records now, and the reason. */
  retentionHoldOf(
    partition: Partition,
  ): { readonly from: Offset; readonly why: string } | undefined {
    const { leader: role, logStartOffset: from, isMirrored } = partition;
    if (isMirrored)
      return { from, why: 'a mirror keeps what its source has: delete the records there' };
    if (role === undefined || this.#isPaused(partition))
      return { from, why: 'retention pauses after a restore, and while a restore point is made' };
    const hold = this.#holdOf(partition, () => undefined);
    if (hold === undefined) return undefined;
    if (hold.yieldsToSize === true)
      return {
        from: hold.from,
        why: 'a queue with delayed jobs keeps expired records: let it finish them, or delete it',
      };
    const lowest = this.#minCommittedOffset(role);
    const group =
      lowest.kind === 'known' ? `group "${lowest.group}"` : 'groups that have not reported';
    const why = `group.protects.retention keeps expired records for ${group}: start, reset or delete the group`;
    return { from: hold.from, why };
  }

  close(): void {
    this.#closed = true;
  }

  #applySome(partitions: readonly Partition[], from: number, keptBefore: number): void {
    if (this.#closed) return;
    const { timers, metrics } = this.#deps;
    const end = Math.min(from + PER_TURN, partitions.length);
    let keptBytes = keptBefore;
    for (const partition of partitions.slice(from, end)) keptBytes += this.applyTo(partition);
    if (end < partitions.length) {
      timers.soon(() => this.#applySome(partitions, end, keptBytes));
      return;
    }
    this.#keptBytes = keptBytes;
    metrics.keptForGroups.set(keptBytes);
  }

  #apply(partition: Partition): number {
    const { archive } = this.#deps;
    const { log, leader: role, highWatermark, localLogStartOffset: before } = partition;
    let keptBytes = 0;
    const holdNow = (): RetentionHold | undefined =>
      this.#holdOf(partition, (bytes) => (keptBytes = bytes));
    const isPaused = this.#isPaused(partition);
    // Delete nothing here if retention is paused, or is applied to tiered data in the object store
    // instead. A follower of a tiered log only deletes what its leader has deleted.
    const waits = isPaused || archive.startsInPointer(partition) || (!role && partition.isTiered);
    const hold = waits ? keepFrom(before) : holdNow();
    log.applyRetention(this.expiryMs(partition), highWatermark, hold);
    if (role === undefined) return keptBytes;
    const deleted = (by: RetentionHold | undefined): void =>
      this.#onRecordsDeleted(partition, role, by);
    if (partition.localLogStartOffset > before) deleted(hold);
    if (!isPaused) keptBytes += archive.expire(partition, { holdNow, deleted });
    this.#noteKept(role, keptBytes);
    this.#futureRecords.review(partition, role, () => this.#retainFromOffset(partition));
    return keptBytes;
  }

  /** The offset from which a leader must keep expired records, for a reader or for a pause of any kind. */
  #retainFromOffset(partition: Partition): number {
    if (this.#deps.expiry.pause() !== undefined && !this.#isDiskNearlyFull(partition)) return 0;
    return this.retentionHoldOf(partition)?.from ?? Infinity;
  }

  /**
   * Whether retention is paused: for a while after the partition was restored, while a running
   * backup has yet to read it, and while it is mirrored, because the source cluster then decides
   * what is deleted.
   */
  #isPaused(partition: Partition): boolean {
    const { archive, expiry, space } = this.#deps;
    if (archive.points.limitOf(partition) < Infinity) {
      if (space.isLow) void archive.points.readBeforeDeletion(partition);
      return true;
    }
    if (partition.isMirrored) return true;
    const { pausedUntilMs, seed } = partition.pointer;
    return (
      seed !== undefined || (expiry.nowMs() < pausedUntilMs && !this.#isDiskNearlyFull(partition))
    );
  }

  /**
   * Whether the disk is so full that retention must also delete records that groups have not read
   * yet. False for a tiered log with records in the object store, because it can free disk space
   * without losing records.
   */
  #isDiskNearlyFull({ isTiered, pointer }: Partition): boolean {
    return this.#deps.space.isLow && !(isTiered && hasRemoteOnlyRecords(pointer));
  }

  /**
   * Applies `local.retention.*` to a tiered log. That loses no records, so it is never paused.
   * Followers only roll their segments by these settings, and delete what their leader has deleted.
   */
  #applyLocal(partition: Partition): void {
    const { archive, clock, space } = this.#deps;
    const { log, leader: role, highWatermark, pointer, localLogStartOffset: before } = partition;
    const settings = this.#settingsOf(partition);
    if (settings === undefined) return;
    const isUploaded =
      role !== undefined &&
      hasRemoteOnlyRecords(pointer) &&
      pointer.endOffset <= partition.rewindFloor;
    const hold = {
      ...keepFrom(before),
      ...(isUploaded && archive.retainUnverifiedSegments(partition)),
    };
    const limits = { ...localRetention(settings), ...(space.isLow && { retentionBytes: 0 }) };
    log.applyRetention(clock.wallMs(), highWatermark, hold, limits);
    if (partition.localLogStartOffset > before) role?.boundsMoved();
  }

  #onRecordsDeleted(partition: Partition, role: LeaderRole, hold: RetentionHold | undefined): void {
    role.boundsMoved();
    if (hold === undefined || hold.from >= partition.logStartOffset)
      this.#deletedUnconsumed.delete(role);
    // Warn that retention has deleted records that a group had not read. Skip that if they were
    // kept only for a share group's delayed jobs (`yieldsToSize`).
    else if (hold.yieldsToSize !== true) this.#warnOfDeletedUnconsumed(partition, role, hold.from);
  }

  #noteKept(role: LeaderRole, bytes: number): void {
    if (bytes === 0) {
      this.#kept.delete(role);
      return;
    }
    const lowest = this.#minCommittedOffset(role);
    this.#kept.set(role, { bytes, group: lowest.kind === 'known' ? lowest.group : '' });
  }

  /**
   * Returns the offset from which retention must keep records because a group has not consumed them
   * yet, and the size and age limits of that protection. Undefined if nothing is protected.
   */
  #holdOf(partition: Partition, kept: RetentionHold['kept']): RetentionHold | undefined {
    const settings = this.#settingsOf(partition);
    if (settings === undefined || this.#isDiskNearlyFull(partition)) return undefined;
    const { leader: role, logStartOffset: start } = partition;
    if (!settings.groupProtectsRetention) {
      const hold = this.#holdForDelays(partition, kept);
      if (role !== undefined) return hold;
      return { ...(hold ?? keepFrom(start)), ageMaxMs: Infinity, yieldsToSize: true };
    }
    if (role === undefined) {
      return { from: start, bytesMax: Infinity, ageMaxMs: Infinity, kept };
    }
    const lowest = this.#minCommittedOffset(role);
    if (lowest.kind === 'none') return undefined;
    return {
      from: lowest.kind === 'known' ? lowest.offset : start,
      bytesMax: limitOf(settings.groupProtectsRetentionBytes),
      ageMaxMs: limitOf(settings.groupProtectsRetentionMs),
      kept,
    };
  }

  /**
   * Returns which records retention must keep for the delayed jobs of share groups. That extends
   * the retention time by at most the longest possible delay.
   */
  #holdForDelays(partition: Partition, kept: RetentionHold['kept']): RetentionHold | undefined {
    const { image, minOffsets, lease } = this.#deps;
    const { leader: role, logStartOffset: start, log, topicId } = partition;
    const { topicsByName, topicsById } = image();
    if (!topicsByName.has(SHARE_STATE_TOPIC) || topicsById.get(topicId)?.internal) return undefined;
    const lowest = role && lease.isValid() ? minOffsets.lowestOfShareGroups(role) : undefined;
    if (lowest?.kind === 'none') return undefined;
    const from = lowest?.kind === 'known' ? lowest.offset : start;
    const ageMaxMs = log.config.retentionMs + JOB_DELAY_MAX_MS;
    return { from, bytesMax: Infinity, ageMaxMs, yieldsToSize: true, kept };
  }

  /**
   * The minimum committed offset of the partition's groups. It is unknown without a valid lease: an
   * old leader that does not know of its successor yet may have missed new groups.
   */
  #minCommittedOffset(role: LeaderRole): MinCommittedOffset {
    const { minOffsets, lease } = this.#deps;
    return lease.isValid() ? minOffsets.lowest(role) : { kind: 'unknown' };
  }

  #warnOfDeletedUnconsumed(partition: Partition, role: LeaderRole, from: Offset): void {
    if (this.#deletedUnconsumed.has(role)) return;
    this.#deletedUnconsumed.add(role);
    const lowest = this.#minCommittedOffset(role);
    this.#deps.logger.warn('retention has deleted records that a group has not read', {
      partition: partition.name,
      group: lowest.kind === 'known' ? lowest.group : 'unknown: its coordinator has not reported',
      unreadFrom: from,
      logStart: partition.logStartOffset,
      do:
        'start or reset the group, or delete it; group.protects.retention.bytes and ' +
        'group.protects.retention.ms of the topic limit how long retention waits',
    });
  }

  #settingsOf({ topicId }: Partition): TopicSettings | undefined {
    const topic = this.#deps.image().topicsById.get(topicId);
    return topic && this.#deps.settingsOf(topic);
  }
}

const keepFrom = (from: number): RetentionHold => ({
  from: from as Offset,
  bytesMax: Infinity,
  ageMaxMs: Infinity,
  kept: () => undefined,
});

const limitOf = (setting: number): number => (setting < 0 ? Infinity : setting);
