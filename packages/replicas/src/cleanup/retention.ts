/**
 * Deletes old records from all replicas on this broker, as `retention.ms` and `retention.bytes` say.
 *
 * Only the leader judges the age of records. A follower deletes them when its leader's log start has
 * passed them, so a follower whose clock is ahead still has them when it becomes the leader.
 *
 * The leader keeps what readers still need (`reader-holds.ts`). With `group.protects.retention=true`,
 * followers therefore do not delete by size either:
 *
 *     coordinators ──minimum committed offsets──> leader ──log start──> followers
 *
 * When the disk is almost full, no records are kept for any reader, and a follower does not wait
 * for its leader, which may have room to keep them.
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
import type { DiskSpaceReserveGuard } from '@relevo/log/files/disk-space-reserve-guard';
import { LogError } from '@relevo/log/files/log-error';
import type { RetentionHold } from '@relevo/log/partition/retention';
import type { BrokerTieredStorageManager } from '../archive/broker-tiered-storage-manager.ts';
import type { ReplicaBackgroundWork } from '../idle-replica-suspender.ts';
import { DeadLetterHolds } from './dead-letter-holds.ts';
import { FutureTimestampRetention } from './future-timestamp-retention.ts';
import type { RecordDeletions } from './record-deletions.ts';
import { ReaderHolds } from './reader-holds.ts';
import type { ReaderHold, ReaderHoldsDeps } from './reader-holds.ts';
import type { LeaderRole } from '../leader-role.ts';
import { NOTHING_RETAINED_FOR_GROUPS } from '../log-sizes.ts';
import type { BytesRetainedForLaggingGroups } from '../log-sizes.ts';
import type { Partition } from '../partition.ts';
import type { PartitionAddress } from '../partition-io.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';

/** How many replicas retention handles in one event-loop turn. */
const PER_TURN = 100;
const UNLIMITED = { retentionMs: -1, retentionBytes: -1 };

/** How long an idle replica that keeps expired records stays quiet, before it asks whether they are still needed. */
const RECHECK_MS = 600_000;

/** The expired records that the last run of retention has kept in a replica, for a reader or for the leader. */
interface Kept extends BytesRetainedForLaggingGroups {
  readonly role: LeaderRole | undefined;
  /** When that was decided, on the monotonic clock; -Infinity if the replica must stay awake. */
  readonly decidedMs: number;
}

export interface RetentionDeps extends ReaderHoldsDeps {
  readonly clock: Clock;
  readonly expiry: ExpiryClock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
  readonly table: LocalReplicaRegistry;
  readonly space: DiskSpaceReserveGuard;
  readonly archive: BrokerTieredStorageManager;
  readonly deletions: RecordDeletions;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
}

