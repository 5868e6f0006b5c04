/**
 * The follower's view of a partition in one leader epoch, without I/O.
 *
 *     phase        input                         next         effect
 *     detached     attach                        preparing    sync
 *     preparing    prepared                      subscribing  subscribe
 *     subscribing  answer without error          following    append | none
 *     subscribing  deadline                      preparing    sync (ask again)
 *     following    message without error         following    append | none
 *     subscribing, diverging epoch               truncating   truncate
 *      following   out of range                  truncating   restart
 *                  either, below the high        stopped      leaderLacks
 *                  watermark                                 or ownDamage
 *                  markers may be missing        truncating   restart
 *                  any other error               refused      none, until the deadline
 *     following    append failed                 refused      none, until the deadline
 *     truncating   truncated                     preparing    sync
 *     refused      deadline                      preparing    sync
 *     any          detach                        detached     none
 *     any          stop                          stopped      none
 *
 * `stopped` is final. Messages that arrive in another phase or have another leader epoch are
 * outdated and ignored. If an answer reports a diverging epoch, everything else in it is ignored
 * too. Each leader epoch needs a new object.
 */
import { assert } from '@relevo/base/assert';
import type { ErrorCode } from '@relevo/base/errors';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { truncationPoint } from './divergence.ts';
import type { EpochEnd, EpochHistory, ReportedLogPosition } from './divergence.ts';

export type FollowerPhase =
  | 'detached'
  | 'preparing'
  | 'subscribing'
  | 'following'
  | 'truncating'
  | 'refused'
  | 'stopped';

/**
 * How the follower's synced log compares with the log that the leader had when it accepted the
 * follower's subscription.
 *
 *     unanswered   the leader has not accepted a subscription, or the subscription has ended
 *     lacking      committed records are missing, or the leader runs a version that sends no log end
 *     copying      only uncommitted records are missing
 *     caughtUp     nothing is missing
 */
export type FollowerCatchUpStatus = 'unanswered' | 'lacking' | 'copying' | 'caughtUp';

/** What one message of the leader says about the partition. */
export interface LeaderReplicationUpdate {
  readonly leaderEpoch: LeaderEpoch;
  readonly error: ErrorCode;
  readonly highWatermark: Offset;
  readonly localLogStartOffset: Offset;
  /**
   * The leader's log end. It is sent only in the answer to a subscription, and not by older
   * brokers.
   */
  readonly logEndOffset?: Offset | undefined;
  /**
   * Whether the leader has yet to verify its log against the other replicas, and so may still find
   * that it has lost records. Default: false.
   */
  readonly isUnconfirmed?: boolean;
  readonly diverging: EpochEnd | undefined;
  readonly hasBatches: boolean;
  /**
   * Whether the leader may have compacted away a transaction marker or tombstone that this follower
   * has not fetched yet. The follower would then keep an open transaction or a deleted key forever,
   * so it must copy the log again from the start.
   */
  readonly mayLackMarkers?: boolean;
}

export type FollowerEffect =
  | { readonly kind: 'none' }
  /** Sync the whole log, then call `onPrepared`. */
  | { readonly kind: 'sync' }
  /** Subscribe at the leader with this position and the leader epoch. */
  | { readonly kind: 'subscribe'; readonly position: ReportedLogPosition }
  /** Append the message's batches, sync them, then call `synced`. */
  | { readonly kind: 'append' }
  /** Truncate the log to end at `to`, then call `truncated`. */
  | { readonly kind: 'truncate'; readonly to: Offset }
  /** Delete the whole log, start an empty one at `at`, then call `truncated`. */
  | { readonly kind: 'restart'; readonly at: Offset }
  /**
   * The leader does not have all committed records, and there was no unclean election: it has lost
   * records that were on its disk. Stop this replica and keep its log, which may be the last
   * complete one.
   */
  | { readonly kind: 'leaderLacks'; readonly to: Offset; readonly highWatermark: Offset }
  /**
   * This log and the leader's both have the committed offsets, but disagree on their leader epochs.
   * The epoch of a committed record never changes, so this log counts as corrupt. Copy it again
   * from the leader.
   */
  | { readonly kind: 'ownDamage'; readonly at: Offset; readonly highWatermark: Offset };

export interface FollowerReplicaInitialState {
  readonly leaderEpoch: LeaderEpoch;
  /** The last high watermark that this broker knew for the partition. */
  readonly highWatermark: Offset;
  readonly syncedEndOffset: Offset;
  /**
   * There was an unclean election after the epoch that this log last followed. Only then may the
   * leader lack committed records, and this log may be truncated below the high watermark.
   */
  readonly committedMayBeLost: boolean;
}

/** A follower subscribes to its leader again if the leader has not answered within this time. */
export const FOLLOWER_SUBSCRIBE_TIMEOUT_MS = 5_000;
export const FOLLOWER_REFUSED_RETRY_MIN_MS = 20;
export const FOLLOWER_REFUSED_RETRY_MAX_MS = 1_000;

const NONE: FollowerEffect = { kind: 'none' };
const SYNC: FollowerEffect = { kind: 'sync' };
const APPEND: FollowerEffect = { kind: 'append' };

