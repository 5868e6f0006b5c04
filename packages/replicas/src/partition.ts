/**
 * One replica on this broker: its log and its current role.
 *
 *     idle ──> leader <──> follower      as the image says, each change under a new leader epoch
 *
 * `ReplicaCompletenessStateMachine` decides whether the replica is healthy enough to lead, append or serve reads. This
 * class reports events to it, and carries out its decisions.
 */
import { AssertionError, assert } from '@relevo/base/assert';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { ErrorCode } from '@relevo/base/errors';
import { NO_LEADER_EPOCH } from '@relevo/base/ids';
import type { BrokerId, LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import type { MinInSyncRacksRule } from '@relevo/base/in-sync';
import type { Clock, Logger } from '@relevo/base/ports';
import type { PartitionImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { isAddingReplicaCatchingUp, minInSyncOf } from '@relevo/controller/moves/moves';
import { earliestFailoverTruncationOffsetOf } from '@relevo/controller/parts/mirrors';
import { rackPolicyOf } from '@relevo/controller/topics/racks';
import { mirrorTruncationsOf } from '@relevo/controller/mirrors/rewinds';
import type { MirrorPartitionTruncation } from '@relevo/controller/mirrors/rewinds';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import type { EpochEntry } from '@relevo/log/files/leader-epoch-cache';
import { LogError } from '@relevo/log/files/log-error';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { EpochEnd, EpochHistory, ReportedLogPosition } from '@relevo/replication/divergence';
import { FollowerReplica } from '@relevo/replication/follower-replica';
import { LeaderReplica } from '@relevo/replication/leader-replica';
import type { LeaderReplicaOptions, PartitionState } from '@relevo/replication/leader-replica';
import { ReplicaCompletenessStateMachine } from '@relevo/replication/replica-completeness-state-machine';
import type {
  FollowerLogEnd,
  ReplicaCompletenessReport,
  PartitionMetadataAndCatchUp,
  FollowerAdmissionDecision,
} from '@relevo/replication/replica-completeness-state-machine';
import { LeaderRole } from './leader-role.ts';
import type { HostedPartition } from './partition-io.ts';
import { offlineReplicaAdvice } from './integrity/advice.ts';
import type { FsyncScheduler } from './fsync-scheduler.ts';
import type { TopicTraffic } from './topic-traffic.ts';
import { PartitionReplicaBase } from './partition-replica-base.ts';
import type { PartitionReplicaBaseDeps } from './partition-replica-base.ts';

export interface PartitionEvents {
  /** As leader: the high watermark has advanced, so `bytes` more of batches can be read. */
  committed(partition: Partition, bytes: number): void;
  /** As follower: more of the log is durable. */
  followerSynced(partition: Partition): void;
  /** As follower: the disk has no room to make the log durable. */
  followerSyncRefused(partition: Partition, error: LogError): void;
  /** Called on a follower when its replication state or its high watermark may have changed. */
  followerMoved(partition: Partition): void;
  /** Called when the replica starts or stops leading or following, so that waiting requests are re-evaluated. */
  roleChanged(partition: Partition): void;
  /**
   * Called when this replica is barred from leading, so that this can be reported to the controller
   * if necessary.
   */
  ineligible(partition: Partition): void;
  /**
   * Called when a replica whose log was truncated by a recovery has caught up with its leader
   * again.
   */
  caughtUp(partition: Partition): void;
  /** A read has found damage. Returns true if the log stays online. */
  damaged(partition: Partition, damage: LogError): boolean;
  /** Called when the replica has gone offline. The handler records that on disk, and tells the controller. */
  failed(partition: Partition): void;
  activityChanged(partition: Partition): void;
}

export interface PartitionDeps extends PartitionReplicaBaseDeps, RoundTripTimeDeps {
  readonly clock: Clock;
  readonly latency: ExcessClientLatencyMonitor;
  readonly syncRounds: FsyncScheduler;
  readonly logger: Logger;
  readonly trafficOf: (topicId: Uuid, topic: string) => TopicTraffic;
  readonly events: PartitionEvents;
  readonly leaderOptions: LeaderReplicaOptions;
}

export interface FollowerRole {
  readonly leaderId: BrokerId;
  readonly replica: FollowerReplica;
  /** Whether a reassignment was adding this replica when it became a follower. */
  readonly isNew: boolean;
}

/** How idle a replica is. `resting` ones get only background jobs such as retention, and `quiet` ones get none. */
type Activity = 'active' | 'resting' | 'quiet';

const ZERO = 0 as Offset;

export class Partition
  extends PartitionReplicaBase
  implements HostedPartition, EpochHistory, ReportedLogPosition
{
  readonly traffic: TopicTraffic;
  readonly state: ReplicaCompletenessStateMachine;
  /** When a periodic check first found the replica idle, in monotonic ms. Any activity resets it to undefined. */
  idleSinceMs: number | undefined;
  /** The high watermark in the last checkpoint of the data directory. */
  checkpointed: Offset | undefined;
  /** When the log's running sync began. Only `FsyncScheduler` sets it. */
  syncingSinceMs: number | undefined;
  readonly #deps: PartitionDeps;
  #activity: Activity = 'quiet';
  /** Whether the last sync failed because the disk was full. */
  #syncLacksRoom = false;
  #log: PartitionLog | undefined;
  #leader: LeaderRole | undefined;
  #follower: FollowerRole | undefined;
  #highWatermark: Offset = ZERO;

  constructor(topic: LiveOrSoftDeletedTopic, number: number, deps: PartitionDeps) {
    super(topic, number, deps);
    this.#deps = deps;
    this.traffic = deps.trafficOf(topic.id, topicLabelOf(topic));
    this.state = new ReplicaCompletenessStateMachine(deps.leaderOptions.localId, deps);
  }

  get leader(): LeaderRole | undefined {
    return this.#leader;
  }
  get follower(): FollowerRole | undefined {
    return this.#follower;
  }
  /** Why the log cannot be used; undefined: it can, or it is not open yet. */
  get failure(): string | undefined {
    return this.state.failure?.reason;
  }
  /**
   * Part of the log is damaged, but the replica stays in use: it is being repaired, or no other
   * replica can replace it.
   */
  get isPartlyDamaged(): boolean {
    return this.failure === undefined && this.#log?.damage !== undefined;
  }
  get isOpen(): boolean {
    return this.#log !== undefined;
  }
  get log(): PartitionLog {
    if (this.#log === undefined) throw new AssertionError(`the log of ${this.name} is missing`);
    return this.#log;
  }
  get highWatermark(): Offset {
    return this.#highWatermark;
  }
  /**
   * The last stable offset, but not below the local log start: retention may delete the first
   * records of an open transaction.
   */
  get lastStableOffset(): Offset {
    const { transactions, localLogStartOffset } = this.log;
    const stable = Math.max(
      transactions.lastStableOffset(this.#highWatermark),
      localLogStartOffset,
    );
    return Math.min(stable, this.#highWatermark) as Offset;
  }
  /** The truncations that a mirror has ordered in the cluster metadata, and that this log has yet to apply. */
  get pendingRewinds(): MirrorPartitionTruncation[] {
    const all = mirrorTruncationsOf(this.#deps.image().storedTopics.get(this.topicId), this.number);
    return all.filter(({ afterEpoch }) => afterEpoch > this.log.rewind.obeyedEpoch);
  }
  /** The offset from which a cluster failover may truncate this mirrored log. Compaction and uploads stop there. */
  get rewindFloor(): number {
    if (this.pendingRewinds.length > 0) return 0;
    return earliestFailoverTruncationOffsetOf(this.#deps.image(), this.topicId, this.number);
  }
  /**
   * The log start for clients. The records from here to `localLogStartOffset` are only in the
   * object store.
   */
  get logStartOffset(): Offset {
    const { isTiered: countsStore, manifest, startOffset } = this.pointer;
    if (!countsStore) return this.localLogStartOffset;
    return (manifest ? startOffset : Math.max(startOffset, this.localLogStartOffset)) as Offset;
  }
  /**
   * The first offset on the disk. Replication knows only this start, and nothing of the object
   * store.
   */
  get localLogStartOffset(): Offset {
    return this.log.localLogStartOffset;
  }
  get logEndOffset(): Offset {
    return this.log.logEndOffset;
  }
  get endOffset(): Offset {
    return this.log.logEndOffset;
  }
  /** The leader epoch of a follower's last record; -1 if its log is empty. */
  get lastEpoch(): LeaderEpoch {
    const { log } = this;
    return log.logEndOffset > log.localLogStartOffset ? log.latestEpoch : NO_LEADER_EPOCH;
  }
  /** The epoch of the record at `offset`; -1 if it is before the first record. */
  epochAt(offset: number): LeaderEpoch {
    const entry = this.log.epochEntries.findLast(({ startOffset }) => startOffset <= offset);
    return entry?.epoch ?? NO_LEADER_EPOCH;
  }
  endOffsetForEpoch(asked: LeaderEpoch): EpochEnd {
    return this.log.endOffsetForEpoch(asked);
  }

  // ------------------------------------------------------------------------------- quiescence

  /** False if the replica has been idle for so long that periodic background jobs skip it. */
  get isAwake(): boolean {
    return this.#activity !== 'quiet';
  }

  get activity(): Activity {
    return this.#activity;
  }

  /** Whether the replica is healthy and idle, with no uncommitted records, open transactions or pending work. */
  get hasNoPendingWork(): boolean {
    const log = this.#log;
    if (log?.state !== 'online' || log.damage !== undefined || !this.state.mayLead) return false;
    if (this.lastStableOffset < log.logEndOffset || log.transactions.open.size > 0) return false;
    if (log.checkProgress !== undefined || this.report() !== undefined) return false;
    if (this.#leader !== undefined) return this.state.isVerified && this.#leader.hasNoPendingWork;
    return this.#follower?.replica.isSubscribed === true;
  }

  /** Marks the replica as active, so that periodic checks include it. Call it on any event, such as an append. */
  wake(): void {
    this.idleSinceMs = undefined;
    if (this.#log !== undefined || this.failure !== undefined) this.#setActivity('active');
  }

  markInactive(): void {
    this.#setActivity('resting');
  }

  quiesce(): void {
    this.#setActivity('quiet');
    this.log.quiesce();
  }

  #setActivity(activity: Activity): void {
    if (activity === this.#activity) return;
    this.#activity = activity;
    this.#deps.events.activityChanged(this);
  }

  // -------------------------------------------------------------------------------- lifecycle

  /**
   * Attaches the opened log. `highWatermark` is from the checkpoint of the last run, and
   * `isTruncated` says that a recovery has truncated the log.
   */
  opened(
    log: PartitionLog,
    highWatermark: Offset,
    isTruncated: boolean,
    hasCleanEnd = false,
  ): void {
    assert(this.#log === undefined, 'a log is opened once', { partition: this.name });
    this.#log = log;
    this.state.opened(isTruncated, hasCleanEnd);
    this.#highWatermark = highWatermark;
    this.logLoaded();
  }

  /**
   * Clamps the high watermark to the log's offset range. Call it after the log was opened,
   * truncated or loaded from the object store while the replica was neither leader nor follower.
   */
  logLoaded(): void {
    this.wake();
    const { localLogStartOffset, syncedEndOffset } = this.log;
    this.#highWatermark = Math.min(
      Math.max(this.#highWatermark, localLogStartOffset),
      syncedEndOffset,
    ) as Offset;
  }

  /**
   * A replica whose log was truncated by crash recovery may lack records, and must not lead. This
   * checks whether the cluster metadata now allows it to lead again, and returns true if that has
   * just changed.
   */
  reconciled(): boolean {
    const situation = this.state.mayLead ? undefined : this.replicationContext();
    return situation !== undefined && this.state.reconciled(situation);
  }

  /** Returns the change in this replica's health, such as going offline, to report to the controller, if any. */
  report(): ReplicaCompletenessReport | undefined {
    if (this.state.mayLead && this.placement?.offline.length === 0) return undefined;
    const situation = this.replicationContext();
    return situation && this.state.report(situation);
  }

  /**
   * Makes this replica idle, and reports to the controller that it must not lead. Call it if the
   * replica is barred from leading while the metadata names this broker, or nobody, as leader.
   */
  becomeIneligible(): void {
    this.becomeIdle();
    this.#deps.events.ineligible(this);
  }

  becomeLeader(state: PartitionState, minIsr: number, racks: MinInSyncRacksRule): void {
    this.#leaveRole('NOT_LEADER_OR_FOLLOWER');
    const { log } = this;
    const later = log.epochEntries.find(({ epoch }) => epoch > state.leaderEpoch);
    if (later !== undefined && !this.#removeDamagedEpoch(later, state.leaderEpoch)) return;
    const end = endOfRecords(log);
    log.beginEpoch(state.leaderEpoch);
    const nowMs = this.#deps.clock.monotonicMs();
    const replica = new LeaderReplica(
      this.#deps.leaderOptions,
      {
        state,
        minIsr,
        racks,
        epochStartOffset: log.logEndOffset,
        syncedEndOffset: log.syncedEndOffset,
        highWatermark: this.#highWatermark,
      },
      nowMs,
    );
    this.state.beganToLead(replica, end, log.acceptsLoss, nowMs);
    this.#leader = new LeaderRole(this, replica, this.#deps);
    this.reviewPeers();
    this.watermarkMoved();
    if (log.syncedEndOffset < log.logEndOffset) this.requestSync();
    this.#deps.events.roleChanged(this);
  }

  /**
   * Handles a batch whose leader epoch is impossibly high, and so must be corrupt. The CRC does not
   * cover that field, so recovery has missed it. Truncates the log there if an operator has
   * accepted the loss. Otherwise takes the replica offline, and returns false.
   */
  #removeDamagedEpoch({ epoch, startOffset }: EpochEntry, current: LeaderEpoch): boolean {
    const { log } = this;
    if (log.acceptsLoss) {
      log.truncateTo(startOffset);
      if (this.#highWatermark > log.logEndOffset) this.#highWatermark = log.logEndOffset;
      return true;
    }
    const what = `${log.directory} has leader epoch ${epoch} at offset ${startOffset}`;
    this.fail(
      `${what}, but the partition is at epoch ${current}: the batch there is damaged`,
      true,
    );
    return false;
  }

  becomeFollower(placement: PartitionImage): void {
    const { leader: leaderId, leaderEpoch, uncleanEpoch } = placement;
    this.#leaveRole('NOT_LEADER_OR_FOLLOWER');
    const { log } = this;
    const committedMayBeLost = log.latestEpoch < uncleanEpoch;
    // Truncating at the log end removes no records, only a leader epoch in which this replica led
    // but wrote nothing. Say that epoch 5 began at offset 100: the new leader may have a record of
    // epoch 4 at offset 100, which could not be appended after epoch 5.
    log.truncateTo(log.logEndOffset);
    const replica = new FollowerReplica({
      leaderEpoch,
      highWatermark: this.#highWatermark,
      syncedEndOffset: log.syncedEndOffset,
      committedMayBeLost,
    });
    const isNew = isAddingReplicaCatchingUp(placement, this.#deps.leaderOptions.localId);
    this.#follower = { leaderId, replica, isNew };
    this.#deps.events.roleChanged(this);
  }

  /**
   * Stops leading or following, for example because the partition has no leader, or the broker
   * stops.
   */
  becomeIdle(error: ErrorCode = 'NOT_LEADER_OR_FOLLOWER'): void {
    if (this.#leader === undefined && this.#follower === undefined) return;
    this.#leaveRole(error);
    this.#deps.events.roleChanged(this);
  }

  /**
   * Takes the replica offline, because its log has failed or could not be opened. `advice` replaces
   * the default instructions for the operator in the logged error.
   */
  fail(
    reason: string,
    isDamaged: boolean = this.#log?.offlineReason?.kind === 'corrupt',
    advice?: string,
  ): void {
    const isIntact = this.#log !== undefined && this.#log.offlineReason === undefined;
    const cause = isDamaged ? 'damage' : isIntact ? 'other' : 'disk';
    if (!this.state.failed({ reason, cause })) return;
    this.#leaveRole('STORAGE_ERROR');
    const { logger, leaderOptions } = this.#deps;
    logger.error('a replica is offline', {
      partition: this.name,
      reason,
      do: advice ?? offlineReplicaAdvice(this.name, this.placement, leaderOptions.localId, cause),
    });
    this.#deps.events.failed(this);
    this.#deps.events.roleChanged(this);
  }

  /** Called by the log when a read finds damage. Returns true if the log stays online. */
  damageFound(damage: LogError): boolean {
    return this.isOpen && this.#deps.events.damaged(this, damage);
  }

  /**
   * Ends the replica's role, and detaches and returns its log. It is called when the partition is
   * gone from this broker, or its log is to be replaced.
   */
  detachLog(): PartitionLog | undefined {
    this.becomeIdle();
    const log = this.#log;
    this.#log = undefined;
    return log;
  }

  // ---------------------------------------------------------------------------------- as leader

  /**
   * Whether this replica is the leader and is sure that no record beyond its high watermark was
   * acknowledged. A leader whose log may lack records cannot be sure until the other ISR and ELR
   * members have reported their log ends.
   */
  get knowsLatest(): boolean {
    const role = this.#leader;
    if (role?.replica.knowsLatest !== true || role.resignedMs !== undefined) return false;
    return this.state.isVerified;
  }

  /**
   * Whether this leader may append now. This is asked for every batch, so the usual case does not
   * read the clock.
   */
  get mayAppend(): boolean {
    return this.state.isVerified || this.state.mayAppend(this.#deps.clock.monotonicMs());
  }

  /**
   * A new leader must hear from the other electable replicas (ISR and ELR) to be sure that none has
   * more records. This checks whether it now has, and if so tells the followers. Call it when a
   * follower has subscribed, or the ISR or ELR has changed.
   */
  reviewPeers(): void {
    if (this.state.peersChanged()) this.#leader?.boundsMoved();
  }

  /**
   * Handles a follower's request to copy from `position` on. If the result is `resign`, this
   * replica has already stopped leading.
   */
  followerSubscribes(
    follower: BrokerId,
    position: FollowerLogEnd,
  ): FollowerAdmissionDecision['kind'] {
    const uncleanAllowed = this.replicationContext()?.uncleanAllowed === true;
    const nowMs = this.#deps.clock.monotonicMs();
    const effect = this.state.followerSubscribes(follower, position, uncleanAllowed, nowMs);
    if (effect.kind !== 'resign') return effect.kind;
    this.becomeIdle();
    try {
      this.log.truncateTo(effect.truncateTo);
      this.becomeIneligible();
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      this.fail(error.message);
    }
    return effect.kind;
  }

  /** Call it when the leader's high watermark may have advanced. Completes the requests that waited for that. */
  watermarkMoved(role: LeaderRole | undefined = this.#leader): void {
    if (role === undefined) return;
    const { highWatermark } = role.replica;
    assert(highWatermark >= this.#highWatermark, 'the high watermark never goes back', {
      partition: this.name,
      from: this.#highWatermark,
      to: highWatermark,
    });
    if (highWatermark === this.#highWatermark) return;
    this.#highWatermark = highWatermark;
    this.log.transactions.noteHighWatermark(highWatermark);
    if (highWatermark > role.replica.epochStartOffset) this.state.committed();
    this.#deps.events.committed(this, Math.max(role.committed(highWatermark), 1));
  }

  // -------------------------------------------------------------------------------- as follower

  /** Updates the partition's high watermark and catch-up state. Call it after `role.replica` has changed. */
  followerMoved(role: FollowerRole): void {
    if (this.#follower !== role) return;
    this.wake();
    this.#highWatermark = role.replica.highWatermark;
    this.log.transactions.noteHighWatermark(this.#highWatermark);
    this.#deps.events.followerMoved(this);
    if (!role.replica.isSubscribed) return;
    this.state.onSubscriptionAccepted(role.replica.isConfirmed);
    if (!this.state.mayLead && role.replica.progress === 'caughtUp')
      this.#deps.events.caughtUp(this);
  }

  // --------------------------------------------------------------------------------- both roles

  /** Schedules one sync for the end of this event-loop turn, covering all appends until then. */
  requestSync(): void {
    this.wake();
    this.#syncLacksRoom = false;
    this.#deps.syncRounds.request(this);
  }

  /** Repeats a sync that failed because the disk was full. */
  retrySync(): void {
    if (this.#syncLacksRoom) this.requestSync();
  }

  /** For how long the current sync has been running. */
  syncAgeMs(nowMs: number): number {
    return nowMs - (this.syncingSinceMs ?? nowMs);
  }

  /**
   * Reports that the log is now durable up to `end`. The replica handles that in its current role
   * (leader or follower), even if it had another role when the sync began.
   */
  synced(end: Offset): void {
    const role = this.#leader;
    if (role !== undefined) {
      if (role.synced(end)) this.watermarkMoved(role);
    } else if (this.#follower !== undefined) {
      this.#follower.replica.synced(end);
      this.followerMoved(this.#follower);
      this.#deps.events.followerSynced(this);
    }
  }

  /** Handles an fsync that failed because the disk is full, so that the partition can go on without this disk. */
  syncRefused(error: LogError): void {
    this.#syncLacksRoom = true;
    if (this.#leader !== undefined) this.#leader.hasFullDisk = true;
    else if (this.#follower !== undefined) this.#deps.events.followerSyncRefused(this, error);
  }

  #leaveRole(error: ErrorCode): void {
    this.wake();
    const leader = this.#leader;
    const follower = this.#follower;
    this.#leader = undefined;
    this.#follower = undefined;
    this.state.stoppedLeading();
    follower?.replica.stop();
    leader?.end(error);
  }

  /** Returns the partition's assignment, settings and catch-up progress. Undefined if it was deleted. */
  replicationContext(): PartitionMetadataAndCatchUp | undefined {
    const image = this.#deps.image();
    const topic = image.storedTopics.get(this.topicId);
    const placement = topic?.partitions[this.number];
    if (topic === undefined || placement === undefined) return undefined;
    const settings = this.#deps.settingsOf(topic);
    const follower = this.#follower;
    const followsLeader =
      follower?.leaderId === placement.leader &&
      follower.replica.leaderEpoch === placement.leaderEpoch;
    return {
      placement,
      minIsr: minInSyncOf(settings, placement),
      racks: rackPolicyOf(image, settings),
      uncleanAllowed: settings.uncleanLeaderElectionEnable,
      isLive: (id) => {
        const broker = image.brokers.get(id);
        return broker?.fenced === false && !broker.shuttingDown;
      },
      progress: followsLeader ? follower.replica.progress : 'unanswered',
      nowMs: this.#deps.clock.monotonicMs(),
    };
  }
}

/**
 * Returns the log end offset and the leader epoch of the last record. That can be older than the
 * log's latest epoch, because this replica may since have led without writing any records.
 */
function endOfRecords({
  epochEntries,
  localLogStartOffset,
  logEndOffset,
}: PartitionLog): ReportedLogPosition {
  const last = epochEntries.findLast(({ startOffset }) => startOffset < logEndOffset);
  const isEmpty = logEndOffset === localLogStartOffset;
  return {
    lastEpoch: last === undefined || isEmpty ? NO_LEADER_EPOCH : last.epoch,
    endOffset: logEndOffset,
  };
}
