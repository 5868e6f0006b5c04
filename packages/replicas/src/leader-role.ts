/** A partition leader's state for one leader epoch: unacknowledged appends, and the streams to its followers. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Clock } from '@relevo/base/ports';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { LeaderReplica } from '@relevo/replication/leader-replica';
import { ProducePurgatory } from '@relevo/replication/purgatory';
import type { AppendOutcome, DiskFullWriteBlock } from './partition-io.ts';
import { VerificationGuards } from './verification-guards.ts';

/** An appended batch that is not answered yet. */
export interface WaitingAppend {
  readonly baseOffset: Offset;
  /** The leader epoch under which the batch was written; for a duplicate, that of the original. */
  readonly leaderEpoch: LeaderEpoch;
  readonly logAppendTimeMs: number;
  /** If the batch is a duplicate, the timestamp of the original; else undefined. */
  readonly repeatedTimestampMs: number | undefined;
  readonly done: (outcome: AppendOutcome) => void;
}

/** A follower's stream, to which a leader pushes its appends. */
export interface FollowerSubscriber {
  appended(batch: Uint8Array, baseOffset: Offset, nextOffset: Offset): void;
  boundsMoved(): void;
  /** This broker no longer leads the partition, or its log is gone. */
  ended(error: ErrorCode): void;
}

/** The members of `Partition` that its leader role uses. */
interface Owner {
  readonly name: string;
  readonly logStartOffset: Offset;
  readonly highWatermark: Offset;
  readonly leader: LeaderRole | undefined;
  requestSync(): void;
}

interface LeaderRoleDeps {
  readonly clock: Clock;
  readonly latency: ExcessClientLatencyMonitor;
}

/**
 * A placeholder for the unknown size of the uncommitted records that a new leader inherits. It is
 * so large that committing them satisfies the minimum size of any waiting fetch.
 */
const UNKNOWN_BYTES = 2 ** 40;

export class LeaderRole {
  readonly replica: LeaderReplica;
  /** Appends with acks=all that wait for the high watermark to pass them. */
  readonly waitingForAll: ProducePurgatory<WaitingAppend> = new ProducePurgatory();
  /** Appends with acks=1 or acks=0 that wait for the leader's own fsync. */
  readonly waitingForLocalSync: ProducePurgatory<WaitingAppend> = new ProducePurgatory();
  readonly subscribers: Set<FollowerSubscriber> = new Set();
  /** The durable local log start offset of each follower that has reported one. */
  readonly followerStarts: Map<BrokerId, Offset> = new Map();
  /** An append was refused because the disk is full. */
  hasFullDisk = false;
  /** Set while full disks, here or on followers, block writes to the partition. */
  shortage: DiskFullWriteBlock | undefined;
  /** The total size of the batches appended in this leadership. */
  appendedBytes = 0;
  /** When this leader last asked to resign, as long as that request may still take effect. */
  resignedMs?: number | undefined;
  /** When acks=all appends were first seen waiting after contact with the controller was lost. They fail soon after. */
  leaselessSinceMs: number | undefined;
  readonly #partition: Owner;
  /** Sizes of appended batches that are not committed yet. */
  readonly #uncommitted: ProducePurgatory<number> = new ProducePurgatory();
  readonly #deps: LeaderRoleDeps;
  /**
   * The end offset of the uncommitted batch whose commit latency is being measured, or 0. One batch
   * is timed at a time, from its append at `#timedMs`.
   */
  #timedEnd = 0;
  #timedMs = 0;
  #guards: VerificationGuards | undefined;

  constructor(partition: Owner, replica: LeaderReplica, deps: LeaderRoleDeps) {
    this.#deps = deps;
    this.#partition = partition;
    this.replica = replica;
    const end = replica.logEndOffset;
    if (end > partition.highWatermark) this.#uncommitted.add(end, Infinity, UNKNOWN_BYTES);
  }

