/**
 * Replicates one partition on a follower. It passes the leader's messages to the state machine
 * `FollowerReplica`, and carries out the resulting appends, truncations and subscriptions.
 */
import { errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { LogError, isSpaceOrDescriptorShortage } from '@relevo/log/files/log-error';
import type { EpochEnd } from '@relevo/replication/divergence';
import type { FollowerEffect } from '@relevo/replication/follower-replica';
import type { LeaderPart } from '@relevo/rpc/gen/cluster/replication';
import {
  appendFromLeader,
  totalBatchBytes,
  isCorruptBatchError,
  canAppendReplicatedBatchesNow,
  prepareFollowerLogForAppend,
  mayLackTransactionMarkers,
  mayLackTombstones,
} from './leader-parts.ts';
import type { FollowerRole, Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import type {
  FollowerToLeaderOutbox,
  FollowerToLeaderOutboxDeps,
} from './follower-to-leader-outbox.ts';

/** Delay before fetching batches again for which the disk had no room. */
const DISK_FULL_RETRY_MS = 5_000;

export interface FollowerPartitionReplicatorDeps extends FollowerToLeaderOutboxDeps {
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
}

/** The connection to the partition's leader: the subset of `FollowerReplicationConnection` that is needed here. */
interface Link {
  readonly leaderId: BrokerId;
  readonly deps: FollowerPartitionReplicatorDeps;
  readonly outbox: FollowerToLeaderOutbox;
  find(partition: Partition): FollowerPartitionReplicator | undefined;
  byHandle(handle: number): FollowerPartitionReplicator | undefined;
  newHandle(followed: FollowerPartitionReplicator): number;
  dropHandle(followed: FollowerPartitionReplicator): void;
  leave(followed: FollowerPartitionReplicator): void;
  retryLater(followed: FollowerPartitionReplicator): void;
}

export class FollowerPartitionReplicator {
  readonly partition: Partition;
  readonly role: FollowerRole;
  /** The number that identifies this subscription on the current stream; 0 if not subscribed. */
  handle = 0;
  readonly #link: Link;
  /** The leader's local log start offset, from its latest message. */
  #leaderStart: Offset;
  /** The last append or sync failed because the disk is full, and this was logged. */
  #isDiskFull = false;
  /** The last batches were damaged, and this was logged. */
  #gotDamage = false;
  /** Data from the leader that is buffered until the log can append, for example until its files are created. */
  #buffered: LeaderPart[] | undefined;

  constructor(partition: Partition, role: FollowerRole, link: Link) {
    this.partition = partition;
    this.role = role;
    this.#link = link;
    this.#leaderStart = partition.localLogStartOffset;
  }

  /** Ends the subscription, because its stream is down. */
  detach(): void {
    this.partition.wake();
    this.handle = 0;
    this.#buffered = undefined;
    this.role.replica.detach(this.#link.deps.clock.monotonicMs());
  }

  /** Called after an fsync of the follower's log. Reports the new durable end offset to the leader. */
  synced(): void {
    const { partition } = this;
    const { replica } = this.role;
    if (replica.phase === 'following') {
      this.#followStart();
      this.#acknowledge();
    } else if (
      replica.phase === 'preparing' &&
      partition.log.syncedEndOffset === partition.logEndOffset
    ) {
      if (partition.log.needsCheck) return this.#checkFiles();
      const position = { lastEpoch: partition.lastEpoch, endOffset: partition.logEndOffset };
      this.perform(replica.onPrepared(position, this.#link.deps.clock.monotonicMs()));
    }
  }

  /** Checks that a long-idle log's files are still intact, before its end offset is reported to the leader. */
  #checkFiles(): void {
    const { partition, role } = this;
    // Afterwards, notify the partition's current `FollowerPartitionReplicator`: a leader change may replace this
    // one.
    partition.log.prepareForAppends().then(
      () => this.#link.find(partition)?.synced(),
      (error: unknown) => {
        if (!(error instanceof LogError)) throw error;
        if (role.replica.phase !== 'preparing') return;
        this.#retryAfterLogError(error, 'cannot check the log');
        this.#link.retryLater(this);
      },
    );
  }

  /**
   * Handles an fsync that failed on a full disk: unsubscribes from the leader, and retries later.
   * Otherwise the leader and its producers would keep waiting for this follower's acknowledgement.
   */
  syncRefused(error: LogError): void {
    if (this.role.replica.phase !== 'following') return;
    this.dropBuffered();
    this.#retryAfterLogError(error, 'cannot sync what the leader sent');
    this.#link.retryLater(this);
  }

  #acknowledge(): void {
    if (this.#link.byHandle(this.handle) === this) this.#link.outbox.acknowledge(this);
  }

  #followStart(): void {
    this.#link.deps.starts.follow(this.partition, this.#leaderStart, () => this.#acknowledge());
  }

  /**
   * Buffers data from the leader if the log cannot append it yet, and returns true if so. The log
   * may first have to create its files, or to note on disk that the leader's batches are compacted
   * and so may have offset gaps.
   */
  bufferIfNotReady(part: LeaderPart): boolean {
    if (this.#buffered !== undefined) {
      this.#buffered.push(part);
      return true;
    }
    const { log } = this.partition;
    if (part.batches.length === 0 || canAppendReplicatedBatchesNow(log, part)) return false;
    this.partition.wake();
    const held = [part];
    this.#buffered = held;
    const { handle } = this;
    const isCurrent = (): boolean =>
      this.#buffered === held && this.#link.byHandle(handle) === this;
    prepareFollowerLogForAppend(log, held).then(
      () => {
        if (isCurrent()) this.#appendBuffered(handle, held);
      },
      (error: unknown) => {
        if (!isCurrent()) return;
        this.dropBuffered();
        if (!(error instanceof LogError)) throw error;
        this.#retryAfterLogError(error, 'cannot prepare the log');
        this.#link.retryLater(this);
      },
    );
    return true;
  }

  /**
   * Discards the leader's data that is buffered for the partition, and returns its flow-control
   * credit to the leader.
   */
  dropBuffered(): void {
    if (this.#buffered !== undefined) this.#link.outbox.giveCredit(totalBatchBytes(this.#buffered));
    this.#buffered = undefined;
  }

  #appendBuffered(handle: number, held: readonly LeaderPart[]): void {
    this.#buffered = undefined;
    for (const part of held) {
      // Skip the remaining data if handling an earlier part has ended the subscription.
      if (this.#link.byHandle(handle) === this) this.receive(part);
    }
    this.#link.outbox.giveCredit(totalBatchBytes(held));
  }

  receive(part: LeaderPart): void {
    const { partition, role } = this;
    const effect = role.replica.receive(
      {
        // Safe casts: the epochs and offsets come from this epoch's leader, and the log checks
        // batches before appending.
        leaderEpoch: part.leaderEpoch as LeaderEpoch,
        error: errorCodeFromWireNumber(part.error),
        highWatermark: part.highWatermark as Offset,
        localLogStartOffset: part.logStartOffset as Offset,
        logEndOffset: part.logEndOffset as Offset | undefined,
        isUnconfirmed: part.isUnconfirmed,
        diverging: part.diverging as EpochEnd | undefined,
        hasBatches: part.batches.length > 0,
        mayLackMarkers:
          mayLackTransactionMarkers(partition.log, part) ||
          (role.isNew && mayLackTombstones(partition.log, part)),
      },
      partition,
      this.#link.deps.clock.monotonicMs(),
    );
    partition.followerMoved(role);
    if (part.hasLess) partition.state.leaderIsBehind(this.#link.leaderId);
    if (role.replica.phase === 'following') {
      this.#leaderStart = part.logStartOffset as Offset;
      this.#followStart();
    }
    if (effect.kind === 'append') this.#append(part);
    else this.perform(effect, part.producers);
    if (role.replica.phase === 'refused') this.#link.retryLater(this);
  }

  #append(part: LeaderPart): void {
    const { partition, role } = this;
    try {
      const { leaderEpoch } = role.replica;
      const { log } = partition;
      log.producers.learnAges(part.ages);
      log.learnArrivals(part.arrivals);
      try {
        appendFromLeader(log, part.batches, this.#link.deps.clock.wallMs(), leaderEpoch);
      } finally {
        // The leader also sends how long ago the batches were written, which decides when producer
        // ids expire. Discard that for offsets beyond the log end, which other batches may yet get.
        if (part.ages.length > 0) log.producers.history?.truncateTo(log.logEndOffset);
      }
      partition.requestSync();
      this.#link.deps.followerReads?.appended(partition, role, part.batches.length);
      this.#isDiskFull = false;
      this.#gotDamage = false;
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      if (isCorruptBatchError(error)) this.#link.outbox.reportDamage(this);
      // Some of the batches may have been appended and others not, so continuing would leave a gap.
      this.#retryAfterLogError(error, 'cannot append what the leader sent');
    }
  }

  /** The log could not append, sync or truncate. Tries again, after a delay if the disk is full. */
  #retryAfterLogError(error: LogError, what: string): void {
    const { partition, role } = this;
    const isFull = isSpaceOrDescriptorShortage(error);
    role.replica.appendFailed(this.#link.deps.clock.monotonicMs(), isFull ? DISK_FULL_RETRY_MS : 0);
    if (isFull) this.#link.leave(this);
    else this.#link.dropHandle(this);
    // A full disk is logged once for each partition, not at each retry.
    if (isFull && this.#isDiskFull) return;
    this.#isDiskFull = isFull;
    const facts = {
      partition: partition.name,
      leader: this.#link.leaderId,
      why: errorMessageOf(error),
    };
    if (!isCorruptBatchError(error)) this.#link.deps.logger.error(what, facts);
    // Warn of damaged batches only once, until intact ones arrive. The leader checks its own log
    // for the damage, and logs the result.
    else if (!this.#gotDamage)
      this.#link.deps.logger.warn(
        'the leader sent damaged records: reported this to the leader',
        facts,
      );
    this.#gotDamage = isCorruptBatchError(error);
  }

  /**
   * Performs an action that the follower's state machine has asked for, such as a truncation.
   * `producers` is the leader's producer state, needed if the log is emptied to begin at the
   * leader's log start.
   */
  perform(effect: FollowerEffect, producers?: Uint8Array): void {
    const { partition, role } = this;
    switch (effect.kind) {
      case 'none':
      case 'append':
        return;
      case 'sync':
        this.#link.outbox.dropAcknowledgement(this);
        // Request an fsync. It calls `this.synced()` once the log is durable, possibly at once.
        partition.requestSync();
        return;
      case 'subscribe':
        this.dropBuffered();
        this.handle = this.#link.newHandle(this);
        this.#link.outbox.subscribe(this, effect.position);
        this.#link.retryLater(this);
        return;
      case 'truncate':
      case 'restart': {
        if (!this.#truncate(effect, producers)) return;
        const next = role.replica.truncated(partition.logEndOffset);
        partition.followerMoved(role);
        this.perform(next);
        return;
      }
      case 'ownDamage':
        partition.fail(
          `the leader epochs in the log are damaged at offset ${effect.at}, below the high watermark ` +
            `${effect.highWatermark}: the leader, broker ${this.#link.leaderId}, has other epochs for these records`,
          true,
        );
        return;
      case 'leaderLacks':
        this.#refuseToTruncate(effect);
    }
  }

  /**
   * The leader has lost committed records. Goes offline instead of truncating, and keeps the local
   * log.
   */
  #refuseToTruncate({ to, highWatermark }: Extract<FollowerEffect, { kind: 'leaderLacks' }>): void {
    const { partition } = this;
    const reason =
      `the leader, broker ${this.#link.leaderId}, asks to truncate from ${partition.logEndOffset} to ${to}, ` +
      `below the high watermark ${highWatermark}: it has lost committed records`;
    const advice =
      `check the disk of broker ${this.#link.leaderId}; the log here is kept unchanged. Restore the lost files ` +
      `there, and restart this broker. If they cannot be restored: stop broker ${this.#link.leaderId}, set ` +
      'unclean.leader.election.enable=true on the topic, and restart this broker';
    partition.fail(reason, false, advice);
  }

  /**
   * Truncates or restarts the log as `effect` says. Returns false if the log has failed, or if this
   * will be tried again.
   */
  #truncate(
    effect: Extract<FollowerEffect, { kind: 'truncate' | 'restart' }>,
    producers: Uint8Array | undefined,
  ): boolean {
    const { partition, role } = this;
    const from = partition.logEndOffset;
    try {
      if (effect.kind === 'truncate') partition.log.truncateTo(effect.to);
      else partition.log.truncateFullyAndStartAt(effect.at, producers);
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      this.#retryAfterLogError(error, 'cannot truncate to follow the leader');
      return false;
    }
    this.#link.deps.metrics.truncations.add(1);
    this.#link.deps.logger.info('truncated to follow the leader', {
      partition: partition.name,
      leader: this.#link.leaderId,
      leaderEpoch: role.replica.leaderEpoch,
      from,
      to: partition.logEndOffset,
    });
    return true;
  }
}