export class Retention implements ReplicaBackgroundWork {
  readonly deadLetters: DeadLetterHolds;
  readonly #deps: RetentionDeps;
  /**
   * Leaders whose retention has deleted records that a group had not read. They are tracked so that
   * this is logged only once.
   */
  readonly #deletedUnconsumed = new WeakSet<LeaderRole>();
  readonly #kept = new Map<Partition, Kept>();
  readonly #readerHolds: ReaderHolds;
  readonly #futureRecords: FutureTimestampRetention;
  #keptBytes = 0;
  /** The settings of queues at the last run. They change when a queue is resumed or deleted. */
  #groupSettings: ClusterImage['groupSettings'] | undefined;
  #closed = false;

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.deadLetters = new DeadLetterHolds(deps);
    this.#readerHolds = new ReaderHolds(deps, this.deadLetters);
    this.#futureRecords = new FutureTimestampRetention(deps);
  }

  /** Applies retention to all non-idle logs. If the disk is nearly full, also to idle tiered or paused logs. */
  run(): void {
    const { table, space, clock, expiry, image } = this.#deps;
    const isPaused = expiry.pause() !== undefined;
    if (space.isLow)
      for (const partition of table.values())
        if (isPaused || partition.isTiered || partition.pointer.pausedUntilMs > clock.wallMs())
          partition.wake();
    const { groupSettings } = image();
    for (const [partition, { role }] of this.#kept) {
      if (!partition.isOpen || partition.isHidden) this.#kept.delete(partition);
      else if (space.isLow || (role && groupSettings !== this.#groupSettings)) partition.wake();
    }
    this.#groupSettings = groupSettings;
    this.#applySome(table.awake(), 0);
  }

  dueInMs(partition: Partition): number {
    const settings = this.#settingsOf(partition);
    if (settings === undefined) return Infinity;
    const { log, isTiered } = partition;
    const [wallMs, nowMs] = [this.#deps.clock.wallMs(), this.expiryMs(partition)];
    const localMs = isTiered ? log.retentionDueInMs(wallMs, localRetention(settings)) : Infinity;
    const pausedMs = partition.retentionPausedUntilMs - nowMs;
    // Even paused retention must expire producer ids, and delete segments below the log start.
    const restMs = pausedMs > 0 ? log.retentionDueInMs(nowMs, UNLIMITED) : Infinity;
    const dueInMs = Math.min(
      this.#deletionInMs(partition, nowMs),
      this.#futureRecords.dueInMs(partition),
    );
    return Math.min(Math.max(dueInMs, pausedMs), restMs, localMs);
  }

  /** Applies retention to one replica. */
  applyTo(partition: Partition): void {
    // Skip soft-deleted ("hidden") topics. Coordinators do not report committed offsets for them,
    // so retention could delete records that a group needs once the topic is restored.
    if (!partition.isOpen || partition.failure !== undefined || partition.isHidden) return;
    if (partition.pendingRewinds.length > 0) return;
    try {
      this.#apply(partition);
      if (partition.isTiered) this.#applyLocal(partition);
    } catch (error) {
      // A disk error of one partition must not affect the others.
      if (!(error instanceof LogError || error instanceof DiskError)) throw error;
      this.#deps.logger.error('retention failed', {
        partition: partition.name,
        why: error.message,
      });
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
  kept(partition: Partition): BytesRetainedForLaggingGroups {
    const kept = this.#kept.get(partition);
    return kept?.role && kept.role === partition.leader ? kept : NOTHING_RETAINED_FOR_GROUPS;
  }

  /** Wakes a leader whose kept records are being read, because the reader may soon be done with them. */
  noteRead({ topicId, partition: number }: PartitionAddress, offset: number): void {
    const partition = this.#kept.size > 0 ? this.#deps.table.find(topicId, number) : undefined;
    if (partition?.leader === undefined || !this.#kept.has(partition)) return;
    if (offset < partition.highWatermark && !this.deadLetters.isSearching(partition.leader))
      partition.wake();
  }

  /** Returns why a leader must keep all expired records now, or undefined if it need not. */
  whyPaused(partition: Partition): string | undefined {
    if (partition.isMirrored) return 'a mirror keeps what its source has: delete the records there';
    if (partition.leader !== undefined && !this.#isPaused(partition)) return undefined;
    return 'retention pauses after a restore, and while a restore point is made';
  }

  /** Returns a test of whether a leader now keeps expired records for a reader, by their end offset and their date. */
  holdTest(partition: Partition): (endOffset: number, dateMs: number) => boolean {
    const [holds, nowMs] = [this.#holdsOf(partition), this.expiryMs(partition)];
    return (endOffset, dateMs) =>
      holds.some(({ from, ageMaxMs }) => endOffset > from && nowMs - dateMs <= ageMaxMs);
  }

  /** Lets a leader find out whether records that it keeps are dead letters. Applies retention if they are not. */
  async searchDeadLetters(partition: Partition): Promise<void> {
    const { leader: role } = partition;
    if (role === undefined || this.#settingsOf(partition)?.groupProtectsRetention === false) return;
    const hasChanged = await this.deadLetters.search(partition, role);
    if (hasChanged && !this.#closed && partition.leader === role) this.applyTo(partition);
  }

  /** Call it when retention has moved a leader's log start on from `start`. */
  noteDeletion(partition: Partition, start: number): void {
    if (this.#settingsOf(partition)?.groupProtectsRetention !== false)
      this.deadLetters.noteDeletion(partition, start);
  }

  close(): void {
    this.#closed = true;
  }

  /** The time until retention may delete records of an idle replica. Throws a LogError. */
  #deletionInMs(partition: Partition, nowMs: number): number {
    const { log, leader } = partition;
    const kept = this.#kept.get(partition);
    if (kept === undefined)
      return this.#deps.archive.keptBytes(partition) > 0 ? 0 : log.retentionDueInMs(nowMs);
    if (kept.role !== leader || kept.decidedMs < (partition.idleSinceMs ?? Infinity)) return 0;
    const bySize = { retentionMs: -1, retentionBytes: log.config.retentionBytes };
    const recheckInMs = kept.decidedMs + RECHECK_MS - this.#deps.clock.monotonicMs();
    return Math.min(recheckInMs, log.retentionDueInMs(nowMs, bySize));
  }

  #applySome(partitions: readonly Partition[], from: number): void {
    if (this.#closed) return;
    const { timers, metrics } = this.#deps;
    const end = Math.min(from + PER_TURN, partitions.length);
    for (const partition of partitions.slice(from, end)) this.applyTo(partition);
    if (end < partitions.length) {
      timers.soon(() => this.#applySome(partitions, end));
      return;
    }
    this.#keptBytes = this.#kept.values().reduce((sum, { bytes }) => sum + bytes, 0);
    metrics.keptForGroups.set(this.#keptBytes);
  }

  #apply(partition: Partition): void {
    const { archive } = this.#deps;
    const { log, leader: role, highWatermark, localLogStartOffset: before } = partition;
    const { logStartOffset: start } = partition;
    let keptBytes = 0;
    const kept = (bytes: number): void => void (keptBytes = Math.max(keptBytes, bytes));
    const isPaused = this.#isPaused(partition);
    // Delete nothing here if retention is paused, or is applied to tiered data in the object store
    // instead. A follower of a tiered log only deletes what its leader has deleted.
    const waits = isPaused || archive.startsInPointer(partition) || (!role && partition.isTiered);
    let holds = this.#holdsOf(partition);
    const applied = waits ? [keepFrom(before)] : holds.map((hold) => ({ ...hold, kept }));
    log.applyRetention(this.expiryMs(partition), highWatermark, applied);
    if (role !== undefined) {
      const deleted = (): void => {
        this.#onRecordsDeleted(partition, role, holds);
        this.noteDeletion(partition, start);
      };
      const holdsNow = (): readonly ReaderHold[] => (holds = this.#holdsOf(partition));
      if (partition.localLogStartOffset > before) deleted();
      if (!isPaused) {
        archive.expire(partition, { holdsNow, deleted });
        keptBytes += archive.keptBytes(partition);
      }
      this.#futureRecords.review(partition, role, (...records) =>
        this.#mustKeep(partition, ...records),
      );
    }
    this.#noteKept(partition, keptBytes, holds);
    if (keptBytes > 0) void this.searchDeadLetters(partition);
  }

  /** Whether a leader must keep expired records, for a reader or for a pause of any kind. */
  #mustKeep(partition: Partition, endOffset: number, dateMs: number): boolean {
    if (this.#deps.expiry.pause() !== undefined && !this.#isDiskNearlyFull(partition)) return true;
    if (this.whyPaused(partition) !== undefined) return true;
    const isHeld = this.holdTest(partition)(endOffset, dateMs);
    if (isHeld) void this.searchDeadLetters(partition);
    return isHeld;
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
    log.applyRetention(clock.wallMs(), highWatermark, [hold], limits);
    if (partition.localLogStartOffset > before) role?.boundsMoved();
  }

  #onRecordsDeleted(partition: Partition, role: LeaderRole, holds: readonly ReaderHold[]): void {
    role.boundsMoved();
    const passed = holds.find(({ from, warns }) => warns && from < partition.logStartOffset);
    if (passed === undefined) this.#deletedUnconsumed.delete(role);
    else this.#warnOfDeletedUnconsumed(partition, role, passed);
  }

  #noteKept(partition: Partition, bytes: number, holds: readonly ReaderHold[]): void {
    if (bytes === 0) {
      this.#kept.delete(partition);
      return;
    }
    const { leader: role } = partition;
    const isKnown = holds.every(({ group }) => group !== undefined);
    const group =
      (isKnown ? holds.find((hold) => hold.group !== '')?.group : this.kept(partition).group) ?? '';
    // Groups commit without a change of the metadata, so nothing would wake a leader that waits for them.
    const mayRest = isKnown && (!role || holds.every(({ yieldsToSize }) => yieldsToSize));
    const decidedMs = mayRest ? this.#deps.clock.monotonicMs() : -Infinity;
    this.#kept.set(partition, { bytes, group, role, decidedMs });
  }

  /** Returns what a replica must keep now although retention has passed it. */
  #holdsOf(partition: Partition): readonly ReaderHold[] {
    const settings = this.#settingsOf(partition);
    if (settings === undefined || this.#isDiskNearlyFull(partition)) return [];
    const { leader: role, logStartOffset: start } = partition;
    if (role !== undefined) return this.#readerHolds.of(partition, role, settings);
    const yieldsToSize = settings.groupProtectsRetention !== true;
    return [{ ...keepFrom(start), yieldsToSize, group: '' }];
  }

  #warnOfDeletedUnconsumed(partition: Partition, role: LeaderRole, hold: ReaderHold): void {
    if (this.#deletedUnconsumed.has(role)) return;
    this.#deletedUnconsumed.add(role);
    this.#deps.logger.warn('retention has deleted records that a group has not read', {
      partition: partition.name,
      group: hold.group ?? 'unknown: its coordinator has not reported',
      unreadFrom: hold.from,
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
