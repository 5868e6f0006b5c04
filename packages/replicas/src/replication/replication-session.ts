/**
 * The leader's end of one follower's stream, for all partitions that the follower replicates from
 * this broker.
 *
 * The session tracks up to which offset each partition was *sent*. If a new batch starts exactly
 * there, it is sent from memory at the end of the event-loop turn. Otherwise the partition is
 * *behind*: it waits in a queue and is read from the log piece by piece, taking turns with others.
 * The follower's flow-control credit and the transport's back-pressure limit what is sent. Replicas
 * that a reassignment adds are also throttled, by `ReassignmentThrottle`.
 *
 * The high watermark and log start offset are sent along with batches. If there is no batch to
 * send, a follower that serves clients gets them at once. Other followers get them a little later,
 * which is safe because a newly elected leader works out the high watermark itself.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, TimerHandle } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import { leaderMessage, leaderPart } from '@relevo/rpc/gen/cluster/replication';
import type {
  DivergingEpoch,
  LeaderMessage,
  LeaderPart,
} from '@relevo/rpc/gen/cluster/replication';
import { baseOffsetAt, offsetAfterBatchAt, batchSizeAt } from '@relevo/record/batch-header';
import { endOffsetOf } from '@relevo/record/validate';
import type { LeaderRole, FollowerSubscriber } from '../leader-role.ts';
import type { Partition } from '../partition.ts';
import { ReassignmentThrottle } from './reassignment-throttle.ts';
import type { ReassignmentThrottleDeps, ThrottledReplicaCopy } from './reassignment-throttle.ts';
import type { LogRepairs } from '../integrity/log-repairs.ts';

/** Target size of a message; a single larger batch is sent alone. */
export const REPLICATION_MESSAGE_TARGET_BYTES: number = 1024 * 1024;
/** Bytes read from the log at a time for a follower that is behind. */
export const FOLLOWER_CATCH_UP_READ_BYTES: number = 1024 * 1024;
/** Upper limit of a follower's flow-control credit, in bytes. */
const CREDIT_MAX = 256 * 1024 * 1024;
/** The most concurrent log reads for the partitions that are behind on one follower's stream. */
const READS_AT_ONCE = 2;
/** Limits for the log reads that are started for one follower in one event-loop turn: count and total bytes. */
const READS_PER_TURN = 200;
const READ_BYTES_PER_TURN = 4 * FOLLOWER_CATCH_UP_READ_BYTES;
/**
 * A new high watermark is normally sent to the follower along with the next batch. If no batch
 * comes, it is sent alone after at least this delay. The delay grows with the number of recent high
 * watermark changes.
 */
const WATERMARK_DELAY_MS = 5;
const WATERMARK_DELAY_MS_EACH = 10;
const WATERMARK_DELAY_MS_MAX = 200;
/** Interval of keep-alives on an idle stream. */
const ALIVE_INTERVAL_MS = 1_000;
/**
 * After a replication stream is silent for this long, the follower connects again, and the leader
 * redirects no more clients to it.
 */
export const REPLICATION_IDLE_TIMEOUT_MS: number = 3 * ALIVE_INTERVAL_MS;

const NOTHING: Uint8Array = new Uint8Array(0);
const NO_GAPS = 0;
const NO_AGES: LeaderPart['ages'] = [];
const NO_ARRIVALS: LeaderPart['arrivals'] = [];

const arrivalsOf = ({ log }: Partition, batches: Uint8Array): LeaderPart['arrivals'] =>
  batches.length === 0 || log.arrivals.isEmpty
    ? NO_ARRIVALS
    : log.arrivals.within(baseOffsetAt(batches), endOffsetOf(batches) ?? 0);

export interface ReplicationSessionDeps extends ReassignmentThrottleDeps {
  readonly repairs: Pick<LogRepairs, 'cannotCopy'>;
  readonly stream: RpcStreamSender<LeaderMessage>;
}