export class FollowerReplica {
  readonly leaderEpoch: LeaderEpoch;
  readonly #committedMayBeLost: boolean;
  #phase: FollowerPhase = 'detached';
  #highWatermark: Offset;
  #leaderHighWatermark: Offset;
  #syncedEnd: Offset;
  #deadlineMs = Infinity;
  #refusals = 0;
  /** Whether the follower has fetched from this leader or emptied its log, and so can miss no transaction marker. */
  #getsAllMarkers = false;
  /** The leader's high watermark and log end, from its answer to the last subscription. */
  #answer: { readonly highWatermark: Offset; readonly logEndOffset: Offset } | undefined;
  #isLeaderConfirmed = false;
  #lostLeaderMs = -Infinity;

  constructor(start: FollowerReplicaInitialState) {
    this.leaderEpoch = start.leaderEpoch;
    this.#committedMayBeLost = start.committedMayBeLost;
    this.#highWatermark = start.highWatermark;
    this.#leaderHighWatermark = start.highWatermark;
    this.#syncedEnd = start.syncedEndOffset;
  }

  /**
   * Whether the leader has accepted this follower's subscription in this epoch. That shows that the
   * leader's log is open, and that the follower's log does not diverge from it.
   */
  get isSubscribed(): boolean {
    return this.#phase === 'following';
  }
  get progress(): FollowerCatchUpStatus {
    if (!this.isSubscribed) return 'unanswered';
    const answer = this.#answer;
    if (answer === undefined || this.#syncedEnd < answer.highWatermark) return 'lacking';
    return this.#syncedEnd < answer.logEndOffset ? 'copying' : 'caughtUp';
  }
  /** Whether this follower has fsynced all records up to the last high watermark that its leader has sent. */
  get hasCommitted(): boolean {
    return this.isSubscribed && this.#syncedEnd >= this.#leaderHighWatermark;
  }
  /** This log has caught up with a leader that is known to have all acknowledged records. */
  get isConfirmed(): boolean {
    return this.#isLeaderConfirmed && this.progress === 'caughtUp';
  }
  /**
   * When this follower lost its connection to the leader. -Infinity if it was not known to have all
   * committed records at that time, or if it has heard from the leader since.
   */
  get lostLeaderMs(): number {
    return this.#lostLeaderMs;
  }
  get phase(): FollowerPhase {
    return this.#phase;
  }
  /**
   * The minimum of the leader's high watermark and our durable end. Decreases only after an unclean
   * election, or when the log is copied again.
   */
  get highWatermark(): Offset {
    return this.#highWatermark;
  }
  get syncedEndOffset(): Offset {
    return this.#syncedEnd;
  }
  /** When to call `onDeadline` next; Infinity if not needed. */
  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  /** Call this when the stream to the leader has opened. Begins to prepare a subscription. */
  attach(): FollowerEffect {
    assert(this.#phase === 'detached', 'attach needs phase "detached"', { phase: this.#phase });
    return this.#prepare();
  }

  /** Call this when the stream to the leader has closed. Its messages are ignored from now on. */
  detach(nowMs: number): void {
    if (this.isConfirmed && this.hasCommitted) this.#lostLeaderMs = nowMs;
    if (this.#phase !== 'stopped') this.#enter('detached');
  }

  /**
   * Stops following for good: the leader epoch changed, the partition was deleted, or its log
   * failed.
   */
  stop(): void {
    this.#enter('stopped');
  }

  /**
   * Call this after a `sync` effect, when the whole log is durable. Returns the subscription to
   * send.
   */
  onPrepared(position: ReportedLogPosition, nowMs: number): FollowerEffect {
    assert(this.#phase === 'preparing', 'prepared needs phase "preparing"', { phase: this.#phase });
    this.#syncedEnd = position.endOffset;
    this.#enter('subscribing', nowMs + FOLLOWER_SUBSCRIBE_TIMEOUT_MS);
    return { kind: 'subscribe', position };
  }

  receive(
    said: LeaderReplicationUpdate,
    log: EpochHistory & ReportedLogPosition,
    nowMs: number,
  ): FollowerEffect {
    const listens = this.#phase === 'subscribing' || this.#phase === 'following';
    if (!listens || said.leaderEpoch !== this.leaderEpoch) return NONE;
    this.#lostLeaderMs = -Infinity;
    if (said.error === 'OFFSET_OUT_OF_RANGE') return this.#restart(said);
    if (said.error !== 'NONE') return this.#backOffSubscription(nowMs);
    if (said.diverging !== undefined) return this.#diverged(said.diverging, log);
    if (said.mayLackMarkers === true && !this.#getsAllMarkers)
      return this.#restartAt(said.localLogStartOffset);
    this.#getsAllMarkers ||= said.hasBatches;
    this.#isLeaderConfirmed = said.isUnconfirmed !== true;
    // Reset the retry backoff. If the message has batches, that is left until they are synced.
    if (!said.hasBatches) this.#refusals = 0;
    if (this.#phase === 'subscribing') this.#follow(said);
    if (said.highWatermark > this.#leaderHighWatermark) {
      this.#leaderHighWatermark = said.highWatermark;
      this.#advanceHighWatermark();
    }
    return said.hasBatches ? APPEND : NONE;
  }

  /**
   * The batches of the last message were not all appended, so later messages on the stream would
   * leave a gap. Subscribes again after a growing wait, at least `waitMinMs`.
   */
  appendFailed(nowMs: number, waitMinMs = 0): void {
    if (this.#phase !== 'stopped') this.#backOffSubscription(nowMs, waitMinMs);
  }

  /**
   * The log is on stable storage up to `endOffset`. Returns true if the high watermark advanced.
   */
  synced(endOffset: Offset): boolean {
    if (endOffset <= this.#syncedEnd) return false;
    this.#syncedEnd = endOffset;
    this.#refusals = 0;
    return this.#advanceHighWatermark();
  }

  /**
   * Call it once the log has been truncated or emptied as requested. `endOffset` is the new log end
   * offset. It can be lower than requested, if compaction has removed the batches just before that.
   */
  truncated(endOffset: Offset): FollowerEffect {
    assert(this.#phase === 'truncating', 'truncated needs phase "truncating"', {
      phase: this.#phase,
    });
    this.#syncedEnd = endOffset < this.#syncedEnd ? endOffset : this.#syncedEnd;
    this.#lowerHighWatermark(endOffset);
    return this.#prepare();
  }

  /** Retries a subscription that the leader has refused or not answered. Call it when `deadlineMs` has passed. */
  onDeadline(nowMs: number): FollowerEffect {
    if (nowMs < this.#deadlineMs) return NONE;
    assert(
      this.#phase === 'refused' || this.#phase === 'subscribing',
      'only refused and subscribing have deadlines',
    );
    return this.#prepare();
  }

  #prepare(): FollowerEffect {
    this.#enter('preparing');
    return SYNC;
  }

  #follow({ highWatermark, logEndOffset }: LeaderReplicationUpdate): void {
    this.#answer = logEndOffset === undefined ? undefined : { highWatermark, logEndOffset };
    this.#enter('following');
  }

  #diverged(from: EpochEnd, log: EpochHistory & ReportedLogPosition): FollowerEffect {
    const to = truncationPoint(log, from);
    assert(to < log.endOffset, 'each truncation makes the log shorter', {
      to,
      end: log.endOffset,
      lastEpoch: log.lastEpoch,
      leaderEpoch: from.epoch,
      leaderEnd: from.endOffset,
    });
    if (!this.#mayTruncateTo(to)) {
      if (from.endOffset < this.#highWatermark) return this.#stopAheadOfLeader(to);
      this.stop();
      return { kind: 'ownDamage', at: to, highWatermark: this.#highWatermark };
    }
    return this.#truncateTo(to);
  }

  #truncateTo(to: Offset): FollowerEffect {
    this.#lowerHighWatermark(to);
    this.#enter('truncating');
    return { kind: 'truncate', to };
  }

  #restart(said: LeaderReplicationUpdate): FollowerEffect {
    const at = said.localLogStartOffset;
    if (!this.#mayTruncateTo(at)) return this.#stopAheadOfLeader(at);
    return this.#restartAt(at);
  }

  #restartAt(at: Offset): FollowerEffect {
    this.#getsAllMarkers = true;
    this.#lowerHighWatermark(at);
    this.#enter('truncating');
    return { kind: 'restart', at };
  }

  #stopAheadOfLeader(to: Offset): FollowerEffect {
    this.stop();
    return { kind: 'leaderLacks', to, highWatermark: this.#highWatermark };
  }

  #backOffSubscription(nowMs: number, waitMinMs = 0): FollowerEffect {
    const growingMs = Math.min(
      FOLLOWER_REFUSED_RETRY_MAX_MS,
      FOLLOWER_REFUSED_RETRY_MIN_MS * 2 ** this.#refusals,
    );
    const waitMs = Math.max(waitMinMs, growingMs);
    this.#refusals = Math.min(this.#refusals + 1, 10);
    this.#enter('refused', nowMs + waitMs);
    return NONE;
  }

  /**
   * Whether the log may be truncated to `to`. Invariant P5 forbids truncating below the high
   * watermark, except after an unclean election.
   */
  #mayTruncateTo(to: Offset): boolean {
    return to >= this.#highWatermark || this.#committedMayBeLost;
  }

  #lowerHighWatermark(to: Offset): void {
    if (to >= this.#highWatermark) return;
    this.#highWatermark = to;
    this.#leaderHighWatermark = to;
  }

  #advanceHighWatermark(): boolean {
    const reached =
      this.#leaderHighWatermark < this.#syncedEnd ? this.#leaderHighWatermark : this.#syncedEnd;
    if (reached <= this.#highWatermark) return false;
    this.#highWatermark = reached;
    return true;
  }

  #enter(phase: FollowerPhase, deadlineMs = Infinity): void {
    assert(this.#phase !== 'stopped' || phase === 'stopped', 'stopped is final', { phase });
    this.#phase = phase;
    this.#deadlineMs = deadlineMs;
  }
}
