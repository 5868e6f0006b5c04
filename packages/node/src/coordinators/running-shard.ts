/**
 * Runs one shard (a coordinator's state machine for one partition of an internal topic) for one
 * leader epoch of this broker:
 *
 *     loading ──(replayed to the log end, and all of that committed)──> serving ──> closed
 *        └────────────────────(the log cannot be read)─────────────────────────────> closed
 *
 * The shard answers each call or timeout with a decision: records to write, and replies to send.
 * The records change the state at once, and are appended a little later, with those of other
 * decisions (`append-scheduler.ts`). Replies wait until all records that the state reflected are
 * committed. If an append fails, the state is ahead of the log: the shard closes, and its host
 * loads a new one.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import type { Clock, Crc32c, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ReportStateHeapBytes, StateMemoryBudgets } from '@relevo/base/state-budgets';
import type {
  MirroredStateImporter,
  MirroredStateImport,
} from '@relevo/coordination/carried/entries';
import type {
  CallId,
  CallRefusal,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorReply,
  CoordinatorStateShard,
} from '@relevo/coordination/shard';
import { EMPTY_COORDINATOR_DECISION } from '@relevo/coordination/shard';
import type {
  AppendOutcome,
  HostedPartition,
  LeaderPartitionState,
  PartitionAddress,
} from '@relevo/replicas/partition-io';
import { ProducePurgatory } from '@relevo/replication/purgatory';
import type { CoordinatorAppendScheduler } from './append-scheduler.ts';
import type { CoordinatorMetrics } from './coordinator-metrics.ts';
import { CoordinatorBatchBuilder } from './decision-batch.ts';
import type { PausableSessionTimeoutClock } from './pausable-session-timeout-clock.ts';
import { replayCoordinatorLog } from './shard-log.ts';
import type { ShardLogDeps } from './shard-log.ts';

/** How long a coordinator's reply may wait for the replicas to commit its records. */
const COMMIT_TIMEOUT_MS = 5_000;
/**
 * How long a request waits for its coordinator to finish loading, before it is refused. Waiting is
 * usually faster than the client's retry backoff. But it must be brief, because it blocks later
 * requests on the same Kafka connection.
 */
const LOAD_WAIT_MS = 500;
/** The most calls, such as LeaveGroup, that are kept to run once the coordinator is ready. More are dropped. */
const POSTPONED_MAX = 2_000;
/**
 * The shortest time between two ticks (timeout checks) of a coordinator. It prevents a busy loop if
 * the next deadline stays in the past.
 */
const TICK_EVERY_MS = 20;
/**
 * The delay of a coordinator's next tick (timeout check) if the records that the last tick produced
 * could not be written.
 */
const UNWRITTEN_TICK_MS = 1_000;
/**
 * For this long after a replica's disk fills up, coordinator requests fail with
 * COORDINATOR_NOT_AVAILABLE, as a failover or retention may soon solve the problem. Later requests
 * fail with DISK_FULL.
 */
const SHORTAGE_GRACE_MS = 10_000;
/** State imported from a mirror's source is committed in batches of about this many bytes, or this many updates. */
const [ADOPTION_BYTES, ADOPTION_STEPS] = [256 * 1024, 2_000];

export type ShardCallOutcome<Response> = CoordinatorReply<Response>['outcome'];
export type ShardReplyCallback<Response> = (outcome: ShardCallOutcome<Response>) => void;

interface EarlyCall<Request, Response> {
  readonly request: Request;
  readonly answer: ShardReplyCallback<Response>;
  readonly untilMs: number;
}

export interface RunningShardDeps extends ShardLogDeps {
  readonly stateBudgets: StateMemoryBudgets;
  readonly clock: Clock;
  readonly expiry: ExpiryClock;
  readonly timers: Timers;
  readonly crc32c: Crc32c;
  readonly logger: Logger;
  readonly sessions: PausableSessionTimeoutClock;
  readonly rounds: CoordinatorAppendScheduler;
  readonly metrics: CoordinatorMetrics;
}