/** A follower's subscription to one partition, on its replication stream from this leader. */
export class FollowerSubscription implements FollowerSubscriber, ThrottledReplicaCopy {
  readonly session: ReplicationSession;
  readonly handle: number;
  readonly partition: Partition;
  readonly leaderEpoch: LeaderEpoch;
  readonly role: LeaderRole;
  /** The end offset of the batches sent, or about to be sent. */
  sent: Offset;
  /** Whether the follower must catch up from the log: a read for it is queued or running. */
  isBehind = false;
  watermarkSent = -1;
  startSent = -1;
  verifiedSent = false;
  /**
   * The first offset that the follower serves to clients; undefined if it serves none. See
   * `FollowerPosition`.
   */
  readableFrom: number | undefined;
  hasEnded = false;
  earnedBytes = 0;
  pieceBytes: number | undefined;

  constructor(
    session: ReplicationSession,
    handle: number,
    partition: Partition,
    role: LeaderRole,
    sent: Offset,
  ) {
    this.session = session;
    this.handle = handle;
    this.partition = partition;
    this.leaderEpoch = role.replica.leaderEpoch;
    this.role = role;
    this.sent = sent;
  }

  appended(batch: Uint8Array, baseOffset: Offset, nextOffset: Offset): void {
    if (!this.isBehind && this.sent === baseOffset && this.session.mayPush(batch.length)) {
      this.sent = nextOffset;
      this.session.push(this, batch);
    } else {
      this.session.copies.creditProducedBytes(this, batch.length);
      this.session.behind(this);
    }
  }

  boundsMoved(): void {
    this.session.boundsMoved(this);
  }

  ended(error: ErrorCode): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.session.refuse(this.handle, this.leaderEpoch, error);
  }
}

export class ReplicationSession {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  readonly copies: ReassignmentThrottle<FollowerSubscription>;
  /** Whether the follower's disk is full, as it has last reported. See `DiskFullness`. */
  isDiskFull = false;
  isReserveUsed = false;
  /** The follower's last message arrived at this time. */
  lastMessageMs = 0;
  readonly #deps: ReplicationSessionDeps;
  readonly #subscriptions = new Map<number, FollowerSubscription>();
  readonly #byPartition = new Map<Partition, FollowerSubscription>();
  /** The partitions whose logs the follower will be asked to open first, because clients are waiting for them. */
  readonly #awaited = new Set<Partition>();
  #credit = 0;
  #blocked = false;
  #closed = false;
  /** The per-partition entries that are collected for the next message to the follower. */
  #parts: LeaderPart[] = [];
  #partBytes = 0;
  /**
   * The current throttle for reassignments in bytes per second, to be sent in the next message to
   * the follower. It is 0 if that message carries no throttled batches.
   */
  #pace = 0;
  readonly #behind: FollowerSubscription[] = [];
  #reads = 0;
  readonly #watermarks = new Set<FollowerSubscription>();
  #watermarkTimer: TimerHandle | undefined;
  /** How often a high watermark or log start has moved since `#watermarkTimer` was set. */
  #watermarkMoves = 0;
  #watermarksNotBeforeMs = 0;
  #hasSentTime = false;
  #sentSinceKeepAlive = false;
  #keepAliveTimer: TimerHandle | undefined;