  get guards(): VerificationGuards {
    return (this.#guards ??= new VerificationGuards());
  }

  /** Whether this leader is idle: no append, ISR change or resignation is pending, and no disk is full. */
  get hasNoPendingWork(): boolean {
    const isTroubled =
      this.hasFullDisk || this.shortage !== undefined || this.resignedMs !== undefined;
    const waiting = this.waitingForAll.size + this.waitingForLocalSync.size;
    return !isTroubled && waiting === 0 && this.replica.isIdle;
  }

  /** The leader has appended `batch`; it is not synced or answered yet. */
  appended(batch: Uint8Array, base: Offset, next: Offset, nowMs: number): void {
    this.replica.appended(next, nowMs);
    this.appendedBytes += batch.length;
    if (this.#timedEnd === 0) {
      this.#timedEnd = next;
      this.#timedMs = nowMs;
    }
    this.#uncommitted.add(next, Infinity, batch.length);
    for (const subscriber of this.subscribers) subscriber.appended(batch, base, next);
    this.#partition.requestSync();
  }

  /**
   * Acknowledges the waiting appends whose `acks` is already satisfied. Call it after adding one
   * that wrote nothing, such as a duplicate, because no later fsync or replication may come to
   * complete it.
   */
  acknowledgeSatisfied(): void {
    this.waitingForAll.takeUpTo(this.replica.highWatermark, this.#acknowledge);
    this.waitingForLocalSync.takeUpTo(this.replica.syncedEndOffset, this.#acknowledge);
  }

  /** Call it when the leader's log is fsynced up to offset `end`. Returns whether the high watermark advanced. */
  synced(end: Offset): boolean {
    const moved = this.replica.synced(end);
    this.waitingForLocalSync.takeUpTo(end, this.#acknowledge);
    return moved;
  }

  /** Handles an advance of the high watermark. Returns the bytes of the newly committed batches. */
  committed(highWatermark: Offset): number {
    this.waitingForAll.takeUpTo(highWatermark, this.#acknowledge);
    if (this.#timedEnd > 0 && highWatermark >= this.#timedEnd) {
      const nowMs = this.#deps.clock.monotonicMs();
      this.#deps.latency.observe(nowMs - this.#timedMs, nowMs);
      this.#timedEnd = 0;
    }
    let bytes = 0;
    this.#uncommitted.takeUpTo(highWatermark, (size) => (bytes += size));
    this.boundsMoved();
    return bytes;
  }

  /**
   * Tells the followers that the log start or the high watermark has changed, or that the leader's
   * log is now verified: known to have lost no acknowledged records.
   */
  boundsMoved(): void {
    for (const subscriber of this.subscribers) subscriber.boundsMoved();
  }

  /** Answers the appends whose timeout has passed. */
  expire(nowMs: number): void {
    const timedOut = (waiting: WaitingAppend): void => this.#refuse(waiting, 'REQUEST_TIMED_OUT');
    this.waitingForAll.expire(nowMs, timedOut);
    this.waitingForLocalSync.expire(nowMs, timedOut);
  }

  /** Refuses the appends that wait for followers, so that their producers look for another leader. */
  refuseWaitingAppends(): void {
    this.waitingForAll.drain((waiting) => this.#refuse(waiting, 'NOT_LEADER_OR_FOLLOWER'));
  }

  /**
   * Ends the leadership: refuses all waiting appends and ends the followers' subscriptions with
   * `error`.
   */
  end(error: ErrorCode): void {
    const refuse = (waiting: WaitingAppend): void => this.#refuse(waiting, error);
    this.waitingForAll.drain(refuse);
    this.waitingForLocalSync.drain(refuse);
    for (const subscriber of this.subscribers) subscriber.ended(error);
  }

  readonly #acknowledge = (waiting: WaitingAppend, endOffset: Offset): void => {
    const { baseOffset, leaderEpoch, logAppendTimeMs, repeatedTimestampMs, done } = waiting;
    done({
      kind: 'appended',
      baseOffset,
      leaderEpoch,
      logAppendTimeMs,
      repeatedTimestampMs,
      logStartOffset: this.#partition.logStartOffset,
      syncedOn: this.#partition.leader?.replica.replicasSyncedTo(endOffset) ?? [],
    });
  };

  #refuse({ done }: WaitingAppend, code: ErrorCode): void {
    const message = `${this.#partition.name}: ${AFTER_APPEND[code] ?? ERROR_CODE_TABLE[code].meaning}`;
    done({ kind: 'refused', code, message, written: 'unknown' });
  }
}

/**
 * The messages for errors that occur after the append: the batch is in this log, but may be lost
 * later.
 */
const AFTER_APPEND: Partial<Record<ErrorCode, string>> = {
  NOT_LEADER_OR_FOLLOWER:
    'leadership moved while the batch was being replicated: the outcome is unknown; send it ' +
    'again with the same sequence',
  REQUEST_TIMED_OUT:
    'the in-sync replicas did not confirm the batch in time: the outcome is unknown; send it ' +
    'again with the same sequence',
  SHUTTING_DOWN:
    'the broker stopped while the batch was being replicated: the outcome is unknown; send it ' +
    'again with the same sequence',
  STORAGE_ERROR: 'the log failed while the batch was being written: the outcome is unknown',
};