export interface CoordinatorShardEvents<Notice> {
  readonly notify: (notice: Notice) => void;
  /** Called when the coordinator has stopped after an error, and must reload its state from the log. */
  readonly failed: () => void;
}

export class RunningCoordinatorShard<Request, Response, Notice> {
  readonly #shard: CoordinatorStateShard<Request, Response, Notice> &
    Partial<MirroredStateImporter>;
  readonly #partition: HostedPartition;
  readonly #epoch: LeaderEpoch;
  readonly #deps: RunningShardDeps;
  readonly #reportSizes: ReportStateHeapBytes;
  readonly #events: CoordinatorShardEvents<Notice>;
  readonly #batches: CoordinatorBatchBuilder;
  /** Requests that wait until the coordinator has loaded its state and knows that the state is up to date. */
  readonly #awaitingLoad = new Map<CallId, EarlyCall<Request, Response>>();
  /** Requests that clients never retry, such as LeaveGroup, saved to run when the coordinator is available again. */
  readonly #postponed: [Request, CallId][] = [];
  #isCatchingUp = false;
  /** The reply callbacks of the requests that the coordinator has accepted but not answered yet. */
  readonly #callers = new Map<CallId, ShardReplyCallback<Response>>();
  /** Replies that are held back until the records written for their requests are committed. */
  readonly #waiting = new ProducePurgatory<CoordinatorDecision<Response, Notice>>();
  #state: 'loading' | 'serving' | 'closed' = 'loading';
  #isReplayed = false;
  /**
   * The offset of the coordinator's next record. All earlier records are applied to the state in
   * memory, but may not be appended yet.
   */
  #nextOffset: Offset;
  /** The log end offset once all batches that were handed to the partition are appended. */
  #appendedTo: Offset;
  #highWatermark: Offset;
  /** Whether an append is already scheduled for the next round of `CoordinatorAppendScheduler`. */
  #isAppendDue = false;
  /** The number of appended batches that still wait for their commit. */
  #appends = 0;
  /**
   * Whether the coordinator has produced records that could not be written. Its state in memory may
   * then differ from its log, so it is reloaded once the partition is writable again.
   */
  #hasDropped = false;
  /** Whether the coordinator's partition was short of disk space at the last periodic check. */
  #isDiskShort = false;
  #timer: TimerHandle | undefined;
  #timerMs = Infinity;
  #nextTickMs = 0;
  /** The id of the latest internal write. These ids are negative, so they cannot clash with ids of client requests. */
  #lastCommit = 0;

  constructor(
    shard: CoordinatorStateShard<Request, Response, Notice>,
    { held, leaderEpoch, logEndOffset, highWatermark }: LeaderPartitionState,
    deps: RunningShardDeps,
    events: CoordinatorShardEvents<Notice>,
  ) {
    this.#shard = shard;
    this.#partition = held;
    this.#epoch = leaderEpoch;
    this.#nextOffset = logEndOffset;
    this.#appendedTo = logEndOffset;
    this.#highWatermark = highWatermark;
    this.#deps = deps;
    this.#reportSizes = deps.stateBudgets.reporter();
    this.#events = events;
    this.#batches = new CoordinatorBatchBuilder(deps);
  }

  get isServing(): boolean {
    return this.#state === 'serving';
  }

  get #partitionAddress(): PartitionAddress {
    return { topicId: this.#partition.topicId, partition: this.#partition.number };
  }