  constructor(brokerId: BrokerId, brokerEpoch: BrokerEpoch, deps: ReplicationSessionDeps) {
    this.brokerId = brokerId;
    this.brokerEpoch = brokerEpoch;
    this.#deps = deps;
    this.copies = new ReassignmentThrottle(brokerId, deps, (subscription) => {
      this.#behind.push(subscription);
      deps.turn.defer(this.#continueCatchUp);
    });
    this.#keepAlive();
  }

  subscription(handle: number): FollowerSubscription | undefined {
    return this.#subscriptions.get(handle);
  }

  /**
   * The offset up to which the partition was sent; undefined if the follower has not subscribed.
   */
  sentOf(partition: Partition): Offset | undefined {
    return this.#byPartition.get(partition)?.sent;
  }

  /** Returns the first offset that the follower serves to clients, or undefined if it serves none or is silent. */
  readableFrom(partition: Partition): number | undefined {
    const isHeard =
      this.#deps.clock.monotonicMs() - this.lastMessageMs < REPLICATION_IDLE_TIMEOUT_MS;
    return isHeard ? this.#byPartition.get(partition)?.readableFrom : undefined;
  }

  /**
   * Subscribes the follower to a partition, and starts sending it the records from offset `from`.
   * The follower's log must end there, and be a prefix of the leader's log.
   */
  add(handle: number, partition: Partition, role: LeaderRole, from: Offset): FollowerSubscription {
    this.drop(handle);
    this.unsubscribe(partition);
    const subscription = new FollowerSubscription(this, handle, partition, role, from);
    this.#subscriptions.set(handle, subscription);
    this.#byPartition.set(partition, subscription);
    role.subscribers.add(subscription);
    if (partition.logEndOffset > from) this.behind(subscription);
    else this.#queue(subscription, NOTHING);
    return subscription;
  }

  /**
   * Stops replicating the partition to this follower. Returns the partition's leader state under
   * which the follower had subscribed, or undefined if it had no subscription.
   */
  unsubscribe(partition: Partition): LeaderRole | undefined {
    const subscription = this.#byPartition.get(partition);
    if (subscription === undefined) return undefined;
    this.drop(subscription.handle);
    return subscription.role;
  }

  drop(handle: number): void {
    const subscription = this.#subscriptions.get(handle);
    if (subscription === undefined) return;
    this.#subscriptions.delete(handle);
    this.#byPartition.delete(subscription.partition);
    subscription.hasEnded = true;
    subscription.role.subscribers.delete(subscription);
    this.#watermarks.delete(subscription);
  }

  /** Ends the subscription and tells the follower why. */
  refuse(handle: number, leaderEpoch: number, error: ErrorCode): void {
    this.drop(handle);
    this.#put(leaderPart({ handle, leaderEpoch, error: ERROR_CODE_TABLE[error].number }), 0);
  }

  /** Tells the follower that it has more records than this broker, which has stopped leading. */
  leaderIsBehind(handle: number, leaderEpoch: number): void {
    const error = ERROR_CODE_TABLE.NOT_LEADER_OR_FOLLOWER.number;
    this.#put(leaderPart({ handle, leaderEpoch, error, hasLess: true }), 0);
  }

  /**
   * Tells the follower to start its log anew at the leader's local log start offset, because
   * retention has deleted the records that it needs next.
   */
  restartFollower(handle: number, leaderEpoch: number, { log }: Partition): void {
    const overtaken = this.#subscriptions.get(handle);
    if (overtaken !== undefined) this.copies.onOvertakenByRetention(overtaken);
    this.drop(handle);
    const { localLogStartOffset } = log;
    const producers = log.producersBelow(localLogStartOffset);
    const error = ERROR_CODE_TABLE.OFFSET_OUT_OF_RANGE.number;
    this.#put(
      leaderPart({ handle, leaderEpoch, error, logStartOffset: localLogStartOffset, producers }),
      producers.length,
    );
  }

  diverging(handle: number, leaderEpoch: number, from: DivergingEpoch): void {
    this.#put(leaderPart({ handle, leaderEpoch, diverging: from }), 0);
  }

