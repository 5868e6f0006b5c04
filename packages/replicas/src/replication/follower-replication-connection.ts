/**
 * A follower's replication stream to one leader, shared by all partitions that it replicates from
 * that broker. Each partition has a `FollowerPartitionReplicator`; `FollowerToLeaderOutbox` batches their acknowledgements.
 *
 *     down ──(a partition to follow)──> up ──(break)──> waiting ──(at once, then with backoff)──> up
 *
 * Batches are appended as they arrive, synced when the event-loop turn ends, and acknowledged once
 * durable: one message for all partitions of a turn. An idle stream carries only the leader's
 * keep-alives, and the answers of a follower that serves clients.
 */
import { LargeMessageProgressDetector } from '@relevo/base/arrival-watch';
import { assert } from '@relevo/base/assert';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { RpcError } from '@relevo/base/ports';
import type {
  RpcChannel,
  RpcStreamSender,
  Random,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import {
  ReplicationService as methods,
  followerMessage,
} from '@relevo/rpc/gen/cluster/replication';
import type { FollowerMessage, LeaderMessage } from '@relevo/rpc/gen/cluster/replication';
import { totalBatchBytes } from './leader-parts.ts';
import type { FollowerRole, Partition } from '../partition.ts';
import { REPLICATION_IDLE_TIMEOUT_MS } from './replication-session.ts';
import { FollowerPartitionReplicator } from './follower-partition-replicator.ts';
import type { FollowerPartitionReplicatorDeps } from './follower-partition-replicator.ts';
import { REPLICATION_WINDOW_BYTES, FollowerToLeaderOutbox } from './follower-to-leader-outbox.ts';

/** After connecting to a leader, this many partitions are subscribed per event-loop turn. Each may need I/O. */
const ATTACHED_PER_TURN = 500;
/**
 * Unanswered subscriptions are scanned for retries. The more there are, the longer the pause
 * between scans: 1 ms for every this many subscriptions.
 */
const UNANSWERED_PER_MS = 100;
/**
 * The timeout for subscribing to a partition grows by this much per 1,000 unanswered subscriptions.
 * The leader is probably still opening its logs then, and retries would only slow it down.
 */
const GRACE_MS_PER_THOUSAND = 5_000;

export interface FollowerReplicationConnectionDeps
  extends FollowerPartitionReplicatorDeps, OverloadTimeoutScalerDeps {
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly clusterId: string;
  readonly localId: BrokerId;
  readonly brokerEpoch: () => BrokerEpoch;
  /** If the partition's log is queued to be opened, opens it next. */
  readonly prioritize: (topicId: string, partition: number) => void;
}

export class FollowerReplicationConnection {
  readonly leaderId: BrokerId;
  readonly address: string;
  readonly deps: FollowerReplicationConnectionDeps;
  readonly outbox: FollowerToLeaderOutbox;
  /** The time that the leader has last told. Infinity if it is too old to tell it; undefined before a stream's first data. */
  leaderWallMs: number | undefined;
  readonly #followed = new Map<Partition, FollowerPartitionReplicator>();
  readonly #byHandle = new Map<number, FollowerPartitionReplicator>();
  /** The partitions whose subscription the leader has refused or not answered yet, so that it may need a retry. */
  readonly #unanswered = new Set<FollowerPartitionReplicator>();
  readonly #arrival = new LargeMessageProgressDetector();
  #brokerEpoch: BrokerEpoch;
  #channel: RpcChannel | undefined;
  #stream: RpcStreamSender<FollowerMessage> | undefined;
  #nextHandle = 1;
  #attempts = 0;
  #reconnectTimer: TimerHandle | undefined;
  #watch: TimerHandle | undefined;
  #retry: TimerHandle | undefined;
  #retryMs = Infinity;
  #lastMessageMs = 0;
  #closed = false;

  constructor(leaderId: BrokerId, address: string, deps: FollowerReplicationConnectionDeps) {
    this.leaderId = leaderId;
    this.address = address;
    this.#brokerEpoch = deps.brokerEpoch();
    this.deps = deps;
    this.outbox = new FollowerToLeaderOutbox(deps, () => this.#stream);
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

  find(partition: Partition): FollowerPartitionReplicator | undefined {
    return this.#followed.get(partition);
  }

  /**
   * Starts to replicate the partition from this leader, replacing any earlier subscription for it.
   */
  follow(partition: Partition, role: FollowerRole): void {
    assert(!this.#closed, 'a closed link cannot follow partitions');
    this.#forget(partition);
    const followed = new FollowerPartitionReplicator(partition, role, this);
    this.#followed.set(partition, followed);
    if (this.#stream !== undefined) followed.perform(role.replica.attach());
    else if (this.#reconnectTimer === undefined) this.#connect();
  }

  /** Stops replicating the partition, because it has another leader, or its log is gone. */
  unfollow(partition: Partition): void {
    const had = this.#forget(partition);
    if (had !== undefined) this.leave(had);
  }

  /** Unsubscribes from the partition, so that the leader stops waiting for this follower's acknowledgements. */
  leave({ partition, handle }: FollowerPartitionReplicator): void {
    if (handle === 0 || this.#stream === undefined) return;
    this.#byHandle.delete(handle);
    this.outbox.unsubscribe(partition);
  }

  /** Assigns a new id to the partition's subscription. Late messages with its previous id are then ignored. */
  newHandle(followed: FollowerPartitionReplicator): number {
    this.dropHandle(followed);
    this.#byHandle.set(this.#nextHandle, followed);
    return this.#nextHandle++;
  }

  dropHandle({ handle }: FollowerPartitionReplicator): void {
    this.#byHandle.delete(handle);
  }

  byHandle(handle: number): FollowerPartitionReplicator | undefined {
    return this.#byHandle.get(handle);
  }

  #forget(partition: Partition): FollowerPartitionReplicator | undefined {
    const followed = this.#followed.get(partition);
    if (followed === undefined) return undefined;
    this.#followed.delete(partition);
    this.#unanswered.delete(followed);
    this.outbox.dropAcknowledgement(followed);
    this.#byHandle.delete(followed.handle);
    followed.dropBuffered();
    return followed;
  }

  /** Repeats subscriptions that were refused or not answered. */
  readonly #retryDue = (): void => {
    this.#retry = undefined;
    if (this.#stream === undefined) return;
    const nowMs = this.deps.clock.monotonicMs();
    const graceMs = Math.floor(this.#unanswered.size / 1000) * GRACE_MS_PER_THOUSAND;
    let nextMs = Infinity;
    for (const followed of this.#unanswered) {
      const { replica } = followed.role;
      const dueMs = replica.deadlineMs + (replica.phase === 'subscribing' ? graceMs : 0);
      if (nowMs >= dueMs) followed.perform(replica.onDeadline(nowMs));
      if (replica.deadlineMs === Infinity) this.#unanswered.delete(followed);
      nextMs = Math.min(nextMs, replica.deadlineMs);
    }
    const pauseMs = this.#unanswered.size / UNANSWERED_PER_MS;
    if (nextMs < Infinity) this.#retryAt(Math.max(nextMs, nowMs + pauseMs));
  };

  /** Subscribes to the partition again at the follower's `deadlineMs`, unless the leader accepts before then. */
  retryLater(followed: FollowerPartitionReplicator): void {
    this.#unanswered.add(followed);
    this.#retryAt(followed.role.replica.deadlineMs);
  }

  #retryAt(timeMs: number): void {
    if (this.#retry !== undefined && this.#retryMs <= timeMs) return;
    const { clock, timers } = this.deps;
    this.#retry?.cancel();
    this.#retryMs = timeMs;
    this.#retry = timers.after(Math.max(1, timeMs - clock.monotonicMs()), this.#retryDue);
  }

  close(): void {
    this.#closed = true;
    this.#resetStreamState();
    this.#reconnectTimer?.cancel();
    this.#channel?.close();
    this.#followed.clear();
  }

  // ----------------------------------------------------------------------------------- stream

  #connect(): void {
    this.#reconnectTimer = undefined;
    if (this.#closed || this.#followed.size === 0) return;
    this.#channel ??= this.deps.transport.dial(this.address);
    const stream: RpcStreamSender<FollowerMessage> = this.#channel.open(methods.replicate, {
      onMessage: (message) => {
        if (this.#stream === stream) this.#receive(message);
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#broken(error);
      },
    });
    this.#stream = stream;
    const { leaderId } = this;
    const { clusterId, localId } = this.deps;
    const brokerEpoch = this.deps.brokerEpoch();
    this.#brokerEpoch = brokerEpoch;
    stream.send(
      followerMessage({
        hello: { clusterId, brokerId: localId, brokerEpoch, leaderId },
        creditBytes: REPLICATION_WINDOW_BYTES,
      }),
    );
    this.#lastMessageMs = this.deps.clock.monotonicMs();
    this.#checkIdleTimeout();
    this.#subscribeSlice(stream, this.#followed.values());
  }

  /** Subscribes to the partitions in `rest`, yielding to the event loop at times. Stops if `stream` breaks. */
  #subscribeSlice(
    stream: RpcStreamSender<FollowerMessage>,
    rest: Iterator<FollowerPartitionReplicator, undefined>,
  ): void {
    if (this.#stream !== stream) return;
    for (let count = 0; count < ATTACHED_PER_TURN; count++) {
      const followed = rest.next().value;
      if (followed === undefined) return;
      const { replica } = followed.role;
      if (replica.phase === 'detached') followed.perform(replica.attach());
    }
    this.deps.timers.soon(() => this.#subscribeSlice(stream, rest));
  }

  #broken(error: RpcError | undefined): void {
    this.#resetStreamState();
    if (this.#closed) return;
    const { logger, random, timers } = this.deps;
    // Reconnect at once the first time: a broken connection does not mean that the broker is down.
    const waitMs = this.#attempts === 0 ? 0 : backoffMs(DEFAULT_RETRY, this.#attempts - 1, random);
    if (this.#attempts === 0) {
      const why = error?.message ?? 'the leader closed it';
      logger.info('replication stream broke', { leader: this.leaderId, why });
    }
    this.#attempts += 1;
    this.#reconnectTimer = timers.after(waitMs, () => this.#connect());
  }

  #resetStreamState(): void {
    this.#stream = undefined;
    this.#watch?.cancel();
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#byHandle.clear();
    this.outbox.clear();
    for (const followed of this.#followed.values()) followed.detach();
  }

  #checkIdleTimeout(): void {
    this.#watch = this.deps.timers.after(REPLICATION_IDLE_TIMEOUT_MS, () => {
      const { clock } = this.deps;
      const isHeard =
        clock.monotonicMs() - this.#lastMessageMs <
        overloadAdjustedTimeoutMs(this.deps, REPLICATION_IDLE_TIMEOUT_MS);
      if (isHeard || this.#arrival.isReceiving(this.#stream)) {
        this.#checkIdleTimeout();
        return;
      }
      const message = `no message from broker ${this.leaderId} for ${REPLICATION_IDLE_TIMEOUT_MS} ms`;
      const error = new RpcError('UNAVAILABLE', message);
      this.#stream?.cancel(error);
      if (this.#stream !== undefined) this.#broken(error);
    });
  }

  #receive(message: LeaderMessage): void {
    this.#lastMessageMs = this.deps.clock.monotonicMs();
    if (message.hello !== undefined) this.#attempts = 0;
    if (message.hello !== undefined) this.leaderWallMs = undefined;
    if (message.wallMs > 0) this.leaderWallMs = message.wallMs;
    else if (message.parts.length > 0) this.leaderWallMs ??= Infinity;
    this.outbox.received(message);
    if (message.pace > 0) {
      this.deps.metrics.moveBytesIn.add(totalBatchBytes(message.parts));
      this.deps.latency.noteCopying(message.pace, this.#lastMessageMs);
    }
    for (const { topicId, partition } of message.awaited) this.deps.prioritize(topicId, partition);
    let bytes = 0;
    let heldBytes = 0;
    for (const part of message.parts) {
      bytes += part.batches.length;
      const followed = this.#byHandle.get(part.handle);
      if (followed === undefined) continue;
      if (followed.bufferIfNotReady(part)) heldBytes += part.batches.length;
      else followed.receive(part);
    }
    if (bytes === 0) return;
    this.deps.metrics.replicationBytesIn.add(bytes);
    this.outbox.giveCredit(bytes - heldBytes);
  }
}
