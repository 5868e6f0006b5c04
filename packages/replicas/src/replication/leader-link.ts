/**
 * The follower's end of the replication stream to one leader, for all partitions that this broker
 * follows there.
 *
 *     down ──(a partition to follow)──> up ──(break)──> waiting ──(at once, then with backoff)──> up
 *
 * Batches are appended as they arrive, synced when the event-loop turn ends, and acknowledged once
 * durable: one message for all partitions of a turn. An idle stream carries only the leader's
 * keep-alives, and the answers of a follower that serves clients.
 */
import { ArrivalWatch } from '@relevo/base/arrival-watch';
import { assert } from '@relevo/base/assert';
import { errorCodeOf, messageOf } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';
import { stretched } from '@relevo/base/local-health';
import type { LocalHealthDeps } from '@relevo/base/local-health';
import { RpcError } from '@relevo/base/ports';
import type {
  Channel,
  Clock,
  Logger,
  MessageStream,
  Random,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import type { Fullness } from '@relevo/log/files/free-space';
import { LogError } from '@relevo/log/files/log-error';
import type { ClientLatency } from '@relevo/replication/client-latency';
import type { EpochEnd } from '@relevo/replication/divergence';
import type { FollowerEffect } from '@relevo/replication/follower-replica';
import {
  ReplicationService as methods,
  followerMessage,
  followerPosition,
} from '@relevo/rpc/gen/cluster/replication';
import type {
  DamagedPart,
  FollowerMessage,
  FollowerPosition,
  LeaderMessage,
  LeaderPart,
  PartitionKey,
} from '@relevo/rpc/gen/cluster/replication';
import {
  appendFromLeader,
  bytesOf,
  isDamage,
  isReadyFor,
  makeReady,
  mayLackMarkers,
  mayLackTombstones,
} from './leader-parts.ts';
import type { LogStarts } from './log-starts.ts';
import type { FollowerReads } from '../follower-reads.ts';
import type { FollowerRole, Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import { SILENCE_MAX_MS } from './replication-session.ts';
import type { LoopTurn } from '../loop-turn.ts';

/** How many bytes of batches the leader may send ahead of the appends here. */
export const CREDIT_BYTES: number = 16 * 1024 * 1024;
/**
 * Flow-control credit is returned to the leader in portions of this size, or with the next
 * acknowledgement.
 */
const CREDIT_PORTION_BYTES = CREDIT_BYTES / 8;
/**
 * The most partition positions (subscriptions and acknowledgements) in one message to the leader.
 */
const POSITIONS_MAX = 1_000;
/** How many partitions subscribe to a new stream in one turn. Each may have to check its files first. */
const ATTACHED_PER_TURN = 500;
/** Limits the rate at which unanswered subscriptions are looked at, because there may be thousands. */
const UNANSWERED_PER_MS = 100;
/**
 * A leader answers a subscription once its log is open, and repetitions only slow it down. So each
 * thousand unanswered subscriptions extend the timeout of all by this much.
 */
const GRACE_MS_PER_THOUSAND = 5_000;
/** Delay before fetching batches again for which the disk had no room. */
export const DISK_FULL_RETRY_MS = 5_000;

export interface LeaderLinkDeps extends LocalHealthDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly turn: LoopTurn;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
  readonly clusterId: string;
  readonly localId: BrokerId;
  readonly brokerEpoch: () => BrokerEpoch;
  readonly starts: LogStarts;
  readonly latency: ClientLatency;
  readonly space: Fullness;
  /** If the partition's log is queued to be opened, opens it next. */
  readonly prioritize: (topicId: string, partition: number) => void;
  readonly followerReads: FollowerReads | undefined;
}

interface Followed {
  readonly partition: Partition;
  readonly role: FollowerRole;
  /** The number that identifies this subscription on the current stream; 0 if not subscribed. */
  handle: number;
  /** The leader's local log start, as it has last sent it. */
  leaderStart: Offset;
  /** The last append or sync failed because the disk is full, and this was logged. */
  isDiskFull: boolean;
  /** The last batches were damaged, and this was logged. */
  gotDamage: boolean;
  /**
   * Parts of the leader's messages that wait until the log is ready to append them; undefined if
   * none wait.
   */
  held: LeaderPart[] | undefined;
}

export class LeaderLink {
  readonly leaderId: BrokerId;
  readonly address: string;
  readonly #deps: LeaderLinkDeps;
  readonly #followed = new Map<Partition, Followed>();
  readonly #byHandle = new Map<number, Followed>();
  /** The subscriptions that may have to be repeated, because they are refused or not answered yet. */
  readonly #unanswered = new Set<Followed>();
  readonly #arrival = new ArrivalWatch();
  #brokerEpoch: BrokerEpoch;
  #channel: Channel | undefined;
  #stream: MessageStream<FollowerMessage> | undefined;
  #nextHandle = 1;
  #attempts = 0;
  #redial: TimerHandle | undefined;
  #watch: TimerHandle | undefined;
  #retry: TimerHandle | undefined;
  #retryMs = Infinity;
  #lastMessageMs = 0;
  #closed = false;
  /**
   * Whether the leader has sent throttled data for a new replica here. If so, messages to it report
   * the strain: how much this broker's clients are slowed down.
   */
  #isPaced = false;
  /** How full this broker's disk is, as last reported to the leader. */
  #fullness: Fullness = { isDiskFull: false, isReserveUsed: false };
  // Contents of the next message.
  #positions: FollowerPosition[] = [];
  readonly #toAcknowledge = new Set<Followed>();
  #unsubscribe: PartitionKey[] = [];
  #damaged: DamagedPart[] = [];
  #credit = 0;
  #answersKeepAlive = false;

  constructor(leaderId: BrokerId, address: string, deps: LeaderLinkDeps) {
    this.leaderId = leaderId;
    this.address = address;
    this.#brokerEpoch = deps.brokerEpoch();
    this.#deps = deps;
  }

  get size(): number {
    return this.#followed.size;
  }
  /** This broker's epoch when it last connected. */
  get brokerEpoch(): BrokerEpoch {
    return this.#brokerEpoch;
  }
  get isUp(): boolean {
    return this.#stream !== undefined;
  }

  follows(partition: Partition): boolean {
    return this.#followed.has(partition);
  }

  /**
   * Starts to replicate the partition from this leader, replacing any earlier subscription for it.
   */
  follow(partition: Partition, role: FollowerRole): void {
    assert(!this.#closed, 'a closed link cannot follow partitions');
    this.#forget(partition);
    const followed = {
      partition,
      role,
      handle: 0,
      isDiskFull: false,
      gotDamage: false,
      held: undefined,
      leaderStart: partition.localLogStartOffset,
    };
    this.#followed.set(partition, followed);
    if (this.#stream !== undefined) this.#perform(followed, role.replica.attach());
    else if (this.#redial === undefined) this.#dial();
  }

  /** Stops replicating the partition, because it has another leader, or its log is gone. */
  unfollow(partition: Partition): void {
    const had = this.#forget(partition);
    if (had !== undefined) this.#leave(had);
  }

  /** Tells the leader not to wait for this replica any longer. */
  #leave({ partition, handle }: Followed): void {
    if (handle === 0 || this.#stream === undefined) return;
    this.#byHandle.delete(handle);
    this.#unsubscribe.push({ topicId: partition.topicId, partition: partition.number });
    this.#deps.turn.atEnd(this.#flush);
  }

  #forget(partition: Partition): Followed | undefined {
    const followed = this.#followed.get(partition);
    if (followed === undefined) return undefined;
    this.#followed.delete(partition);
    this.#unanswered.delete(followed);
    this.#toAcknowledge.delete(followed);
    this.#byHandle.delete(followed.handle);
    this.#dropHeld(followed);
    return followed;
  }

  /** More of the partition's log is durable. */
  synced(partition: Partition): void {
    const followed = this.#followed.get(partition);
    if (followed === undefined) return;
    const { replica } = followed.role;
    if (replica.phase === 'following') {
      this.#followStart(followed);
      this.#acknowledge(followed);
    } else if (
      replica.phase === 'preparing' &&
      partition.log.syncedEndOffset === partition.logEndOffset
    ) {
      if (partition.log.needsCheck) return this.#checkFiles(followed);
      const position = { lastEpoch: partition.lastEpoch, endOffset: partition.logEndOffset };
      this.#perform(followed, replica.prepared(position, this.#deps.clock.monotonicMs()));
    }
  }

  /** Checks the files of a quiet log before the follower tells where it ends (invariant L7). */
  #checkFiles(followed: Followed): void {
    const { partition, role } = followed;
    partition.log.make().then(
      () => this.synced(partition),
      (error: unknown) => {
        if (!(error instanceof LogError)) throw error;
        if (role.replica.phase !== 'preparing') return;
        this.#refused(followed, error, 'cannot check the log');
        this.#retryLater(followed);
      },
    );
  }

  /**
   * Handles a sync that found the disk full: unsubscribes, and retries later. This cannot be left
   * to the next refused append, which may never come because the producers wait for the unsynced
   * batches.
   */
  syncRefused(partition: Partition, error: LogError): void {
    const followed = this.#followed.get(partition);
    if (followed?.role.replica.phase !== 'following') return;
    this.#dropHeld(followed);
    this.#refused(followed, error, 'cannot sync what the leader sent');
    this.#retryLater(followed);
  }

  #acknowledge(followed: Followed): void {
    if (this.#byHandle.get(followed.handle) !== followed) return;
    this.#toAcknowledge.add(followed);
    this.#deps.turn.atEnd(this.#flush);
  }

  #followStart(followed: Followed): void {
    const { partition, leaderStart } = followed;
    this.#deps.starts.follow(partition, leaderStart, () => this.#acknowledge(followed));
  }

  /** Repeats subscriptions that were refused or not answered. */
  readonly #retryDue = (): void => {
    this.#retry = undefined;
    if (this.#stream === undefined) return;
    const nowMs = this.#deps.clock.monotonicMs();
    const graceMs = Math.floor(this.#unanswered.size / 1000) * GRACE_MS_PER_THOUSAND;
    let nextMs = Infinity;
    for (const followed of this.#unanswered) {
      const { replica } = followed.role;
      const dueMs = replica.deadlineMs + (replica.phase === 'subscribing' ? graceMs : 0);
      if (nowMs >= dueMs) this.#perform(followed, replica.deadline(nowMs));
      if (replica.deadlineMs === Infinity) this.#unanswered.delete(followed);
      nextMs = Math.min(nextMs, replica.deadlineMs);
    }
    if (this.#unanswered.size > 0) this.#channel?.checkAddress?.();
    const pauseMs = this.#unanswered.size / UNANSWERED_PER_MS;
    if (nextMs < Infinity) this.#retryAt(Math.max(nextMs, nowMs + pauseMs));
  };

  #retryLater(followed: Followed): void {
    this.#unanswered.add(followed);
    this.#retryAt(followed.role.replica.deadlineMs);
  }

  #retryAt(timeMs: number): void {
    if (this.#retry !== undefined && this.#retryMs <= timeMs) return;
    const { clock, timers } = this.#deps;
    this.#retry?.cancel();
    this.#retryMs = timeMs;
    this.#retry = timers.after(Math.max(1, timeMs - clock.monotonicMs()), this.#retryDue);
  }

  close(): void {
    this.#closed = true;
    this.#down();
    this.#redial?.cancel();
    this.#channel?.close();
    this.#followed.clear();
  }

  // ----------------------------------------------------------------------------------- stream

  #dial(): void {
    this.#redial = undefined;
    if (this.#closed || this.#followed.size === 0) return;
    this.#channel ??= this.#deps.transport.dial(this.address);
    const stream: MessageStream<FollowerMessage> = this.#channel.open(methods.replicate, {
      onMessage: (message) => {
        if (this.#stream === stream) this.#receive(message);
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#broken(error);
      },
    });
    this.#stream = stream;
    const { leaderId } = this;
    const { clusterId, localId } = this.#deps;
    const brokerEpoch = this.#deps.brokerEpoch();
    this.#brokerEpoch = brokerEpoch;
    stream.send(
      followerMessage({
        hello: { clusterId, brokerId: localId, brokerEpoch, leaderId },
        creditBytes: CREDIT_BYTES,
      }),
    );
    this.#lastMessageMs = this.#deps.clock.monotonicMs();
    this.#watchSilence();
    this.#attachSome(stream, this.#followed.values());
  }

  /** Subscribes to the partitions in `rest` over several turns, as long as `stream` is up. */
  #attachSome(stream: MessageStream<FollowerMessage>, rest: Iterator<Followed, undefined>): void {
    if (this.#stream !== stream) return;
    for (let count = 0; count < ATTACHED_PER_TURN; count++) {
      const followed = rest.next().value;
      if (followed === undefined) return;
      const { replica } = followed.role;
      if (replica.phase === 'detached') this.#perform(followed, replica.attach());
    }
    this.#deps.timers.soon(() => this.#attachSome(stream, rest));
  }

  #broken(error: RpcError | undefined): void {
    this.#down();
    if (this.#closed) return;
    const { logger, random, timers } = this.#deps;
    // Reconnect at once the first time: a broken connection does not mean that the broker is down.
    const waitMs = this.#attempts === 0 ? 0 : backoffMs(DEFAULT_RETRY, this.#attempts - 1, random);
    if (this.#attempts === 0) {
      const why = error?.message ?? 'the leader closed it';
      logger.info('replication stream broke', { leader: this.leaderId, why });
    }
    this.#attempts += 1;
    this.#channel?.checkAddress?.();
    this.#redial = timers.after(waitMs, () => this.#dial());
  }

  #down(): void {
    this.#stream = undefined;
    this.#watch?.cancel();
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#byHandle.clear();
    this.#positions = [];
    this.#toAcknowledge.clear();
    this.#unsubscribe = [];
    this.#credit = 0;
    for (const followed of this.#followed.values()) {
      followed.partition.wake();
      followed.handle = 0;
      followed.held = undefined;
      followed.role.replica.detach(this.#deps.clock.monotonicMs());
    }
  }

  #watchSilence(): void {
    this.#watch = this.#deps.timers.after(SILENCE_MAX_MS, () => {
      const { clock } = this.#deps;
      const isHeard =
        clock.monotonicMs() - this.#lastMessageMs < stretched(this.#deps, SILENCE_MAX_MS);
      if (isHeard || this.#arrival.isMoving(this.#stream)) {
        this.#watchSilence();
        return;
      }
      const message = `no message from broker ${this.leaderId} for ${SILENCE_MAX_MS} ms`;
      const error = new RpcError('UNAVAILABLE', message);
      this.#stream?.cancel(error);
      if (this.#stream !== undefined) this.#broken(error);
    });
  }

  // --------------------------------------------------------------------------------- messages

  get #hasDiskNews(): boolean {
    const { isDiskFull, isReserveUsed } = this.#deps.space;
    return (
      isDiskFull !== this.#fullness.isDiskFull || isReserveUsed !== this.#fullness.isReserveUsed
    );
  }

  #receive(message: LeaderMessage): void {
    this.#lastMessageMs = this.#deps.clock.monotonicMs();
    if (message.hello !== undefined) this.#attempts = 0;
    this.#answersKeepAlive ||= message.parts.length === 0 && this.#deps.followerReads !== undefined;
    if (this.#hasDiskNews || this.#answersKeepAlive) this.#deps.turn.atEnd(this.#flush);
    if (message.pace > 0) {
      this.#isPaced = true;
      this.#deps.metrics.moveBytesIn.add(bytesOf(message.parts));
      this.#deps.latency.copying(message.pace, this.#lastMessageMs);
    }
    for (const { topicId, partition } of message.awaited) this.#deps.prioritize(topicId, partition);
    let bytes = 0;
    let heldBytes = 0;
    for (const part of message.parts) {
      bytes += part.batches.length;
      const followed = this.#byHandle.get(part.handle);
      if (followed === undefined) continue;
      if (this.#mustHold(followed, part)) heldBytes += part.batches.length;
      else this.#receivePart(followed, part);
    }
    if (bytes === 0) return;
    this.#deps.metrics.replicationBytesIn.add(bytes);
    this.#giveCredit(bytes - heldBytes);
  }

  #giveCredit(bytes: number): void {
    this.#credit += bytes;
    if (this.#credit >= CREDIT_PORTION_BYTES) this.#deps.turn.atEnd(this.#flush);
  }

  /**
   * Buffers what the leader has sent for a partition if its log cannot append yet, and returns true
   * if so. That is the case while the files of a new log are created, and while the log records
   * that it may contain gaps from the leader's compaction.
   */
  #mustHold(followed: Followed, part: LeaderPart): boolean {
    if (followed.held !== undefined) {
      followed.held.push(part);
      return true;
    }
    const { log } = followed.partition;
    if (part.batches.length === 0 || isReadyFor(log, part)) return false;
    followed.partition.wake();
    const held = [part];
    followed.held = held;
    const { handle } = followed;
    const isCurrent = (): boolean =>
      followed.held === held && this.#byHandle.get(handle) === followed;
    makeReady(log, held).then(
      () => {
        if (isCurrent()) this.#takeHeld(followed, handle, held);
      },
      (error: unknown) => {
        if (!isCurrent()) return;
        this.#dropHeld(followed);
        if (!(error instanceof LogError)) throw error;
        this.#refused(followed, error, 'cannot prepare the log');
        this.#retryLater(followed);
      },
    );
    return true;
  }

  /**
   * Discards the leader's data that is buffered for the partition, and returns its flow-control
   * credit to the leader.
   */
  #dropHeld(followed: Followed): void {
    if (followed.held !== undefined) this.#giveCredit(bytesOf(followed.held));
    followed.held = undefined;
  }

  #takeHeld(followed: Followed, handle: number, held: readonly LeaderPart[]): void {
    followed.held = undefined;
    for (const part of held) {
      // Check each time: handling an earlier buffered message may have ended the subscription.
      if (this.#byHandle.get(handle) === followed) this.#receivePart(followed, part);
    }
    this.#giveCredit(bytesOf(held));
  }

  #receivePart(followed: Followed, part: LeaderPart): void {
    const { partition, role } = followed;
    const effect = role.replica.receive(
      {
        // Safe casts: the epochs and offsets come from this epoch's leader, and the log checks
        // batches before appending.
        leaderEpoch: part.leaderEpoch as LeaderEpoch,
        error: errorCodeOf(part.error),
        highWatermark: part.highWatermark as Offset,
        localLogStartOffset: part.logStartOffset as Offset,
        logEndOffset: part.logEndOffset as Offset | undefined,
        isUnconfirmed: part.isUnconfirmed,
        diverging: part.diverging as EpochEnd | undefined,
        hasBatches: part.batches.length > 0,
        mayLackMarkers:
          mayLackMarkers(partition.log, part) ||
          (role.isNew && mayLackTombstones(partition.log, part)),
      },
      partition,
      this.#deps.clock.monotonicMs(),
    );
    partition.followerMoved(role);
    if (part.hasLess) partition.state.leaderIsBehind(this.leaderId);
    if (role.replica.phase === 'following') {
      followed.leaderStart = part.logStartOffset as Offset;
      this.#followStart(followed);
    }
    if (effect.kind === 'append') this.#append(followed, part);
    else this.#perform(followed, effect, part.producers);
    if (role.replica.phase === 'refused') this.#retryLater(followed);
  }

  #append(followed: Followed, part: LeaderPart): void {
    const { partition, role } = followed;
    try {
      const { leaderEpoch } = role.replica;
      const { log } = partition;
      log.producers.learnAges(part.ages);
      try {
        appendFromLeader(log, part.batches, this.#deps.clock.wallMs(), leaderEpoch);
      } finally {
        // Another leader may give the later offsets to new batches.
        if (part.ages.length > 0) log.producers.history?.truncateTo(log.logEndOffset);
      }
      partition.groupCommit.request();
      this.#deps.followerReads?.appended(partition, role, part.batches.length);
      followed.isDiskFull = false;
      followed.gotDamage = false;
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      if (isDamage(error)) this.#reportDamage(followed);
      // Some of the batches may have been appended and others not, so continuing would leave a gap.
      this.#refused(followed, error, 'cannot append what the leader sent');
    }
  }

  /** Reports the damage to the leader, which then checks its log. */
  #reportDamage({ partition, role }: Followed): void {
    const { topicId, number, logEndOffset: offset } = partition;
    const { leaderEpoch } = role.replica;
    this.#damaged.push({ partition: { topicId, partition: number }, leaderEpoch, offset });
    this.#deps.turn.atEnd(this.#flush);
  }

  /** The log could not append, sync or truncate. Tries again, after a delay if the disk is full. */
  #refused(followed: Followed, error: LogError, what: string): void {
    const { partition, role } = followed;
    const isFull = error.kind === 'diskFull';
    role.replica.appendFailed(this.#deps.clock.monotonicMs(), isFull ? DISK_FULL_RETRY_MS : 0);
    if (isFull) this.#leave(followed);
    else if (followed.handle !== 0) this.#byHandle.delete(followed.handle);
    // A full disk is logged once for each partition, not at each retry.
    if (isFull && followed.isDiskFull) return;
    followed.isDiskFull = isFull;
    const facts = { partition: partition.name, leader: this.leaderId, why: messageOf(error) };
    if (!isDamage(error)) this.#deps.logger.error(what, facts);
    // Warn of damaged batches only once, until intact ones arrive. The leader checks its own log
    // for the damage, and logs the result.
    else if (!followed.gotDamage)
      this.#deps.logger.warn('the leader sent damaged records: reported this to the leader', facts);
    followed.gotDamage = isDamage(error);
  }

  /**
   * Carries out an effect of the `FollowerReplica`. `producers` is the leader's producer snapshot,
   * for a log that must restart at the leader's log start.
   */
  #perform(followed: Followed, effect: FollowerEffect, producers?: Uint8Array): void {
    const { partition, role } = followed;
    switch (effect.kind) {
      case 'none':
      case 'append':
        return;
      case 'sync':
        this.#toAcknowledge.delete(followed);
        // Calls `synced` once the whole log is durable, possibly at once.
        partition.groupCommit.request();
        return;
      case 'subscribe':
        this.#subscribe(followed, effect.position);
        return;
      case 'truncate':
      case 'restart': {
        if (!this.#truncate(followed, effect, producers)) return;
        const next = role.replica.truncated(partition.logEndOffset);
        partition.followerMoved(role);
        this.#perform(followed, next);
        return;
      }
      case 'ownDamage':
        partition.fail(
          `the leader epochs in the log are damaged at offset ${effect.at}, below the high watermark ` +
            `${effect.highWatermark}: the leader, broker ${this.leaderId}, has other epochs for these records`,
          true,
        );
        return;
      case 'leaderLacks':
        this.#refuseToTruncate(followed, effect);
    }
  }

  /**
   * The leader has lost committed records. Goes offline instead of truncating, and keeps the local
   * log.
   */
  #refuseToTruncate(
    { partition }: Followed,
    { to, highWatermark }: Extract<FollowerEffect, { kind: 'leaderLacks' }>,
  ): void {
    const reason =
      `the leader, broker ${this.leaderId}, asks to truncate from ${partition.logEndOffset} to ${to}, ` +
      `below the high watermark ${highWatermark}: it has lost committed records`;
    const advice =
      `check the disk of broker ${this.leaderId}; the log here is kept unchanged. Restore the lost files ` +
      `there, and restart this broker. If they cannot be restored: stop broker ${this.leaderId}, set ` +
      'unclean.leader.election.enable=true on the topic, and restart this broker';
    partition.fail(reason, false, advice);
  }

  /**
   * Truncates or restarts the log as `effect` says. Returns false if the log has failed, or if this
   * will be tried again.
   */
  #truncate(
    followed: Followed,
    effect: Extract<FollowerEffect, { kind: 'truncate' | 'restart' }>,
    producers: Uint8Array | undefined,
  ): boolean {
    const { partition, role } = followed;
    const from = partition.logEndOffset;
    try {
      if (effect.kind === 'truncate') partition.log.truncateTo(effect.to);
      else partition.log.truncateFullyAndStartAt(effect.at, producers);
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      this.#refused(followed, error, 'cannot truncate to follow the leader');
      return false;
    }
    this.#deps.metrics.truncations.add(1);
    this.#deps.logger.info('truncated to follow the leader', {
      partition: partition.name,
      leader: this.leaderId,
      leaderEpoch: role.replica.leaderEpoch,
      from,
      to: partition.logEndOffset,
    });
    return true;
  }

  #subscribe(
    followed: Followed,
    position: { readonly lastEpoch: LeaderEpoch; readonly endOffset: Offset },
  ): void {
    const { partition, role } = followed;
    this.#byHandle.delete(followed.handle);
    this.#dropHeld(followed);
    followed.handle = this.#nextHandle++;
    this.#byHandle.set(followed.handle, followed);
    this.#positions.push({
      handle: followed.handle,
      subscribe: { topicId: partition.topicId, partition: partition.number },
      leaderEpoch: role.replica.leaderEpoch,
      syncedEndOffset: position.endOffset,
      lastEpoch: position.lastEpoch,
      hadCleanEnd: partition.state.hadCleanEnd,
      ...this.#startsOf(partition, role),
    });
    this.#deps.turn.atEnd(this.#flush);
    this.#retryLater(followed);
  }

  #startsOf(partition: Partition, role: FollowerRole): ReturnType<FollowerReads['report']> {
    const localLogStartOffset = this.#deps.starts.saved(partition);
    const reported = this.#deps.followerReads?.report(partition, role, localLogStartOffset);
    return reported ?? { logStartOffset: localLogStartOffset, readableFrom: undefined };
  }

  readonly #flush = (): void => {
    const stream = this.#stream;
    if (stream === undefined) return;
    for (const { handle, role, partition } of this.#toAcknowledge) {
      this.#positions.push(
        followerPosition({
          handle,
          leaderEpoch: role.replica.leaderEpoch,
          syncedEndOffset: role.replica.syncedEndOffset,
          ...this.#startsOf(partition, role),
        }),
      );
    }
    this.#toAcknowledge.clear();
    const positions = this.#positions;
    const unsubscribe = this.#unsubscribe;
    const damaged = this.#damaged;
    const creditBytes = this.#credit;
    const isIdle = positions.length === 0 && unsubscribe.length === 0 && damaged.length === 0;
    if (isIdle && creditBytes === 0 && !this.#hasDiskNews && !this.#answersKeepAlive) return;
    this.#answersKeepAlive = false;
    const { isDiskFull, isReserveUsed } = this.#deps.space;
    this.#fullness = { isDiskFull, isReserveUsed };
    this.#positions = [];
    this.#unsubscribe = [];
    this.#damaged = [];
    this.#credit = 0;
    const { clock, latency } = this.#deps;
    const strainPercent = this.#isPaced ? Math.ceil(100 * latency.strain(clock.monotonicMs())) : 0;
    // The leader handles unsubscriptions first, so a partition may be in both lists.
    stream.send(
      followerMessage({
        positions: positions.splice(0, POSITIONS_MAX),
        unsubscribe,
        creditBytes,
        damaged,
        strainPercent,
        isDiskFull,
        isReserveUsed,
      }),
    );
    while (positions.length > 0) {
      stream.send(
        followerMessage({
          positions: positions.splice(0, POSITIONS_MAX),
          strainPercent,
          ...this.#fullness,
        }),
      );
    }
  };
}