  askFor(partition: Partition): void {
    if (this.#byPartition.has(partition) || this.#blocked) return;
    this.#awaited.add(partition);
    this.#deps.turn.defer(this.#sendAwaited);
  }

  readonly #sendAwaited = (): void => {
    const awaited = [...this.#awaited].map(({ topicId, number }) => ({
      topicId,
      partition: number,
    }));
    this.#awaited.clear();
    if (!this.#closed && !this.#deps.stream.send(leaderMessage({ awaited }))) this.#blocked = true;
  };

  addCredit(bytes: number): void {
    this.#credit = Math.min(this.#credit + bytes, CREDIT_MAX);
    if (this.#behind.length > 0) this.#deps.turn.defer(this.#continueCatchUp);
  }

  drained(): void {
    this.#blocked = false;
    if (this.#behind.length > 0) this.#deps.turn.defer(this.#continueCatchUp);
  }

  close(): void {
    this.#closed = true;
    for (const handle of [...this.#subscriptions.keys()]) this.drop(handle);
    this.copies.close();
    this.#behind.length = 0;
    this.#parts = [];
    this.#watermarkTimer?.cancel();
    this.#keepAliveTimer?.cancel();
  }

  // ------------------------------------------------------------------------------ pushing

  mayPush(bytes: number): boolean {
    return !this.#closed && !this.#blocked && this.#credit >= bytes;
  }

  push(subscription: FollowerSubscription, batch: Uint8Array): void {
    this.#credit -= batch.length;
    this.#queue(subscription, batch);
  }

  behind(subscription: FollowerSubscription): void {
    if (subscription.isBehind || subscription.hasEnded) return;
    subscription.isBehind = true;
    this.copies.add(subscription);
  }

  /**
   * Adds the batches and the partition's current offsets to the next message. Compaction may have
   * left gaps below `gapsBelow`; see `LeaderPart`.
   */
  #queue(
    subscription: FollowerSubscription,
    batches: Uint8Array,
    gapsBelow = NO_GAPS,
    ages = NO_AGES,
  ): void {
    const { partition, handle, leaderEpoch } = subscription;
    const { highWatermark, localLogStartOffset } = partition;
    const { isVerified } = partition.state;
    const isFirst = subscription.watermarkSent < 0;
    subscription.watermarkSent = highWatermark;
    subscription.startSent = localLogStartOffset;
    subscription.verifiedSent = isVerified;
    this.#watermarks.delete(subscription);
    this.#put(
      {
        handle,
        leaderEpoch,
        error: 0,
        highWatermark,
        logStartOffset: localLogStartOffset,
        diverging: undefined,
        producers: NOTHING,
        gapsBelow,
        markersRemovedBelow:
          gapsBelow === NO_GAPS
            ? NO_GAPS
            : Math.min(gapsBelow, partition.log.compaction.markersRemovedBelow),
        hasLess: false,
        isUnconfirmed: !isVerified,
        logEndOffset: isFirst ? partition.logEndOffset : undefined,
        ages,
        batches,
        arrivals: arrivalsOf(partition, batches),
      },
      batches.length,
    );
  }

  #put(part: LeaderPart, bytes: number): void {
    if (this.#closed) return;
    if (this.#partBytes > 0 && this.#partBytes + bytes > REPLICATION_MESSAGE_TARGET_BYTES)
      this.#flush();
    if (this.#parts.length === 0) this.#deps.turn.defer(this.#flush);
    this.#parts.push(part);
    this.#partBytes += bytes;
  }

  /** Returns the time for a message, or 0 if it was told since the last keep-alive was due. */
  #timeToSend(): number {
    if (this.#hasSentTime) return 0;
    this.#hasSentTime = true;
    return Math.floor(this.#deps.clock.wallMs());
  }

  readonly #flush = (): void => {
    if (this.#parts.length === 0 || this.#closed) return;
    const message = {
      hello: undefined,
      parts: this.#parts,
      pace: this.#pace,
      awaited: [],
      wallMs: this.#timeToSend(),
    };
    this.#deps.metrics.replicationBytesOut.add(this.#partBytes);
    this.#parts = [];
    this.#partBytes = 0;
    this.#pace = 0;
    this.#sentSinceKeepAlive = true;
    if (!this.#deps.stream.send(message)) this.#blocked = true;
  };

  // --------------------------------------------------------------------------- catching up

  readonly #continueCatchUp = (): void => {
    const creditBefore = this.#credit;
    for (let pieces = 0; pieces < READS_PER_TURN && this.#mayRead(); pieces++) {
      if (creditBefore - this.#credit >= READ_BYTES_PER_TURN) break;
      const subscription = this.#behind.shift();
      if (subscription !== undefined && !subscription.hasEnded) this.#readChunk(subscription);
    }
    if (this.#mayRead()) this.#deps.turn.defer(this.#continueCatchUp);
  };

  #mayRead(): boolean {
    return (
      this.#behind.length > 0 &&
      this.#reads < READS_AT_ONCE &&
      !this.#blocked &&
      !this.#closed &&
      this.#credit > 0
    );
  }

  #readChunk(subscription: FollowerSubscription): void {
    const { partition, sent, pieceBytes = FOLLOWER_CATCH_UP_READ_BYTES } = subscription;
    const limit = Math.min(FOLLOWER_CATCH_UP_READ_BYTES, pieceBytes, this.#credit);
    // Reserve flow-control credit for the most that the read can return. What it does not use is
    // given back afterwards.
    this.#credit -= limit;
    try {
      const batches = partition.log.read(sent, limit, partition.logEndOffset, true);
      if (!(batches instanceof Promise)) {
        this.#onChunkRead(subscription, batches, limit);
        return;
      }
      this.#reads += 1;
      batches.then(
        (bytes) => {
          this.#reads -= 1;
          this.#onChunkRead(subscription, bytes, limit);
          this.#continueCatchUp();
        },
        (error: unknown) => {
          this.#reads -= 1;
          this.#credit += limit;
          this.#readFailed(subscription, error);
          this.#continueCatchUp();
        },
      );
    } catch (error) {
      this.#credit += limit;
      this.#readFailed(subscription, error);
    }
  }

  #onChunkRead(subscription: FollowerSubscription, batches: Uint8Array, reserved: number): void {
    this.#credit += reserved;
    subscription.isBehind = false;
    if (subscription.hasEnded || this.#closed) return;
    // The follower returns credit only for the bytes that it receives.
    this.#credit -= batches.length;
    if (batches.length > 0) {
      const { gapsBelow, producers } = subscription.partition.log;
      const mayHaveGaps = subscription.sent < gapsBelow;
      subscription.sent = endOfRun(batches);
      this.#deps.metrics.replicationReReads.add(batches.length);
      this.#queue(subscription, batches, mayHaveGaps ? gapsBelow : NO_GAPS, producers.ages());
    }
    const pace = this.copies.chargeBytes(subscription, batches.length);
    if (pace > 0) this.#pace = pace;
    if (subscription.sent < subscription.partition.logEndOffset) this.behind(subscription);
  }

  #readFailed(subscription: FollowerSubscription, error: unknown): void {
    if (!(error instanceof LogError)) throw error;
    subscription.isBehind = false;
    if (subscription.hasEnded) return;
    const { handle, leaderEpoch, partition } = subscription;
    if (error.kind === 'outOfRange' && subscription.sent < partition.localLogStartOffset) {
      this.restartFollower(handle, leaderEpoch, partition);
    } else {
      if (error.kind === 'corrupt')
        this.#deps.repairs.cannotCopy(partition, this.brokerId, subscription.sent);
      this.refuse(handle, leaderEpoch, 'STORAGE_ERROR');
    }
  }

  // -------------------------------------------------------------- high watermarks, keep-alives

  boundsMoved(subscription: FollowerSubscription): void {
    if (subscription.readableFrom !== undefined && !this.#blocked)
      return this.#queue(subscription, NOTHING);
    this.#watermarks.add(subscription);
    this.#watermarkMoves++;
    if (this.#watermarkTimer !== undefined) return;
    const { clock, timers } = this.#deps;
    const delayMs = Math.max(WATERMARK_DELAY_MS, this.#watermarksNotBeforeMs - clock.monotonicMs());
    this.#watermarkTimer = timers.after(delayMs, this.#sendWatermarks);
  }

  readonly #sendWatermarks = (): void => {
    this.#watermarkTimer = undefined;
    const pauseMs = Math.min(
      this.#watermarkMoves * WATERMARK_DELAY_MS_EACH,
      WATERMARK_DELAY_MS_MAX,
    );
    this.#watermarksNotBeforeMs = this.#deps.clock.monotonicMs() + pauseMs;
    this.#watermarkMoves = 0;
    for (const subscription of this.#watermarks) {
      const { watermarkSent, startSent, verifiedSent, partition } = subscription;
      const hasMoved =
        watermarkSent < partition.highWatermark || startSent < partition.localLogStartOffset;
      if (hasMoved || verifiedSent !== partition.state.isVerified)
        this.#queue(subscription, NOTHING);
    }
    this.#watermarks.clear();
  };

  readonly #keepAlive = (): void => {
    if (this.#closed) return;
    this.#hasSentTime = false;
    if (!this.#sentSinceKeepAlive)
      this.#deps.stream.send(leaderMessage({ wallMs: this.#timeToSend() }));
    this.#sentSinceKeepAlive = false;
    this.#keepAliveTimer = this.#deps.timers.after(ALIVE_INTERVAL_MS, this.#keepAlive);
  };

  /** Ends the stream with an error, for example because the follower has violated the protocol. */
  cancel(message: string): void {
    this.#deps.stream.cancel(new RpcError('INVALID_ARGUMENT', message));
    this.close();
  }
}

/** The offset after the last of these whole batches. */
function endOfRun(batches: Uint8Array): Offset {
  let at = 0;
  for (;;) {
    const size = batchSizeAt(batches, at);
    if (at + size >= batches.length) return offsetAfterBatchAt(batches, at);
    at += size;
  }
}