  get #led(): LeaderPartitionState | undefined {
    return this.#deps.partitions.led(this.#partitionAddress);
  }

  /** Whether this broker may still act as the leader: the controller or the followers have recently confirmed it. */
  get #mayAppend(): boolean {
    const { partitions } = this.#deps;
    return partitions.hasLease() || partitions.hasExtendedLease(this.#partitionAddress);
  }

  // --------------------------------------------------------------------------------------- loading

  async load(from: Offset): Promise<void> {
    const { clock, metrics, logger } = this.#deps;
    const startedMs = clock.monotonicMs();
    const { topicId, number: partition, name } = this.#partition;
    const leaderEpoch = this.#epoch;
    const part = { at: { topicId, partition }, leaderEpoch, from, to: this.#nextOffset };
    let records: number;
    try {
      records = await replayCoordinatorLog(
        this.#deps,
        part,
        this.#shard,
        () => this.#state === 'loading',
      );
    } catch (error) {
      this.#failed('its log could not be loaded', error);
      return;
    }
    if (this.#state !== 'loading') return;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.loaded(records, tookMs);
    if (records > 0) logger.info('a coordinator has loaded', { partition: name, records, tookMs });
    this.#isReplayed = true;
    this.#serveIfCommitted();
  }

  #serveIfCommitted(): void {
    if (this.#state !== 'loading' || !this.#isReplayed) return;
    if (this.#highWatermark < this.#nextOffset) return;
    this.#state = 'serving';
    this.#decide((now) => this.#shard.loaded(now));
    this.#serveAwaitingLoad();
  }

  #serveAwaitingLoad(): void {
    const early = [...this.#awaitingLoad];
    this.#awaitingLoad.clear();
    for (const [id, { request, answer }] of early) this.call(request, id, answer);
  }

  get #knowsLatest(): boolean {
    return this.#deps.partitions.knowsLatest(this.#partitionAddress);
  }

  #serveIfLatest(): void {
    if (this.#state === 'serving' && this.#awaitingLoad.size > 0 && this.#knowsLatest)
      this.#serveAwaitingLoad();
  }

  // --------------------------------------------------------------------------------------- serving

  /**
   * Passes a request to the coordinator. If the coordinator is not ready, the request is queued or
   * refused. `answer` is called once, possibly before this method returns.
   */
  call(request: Request, id: CallId, answer: ShardReplyCallback<Response>): void {
    // Fail fast if a full disk is blocking the replication of the coordinator's earlier records,
    // because no reply can be sent until those records are committed.
    if (this.#isDiskShort && this.#highWatermark < this.#nextOffset) {
      answer({ refusal: this.#writeRefusal() });
      return;
    }
    if (this.#state === 'loading') {
      this.#queueUntilLoaded(request, id, answer);
      return;
    }
    if (this.#state === 'closed') {
      answer({ refusal: coordinatorLoadingError(this.#partition, this.#deps) });
      return;
    }
    const hasLease = this.#deps.partitions.hasLease();
    if (!hasLease && !(this.#shard.worksWithoutController?.(request) === true && this.#mayAppend)) {
      const message = `the coordinator (${this.#partition.name}) has lost contact with the controllers: try again shortly`;
      this.#postpone(request, id);
      answer({ refusal: { code: 'COORDINATOR_NOT_AVAILABLE', message } });
      return;
    }
    if (this.#mustCatchUp) {
      this.#queueUntilLoaded(request, id, answer);
      this.#runPostponedRequests();
      return;
    }
    if (this.#hasDropped && this.#shard.needsAllWritten?.(request) === true) {
      answer({ refusal: this.#writeRefusal() });
      return;
    }
    if (this.#shard.needsFreshState?.(request) === true && !this.#knowsLatest) {
      this.#queueUntilLoaded(request, id, answer);
      void this.#deps.partitions.untilCertain().then(() => this.#serveIfLatest());
      return;
    }
    const refusal = this.#budgetRefusal(request);
    if (refusal !== undefined) {
      answer({ refusal });
      return;
    }
    this.#callers.set(id, hasLease ? answer : this.#onceConfirmed(answer));
    this.#decide((now) => this.#shard.handle(request, id, now));
  }

  #budgetRefusal(request: Request): CallRefusal | undefined {
    const wanted = this.#shard.createdState?.(request);
    if (wanted === undefined) return undefined;
    const { kinds, isGrowth = false, code = 'COORDINATOR_LOAD_IN_PROGRESS' } = wanted;
    const budgets = this.#deps.stateBudgets;
    this.#measure();
    for (const kind of kinds) {
      const message = isGrowth ? budgets.whyNoRoomToGrow(kind) : budgets.whyNoRoom(kind);
      if (message !== undefined) return { code, message };
    }
    return undefined;
  }

  #measure(): void {
    this.#reportSizes(this.#state === 'closed' ? {} : (this.#shard.sizes?.() ?? {}));
  }

  /**
   * Wraps a reply callback so that it waits until the followers have confirmed that this broker
   * still leads the partition (invariant G4). Only the reply is delayed, so requests keep their
   * order.
   */
  #onceConfirmed(answer: ShardReplyCallback<Response>): ShardReplyCallback<Response> {
    const confirmation = this.#deps.partitions.confirmLeadership(this.#partitionAddress);
    return (outcome) => {
      // A stopped coordinator replies only with errors. Those contain no stale state, so they can
      // be sent without checking that this broker is still the leader.
      if (this.#state === 'closed') return answer(outcome);
      void confirmation.then((isConfirmed) =>
        answer(isConfirmed ? outcome : { refusal: unconfirmedRefusal(this.#partition) }),
      );
    };
  }

  /** Writes the records, and resolves when they and all earlier ones are committed. */
  commit(records: readonly CoordinatorRecord[]): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#checkLatest();
      const to = --this.#lastCommit as CallId;
      this.#callers.set(to, (outcome) => {
        if ('response' in outcome) resolve();
        else reject(new ApiError(outcome.refusal.code, outcome.refusal.message));
      });
      // The response is only a placeholder: this method just waits for the commit, so the cast is
      // safe.
      this.#decide(() => ({
        records,
        replies: [{ to, outcome: { response: undefined as Response } }],
        notices: [],
      }));
    });
  }

  async adopt(adoption: MirroredStateImport, check: () => void): Promise<void> {
    this.#checkLatest();
    check();
    let [batch, bytes]: [(readonly CoordinatorRecord[])[], number] = [[], 0];
    for (const records of this.#shard.importState?.(adoption) ?? []) {
      for (const { key, value } of records) bytes += key.length + (value?.length ?? 0);
      if (batch.push(records) < ADOPTION_STEPS && bytes < ADOPTION_BYTES) continue;
      await this.commit(batch.flat());
      await nextTurn(this.#deps.timers);
      [batch, bytes] = [[], 0];
      check();
    }
    await this.commit(batch.flat());
  }

  #checkLatest(): void {
    if (this.isServing && this.#knowsLatest) return;
    const { code, message } = (this.isServing ? unconfirmedRefusal : coordinatorLoadingError)(
      this.#partition,
      this.#deps,
    );
    throw new ApiError(code, message);
  }

  #queueUntilLoaded(request: Request, id: CallId, answer: ShardReplyCallback<Response>): void {
    const untilMs = this.#deps.clock.monotonicMs() + LOAD_WAIT_MS;
    this.#awaitingLoad.set(id, { request, answer, untilMs });
  }

  #postpone(request: Request, id: CallId): void {
    if (this.#postponed.length < POSTPONED_MAX && this.#shard.isNeverRetried?.(request) === true)
      this.#postponed.push([request, id]);
  }

  get #mustCatchUp(): boolean {
    return this.#postponed.length > 0 && this.isServing && this.#deps.partitions.hasLease();
  }

  /** Runs the requests that arrived while the coordinator was unavailable, one per event-loop turn. */
  #runPostponedRequests(): void {
    if (this.#isCatchingUp || !this.#mustCatchUp) return;
    this.#isCatchingUp = true;
    this.#deps.timers.soon(() => {
      this.#isCatchingUp = false;
      const call = this.#mustCatchUp ? this.#postponed.shift() : undefined;
      if (call !== undefined) this.#decide((now) => this.#shard.handle(...call, now));
      if (this.#mustCatchUp) this.#runPostponedRequests();
      else this.#serveAwaitingLoad();
    });
  }

  /** Drops a call whose caller no longer waits. Returns false if it was already answered. */
  forget(id: CallId): boolean {
    const early = this.#awaitingLoad.get(id);
    if (early !== undefined) this.#postpone(early.request, id);
    if (this.#awaitingLoad.delete(id)) return true;
    const isWaiting = this.#callers.delete(id);
    if (isWaiting) this.#shard.abandonCall(id);
    return isWaiting;
  }

  rightsChanged(): void {
    if (this.#state === 'serving')
      this.#decide(() => this.#shard.rightsChanged?.() ?? EMPTY_COORDINATOR_DECISION);
  }

  topicsChanged(names: ReadonlySet<string>): void {
    if (this.#state === 'serving') this.#decide((now) => this.#shard.topicsChanged(names, now));
  }

  /**
   * Sends the replies whose records are now committed. Must be called when the high watermark
   * advances.
   */
  committed(highWatermark: Offset): void {
    this.#highWatermark = highWatermark;
    this.#serveIfCommitted();
    this.#waiting.takeUpTo(highWatermark, (decision) => this.#deliver(decision));
  }

  /**
   * Times out waiting calls, and retries calls and appends that were held back. Must be called
   * regularly.
   */
  review(): void {
    this.#measure();
    this.#isDiskShort = this.#led?.shortage !== undefined;
    this.#serveIfLatest();
    this.#refuseAwaitingLoad();
    this.#runPostponedRequests();
    this.#waiting.expire(this.#deps.clock.monotonicMs(), ({ replies }) => {
      const message =
        'the replicas did not confirm the change in time: it may still take effect. Try again';
      this.#refuse(replies, { code: 'COORDINATOR_NOT_AVAILABLE', message });
    });
    if (this.#hasDropped && this.#isWritable(this.#led)) {
      this.#failed('some of its decisions could not be written');
    }
    this.#appendSoon();
  }

  /** Stops the shard for good, and refuses all waiting calls. */
  close(refusal: CallRefusal): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#measure();
    this.#timer?.cancel();
    const early = [...this.#awaitingLoad.values()].map(({ answer }) => answer);
    const callers = [...early, ...this.#callers.values()];
    this.#awaitingLoad.clear();
    this.#callers.clear();
    for (const answer of callers) answer({ refusal });
  }

  #refuseAwaitingLoad(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, { request, answer, untilMs }] of this.#awaitingLoad) {
      if (nowMs < untilMs) return;
      this.#awaitingLoad.delete(id);
      this.#postpone(request, id);
      const refusal = this.#state === 'loading' ? coordinatorLoadingError : unconfirmedRefusal;
      answer({ refusal: refusal(this.#partition, this.#deps) });
    }
  }

  #decide(
    ask: (now: CoordinatorTime) => CoordinatorDecision<Response, Notice>,
    isTick = false,
  ): void {
    const { sessions, clock, expiry } = this.#deps;
    try {
      // Read the clock for group members' session timeouts. All of this topic's coordinators on the
      // broker share it, and it stands still while the broker has no contact with the controller.
      const monotonicMs = sessions.nowMs();
      const now = { monotonicMs, wallMs: clock.wallMs(), expiryMs: expiry.nowMs() };
      const isTaken = this.#applyDecision(ask(now));
      if (isTick) this.#nextTickMs = monotonicMs + (isTaken ? TICK_EVERY_MS : UNWRITTEN_TICK_MS);
      // The coordinator has handled timeouts, but could not write the resulting records. No client
      // will retry that work, so mark the coordinator to be reloaded from its log.
      if (isTick && !isTaken) this.#hasDropped = true;
      if (this.#state === 'serving') this.#setTimer();
    } catch (error) {
      this.#failed('the coordinator has failed', error);
    }
  }

  /**
   * Writes the records that the coordinator has produced for a call or timeout, and sends the
   * replies once they are committed. Returns false if the records could not be written; the
   * decision then has no effect.
   */
  #applyDecision(decision: CoordinatorDecision<Response, Notice>): boolean {
    const { records, marker, replies, notices } = decision;
    const refusal = records.length > 0 || marker !== undefined ? this.#write(decision) : undefined;
    if (refusal !== undefined) {
      this.#refuse(replies, refusal);
      return false;
    }
    if (this.#nextOffset <= this.#highWatermark) this.#deliver(decision);
    else if (replies.length > 0 || notices.length > 0) {
      const deadlineMs = this.#deps.clock.monotonicMs() + COMMIT_TIMEOUT_MS;
      this.#waiting.add(this.#nextOffset, deadlineMs, decision);
    }
    return true;
  }

  /**
   * Queues a decision's records for the next append, and applies them to the shard's state. Returns
   * a refusal instead if they cannot be written.
   */
  #write({
    records,
    producer,
    marker,
  }: CoordinatorDecision<Response, Notice>): CallRefusal | undefined {
    const led = this.#led;
    if (!this.#isWritable(led)) {
      this.#hasDropped = true;
      return this.#writeRefusal();
    }
    if (!this.#batches.add(records, led.batchBytesMax, producer)) {
      const { name, topic } = this.#partition;
      const message = `the change needs more than ${led.batchBytesMax} bytes, the max.message.bytes of "${topic}"`;
      this.#deps.logger.error('a decision of a coordinator is too large', {
        partition: name,
        records: records.length,
        do: `increase max.message.bytes of ${topic}`,
      });
      return { code: 'MESSAGE_TOO_LARGE', message };
    }
    const { producerId = -1, producerEpoch = -1 } = producer ?? {};
    const timestampMs = this.#deps.clock.wallMs();
    for (const record of records) {
      const offset = this.#nextOffset++;
      this.#shard.replay(record, { offset, timestampMs, producerId, producerEpoch });
    }
    if (marker !== undefined) {
      this.#batches.addMarker(marker);
      this.#nextOffset++;
      this.#shard.replayMarker?.(marker);
    }
    this.#appendSoon();
    return undefined;
  }

  #isWritable(led: LeaderPartitionState | undefined): led is LeaderPartitionState {
    return led?.hasEnoughInSync === true && led.shortage === undefined && this.#mayAppend;
  }

  #writeRefusal(): CallRefusal {
    const shortage = this.#led?.shortage;
    if (shortage === undefined) return unwritableRefusal(this.#partition);
    const lasts = this.#deps.clock.monotonicMs() - shortage.sinceMs >= SHORTAGE_GRACE_MS;
    return { code: lasts ? 'DISK_FULL' : 'COORDINATOR_NOT_AVAILABLE', message: shortage.message };
  }

  /**
   * Schedules an append of the queued batches, unless an earlier append is not committed yet. That
   * makes appends fewer and larger under load, where many small ones would take seconds to commit.
   */
  #appendSoon(): void {
    if (this.#isAppendDue || this.#appends > 0 || this.#batches.isEmpty) return;
    this.#isAppendDue = true;
    this.#deps.rounds.next((done) => {
      this.#isAppendDue = false;
      // Skip the append if this broker is not sure that it is still the leader. The batches stay
      // queued, and a periodic check tries again.
      if (this.#state === 'serving' && this.#mayAppend) this.#append(done);
      else done();
    });
  }

  #append(done: () => void): void {
    const batches = this.#batches.take();
    this.#appends = batches.length;
    for (const { bytes, count } of batches) {
      const options = {
        origin: 'service',
        acks: -1,
        baseOffset: this.#appendedTo,
        leaderEpoch: this.#epoch,
        timeoutMs: COMMIT_TIMEOUT_MS,
      } as const;
      this.#appendedTo = (this.#appendedTo + count) as Offset;
      this.#deps.metrics.written(count);
      this.#deps.partitions.append(this.#partitionAddress, bytes, options, (outcome) => {
        this.#appends -= 1;
        if (this.#appends === 0) done();
        this.#appended(outcome);
      });
    }
  }

  #appended(outcome: AppendOutcome): void {
    if (this.#state !== 'serving') return;
    // An append that timed out is in the local log, and may still be committed. So treat it like a
    // successful one. The requests that wait for it have their own timeout.
    const isInLog =
      outcome.kind === 'appended' ||
      (outcome.written === 'unknown' && outcome.code === 'REQUEST_TIMED_OUT');
    if (isInLog) this.#appendSoon();
    // The append has failed, so reload the coordinator's state from the log. If this broker no
    // longer leads the partition, skip that: the coordinator is about to be closed anyway.
    else if (this.#led?.leaderEpoch === this.#epoch) this.#failed(outcome.message);
  }

  #deliver({ replies, notices }: CoordinatorDecision<Response, Notice>): void {
    for (const { to, outcome } of replies) this.#answer(to, outcome);
    for (const notice of notices) this.#events.notify(notice);
  }

  #refuse(replies: readonly CoordinatorReply<Response>[], refusal: CallRefusal): void {
    for (const { to } of replies) this.#answer(to, { refusal });
  }

  #answer(to: CallId, outcome: ShardCallOutcome<Response>): void {
    const answer = this.#callers.get(to);
    this.#callers.delete(to);
    answer?.(outcome);
  }

  // ---------------------------------------------------------------------------------------- timers

  #setTimer(): void {
    const deadlineMs = this.#shard.nextDeadlineMs() ?? Infinity;
    // If the timer is already set for an earlier time, leave it. Waking up too early costs less
    // than resetting the timer whenever a member's heartbeat moves the deadline.
    if (deadlineMs >= this.#timerMs || deadlineMs === Infinity) return;
    this.#timer?.cancel();
    const { sessions, timers } = this.#deps;
    const nowMs = sessions.nowMs();
    this.#timerMs = Math.max(deadlineMs, this.#nextTickMs);
    this.#timer = timers.after(Math.max(0, this.#timerMs - nowMs), () => this.#tick());
  }

  #tick(): void {
    if (this.#state !== 'serving') return;
    this.#timerMs = Infinity;
    const nowMs = this.#deps.sessions.nowMs();
    const isDue = (this.#shard.nextDeadlineMs() ?? Infinity) <= nowMs;
    if (isDue && this.#deps.partitions.hasLease()) {
      this.#decide((now) => this.#shard.tick(now), true);
    } else {
      this.#nextTickMs = nowMs + TICK_EVERY_MS;
      this.#setTimer();
    }
  }

  #failed(reason: string, error?: unknown): void {
    if (this.#state === 'closed') return;
    const { name } = this.#partition;
    const facts = {
      partition: name,
      reason,
      ...(error !== undefined && { error: stackOf(error) }),
    };
    this.#deps.logger.warn('a coordinator loads its state again', facts);
    const message = `the coordinator (${name}) has to load its state again: try again shortly`;
    this.close({ code: 'COORDINATOR_NOT_AVAILABLE', message });
    this.#events.failed();
  }
}

/**
 * The refusal of a coordinator that has not loaded its state. Without a lease it may have been
 * replaced, so it must not ask callers to wait for it: Kafka's Heartbeat even succeeds during a load.
 */
export function coordinatorLoadingError(
  held: HostedPartition,
  { partitions }: Pick<ShardLogDeps, 'partitions'>,
): CallRefusal {
  const { name, topicId, number: partition } = held;
  if (!partitions.hasLease() && !partitions.hasExtendedLease({ topicId, partition }))
    return unconfirmedRefusal(held);
  const message = `the coordinator (${name}) is loading its state: try again shortly`;
  return { code: 'COORDINATOR_LOAD_IN_PROGRESS', message };
}

function unwritableRefusal({ name }: HostedPartition): CallRefusal {
  const message = `${name} cannot be written now, because too few of its replicas are in sync: try again when more brokers are up`;
  return { code: 'COORDINATOR_NOT_AVAILABLE', message };
}

function unconfirmedRefusal({ name }: HostedPartition): CallRefusal {
  const message = `this broker cannot confirm that it is still the coordinator (${name}): try again shortly`;
  return { code: 'COORDINATOR_NOT_AVAILABLE', message };
}

const stackOf = (error: unknown): string =>
  error instanceof Error ? (error.stack ?? error.message) : errorMessageOf(error);
