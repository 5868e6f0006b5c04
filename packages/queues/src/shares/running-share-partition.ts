/**
 * Runs one share partition on the partition's leader, for one leader epoch:
 *
 *     loading ──(the coordinator has sent the state)──> serving ──(the epoch ends)──> ending ──> closed
 *
 * In the state `ending`, members can still finish the jobs that they hold. The share partition also
 * closes if a state write is refused, the group is reset, or it is idle. The next request reloads it.
 */
import { concatBytes } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { nextTurn, sleep } from '@relevo/base/sleep';
import type { JobReclaimedAfterFailover } from '@relevo/client-core/work/leader-messages';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import { topicStateError } from '@relevo/controller/topics/topic-state';
import { chooseJobs } from '@relevo/coordination/shares/job-choice';
import type { JobAcquireRequest } from '@relevo/coordination/shares/job-choice';
import { countOffsets } from '@relevo/coordination/shares/offset-ranges';
import type {
  OpenedShareState,
  SharePartitionId,
  ShareStateChange,
} from '@relevo/coordination/shares/share-calls';
import { SharePartition } from '@relevo/coordination/shares/share-partition';
import type { LockedRecords } from '@relevo/coordination/shares/share-partition';
import type {
  Acknowledgement,
  AcquiredRange,
  SharePartitionBlockingJob,
} from '@relevo/coordination/shares/share-types';
import { QueueStallWatch } from '@relevo/coordination/shares/stall-watch';
import type { UnfinishedJobs } from '@relevo/coordination/shares/unfinished-jobs';
import { isFencedEpochError, retryWhile } from '@relevo/node/coordinators/retries';
import type { AcknowledgeRequest } from '@relevo/node/peers/calls/queues';
import type {
  LeaderEpochEndOutcome,
  LeaderPartitionState,
  PartitionAddressWithEpoch,
  Refusal,
} from '@relevo/replicas/partition-io';
import { countOffsetsInRanges } from '../rate/permits.ts';
import { DeadLetterWriter } from './dead-letter-writer.ts';
import { JobReader } from './job-reader.ts';
import { findTopicOfPartition } from './partition-leaders.ts';
import { readMonotonicAndWallTime } from './share-deps.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import type { JobLockReclaimOutcome, JobLockReclaimRequest } from './share-io.ts';
import { initialShareOffset, readIsolationOf, shareDeliveryRules } from './share-settings.ts';
import { ShareStateStore } from './share-state-store.ts';

/** How often `review` must be called. */
export const SHARE_PARTITION_REVIEW_INTERVAL_MS = 250;
/** Jobs that become due within this time share one delivery and one write of the state. */
const TICK_GAP_MS = 10;
const LOAD_TIMEOUT_MS = 10_000;
/** How long a share partition whose leader epoch has ended waits for its last state write. */
const LAST_WRITE_MS = 10_000;
/** A share partition is unloaded this long after the last request. */
const IDLE_MS = 5 * 60_000;

/** A description has only this much of a job's key. */
const KEY_BYTES_MAX = 1_024;

/** A request that waits for records. */
export interface AcquireWaiter {
  /** Whether the request waits for a share partition that is still loading its state or reading its log. */
  readonly isDeferred: boolean;
  attempt(): void;
  /** Ends the waiting request, which `share` cannot serve. If there is no error (`refusal`), the member may retry. */
  abort(share: RunningSharePartition, refusal: Refusal | undefined): void;
}

export interface AcquiredShareBatches {
  readonly batches: Uint8Array;
  readonly plainBytes: number;
  /** The granted records from this offset on are not included in `batches`. */
  readonly endOffset: number;
  readonly refusal?: Refusal | undefined;
}

export const NO_ACQUIRED_SHARE_BATCHES: AcquiredShareBatches = {
  batches: new Uint8Array(0),
  plainBytes: 0,
  endOffset: 0,
};

export class RunningSharePartition {
  /** The requests that wait for records, longest waiting first. */
  readonly waiters: Set<AcquireWaiter> = new Set();
  /** Resolves when the share partition has loaded its state or has closed, with an error if loading failed. */
  readonly loaded: Promise<Refusal | undefined>;
  /**
   * This partition's place in the round robin of acquiring records. Among partitions of equal
   * priority, the one with the lowest value is asked first.
   */
  turn = 0;
  /** When a worker last got jobs of this share partition under a rate limit. */
  permittedMs: number = Number.MIN_SAFE_INTEGER;
  readonly #id: SharePartitionId & PartitionAddressWithEpoch;
  readonly #name: string;
  readonly #deps: SharePartitionDeps;
  readonly #onClosed: () => void;
  readonly #core: SharePartition;
  readonly #store: ShareStateStore;
  readonly #reader: JobReader;
  readonly #deadLetters: DeadLetterWriter;
  readonly #stallWatch = new QueueStallWatch();
  #settings: ShareSettings;
  #state: 'loading' | 'serving' | 'ending' | 'closed' = 'loading';
  /**
   * The monotonic time from which the next leader may open the share state, and fence this leader.
   */
  #takeoverMs = Infinity;
  #closeReason: Refusal | undefined;
  /** The state of reading jobs from the log. A failed read is retried at the next periodic check (`review`). */
  #reading: 'idle' | 'busy' | 'failed' = 'idle';
  /**
   * Whether a member has used this share partition. Only then is state created at the coordinator;
   * queries of operators create none.
   */
  #hasMembers = false;
  #usedMs: number;
  #timer: TimerHandle | undefined;
  #tickedMs = -Infinity;
  #timerMs = Infinity;

  constructor(
    group: string,
    led: LeaderPartitionState,
    deps: SharePartitionDeps,
    onClosed: () => void,
  ) {
    const { held, leaderEpoch } = led;
    const id = { group, topicId: held.topicId, partition: held.number, leaderEpoch };
    this.#id = id;
    this.#name = held.name;
    this.#deps = deps;
    this.#onClosed = onClosed;
    this.#usedMs = deps.clock.monotonicMs();
    this.#settings = deps.settingsOf(group);
    const core = new SharePartition(
      shareDeliveryRules(this.#settings),
      (outcome, records) => deps.shareMetrics.count(outcome, records),
      deps.random,
    );
    this.#core = core;
    this.#store = new ShareStateStore(id, core.jobs, deps, {
      writing: (change) => this.#logLosses(change),
      written: this.advance,
      failed: this.#failed,
    });
    this.#reader = new JobReader({ ...id, topic: held.topic }, core, deps);
    this.#deadLetters = new DeadLetterWriter(
      { id, topic: held.topic, core, store: this.#store, reader: this.#reader },
      deps,
    );
    this.loaded = this.#load(deps.deliveryLease.takeoverInMs(led)).catch(this.#failed);
  }

  /** The unfinished jobs, or undefined while the share partition is loading, ending or closed. */
  get jobs(): UnfinishedJobs | undefined {
    return this.#state === 'serving' ? this.#core.jobs : undefined;
  }

  /**
   * Whether the share partition is loading, reading the log or waiting for claims, and so may have records in a moment.
   */
  get isPreparing(): boolean {
    return (
      this.#state === 'loading' || this.#reading === 'busy' || this.#core.jobs.claimants.areAwaited
    );
  }

  /** The job that holds up the whole share partition. There is none while the queue is paused. */
  get stall(): SharePartitionBlockingJob | undefined {
    return this.#isMeantToDeliver ? this.#stallWatch.stall : undefined;
  }

  /** Reads the key of a job. Returns undefined if it has none, or if the log cannot be read now. */
  async keyOf(offset: number): Promise<Uint8Array | undefined> {
    const record = await this.#reader
      .record(offset)
      .catch((error: unknown) => void this.#readRefusal(error));
    return record?.key ? new Uint8Array(record.key.subarray(0, KEY_BYTES_MAX)) : undefined;
  }

  /** Whether the metadata has a later leader epoch. */
  get isOutdated(): boolean {
    const known = findTopicOfPartition(this.#deps.image(), this.#id)?.partitions[
      this.#id.partition
    ];
    return (known?.leaderEpoch ?? -1) > this.leaderEpoch;
  }

  get leaderEpoch(): number {
    return this.#id.leaderEpoch;
  }

  /**
   * Resolves when the coordinator has replicated the share partition's current state, or with the
   * error that prevents this.
   */
  stored(): Promise<Refusal | undefined> {
    this.#usedMs = this.#deps.clock.monotonicMs();
    return this.#store.stored();
  }

  // --------------------------------------------------------------------------------------- members

  usedByMember(): void {
    this.#hasMembers = true;
    this.#usedMs = this.#deps.clock.monotonicMs();
  }

  addWaiter(waiter: AcquireWaiter): void {
    this.usedByMember();
    this.waiters.add(waiter);
  }

  /**
   * Locks available records for a member. The caller must then read them with `recordsOf`, and hand
   * them over with `deliver`.
   */
  acquire(
    demand: Omit<JobAcquireRequest, 'highWatermark'>,
    canClaim = false,
  ): LockedRecords | undefined {
    const led = this.#led();
    if (led === undefined || !this.#isOpenToMembers) return undefined;
    const claimEpoch = canClaim ? led.leaderEpoch : undefined;
    const grant = this.#core.acquire(
      { ...demand, claimEpoch, highWatermark: led.highWatermark },
      readMonotonicAndWallTime(this.#deps),
    );
    // A newer leader may exist, and may have finished these jobs. If so, write to the share
    // coordinator before delivering them: it refuses the writes of a deposed leader.
    const isInDoubt = grant !== undefined && !this.#deps.deliveryLease.isHeld(this.#id);
    if (isInDoubt) this.#core.jobs.changed();
    this.#startWork();
    return isInDoubt ? { ...grant, needsWrite: true } : grant;
  }

  /** Returns how many records `acquire` would lock for a member now. */
  countAvailable(member: string, maxRecords: number): number {
    const led = this.#core.mayDeliver && this.#isOpenToMembers ? this.#led() : undefined;
    if (led === undefined) return 0;
    const demand = { member, maxRecords, isStrict: true, highWatermark: led.highWatermark };
    return countOffsetsInRanges(
      chooseJobs(this.#core.jobs, demand, shareDeliveryRules(this.#settings)).ranges,
    );
  }

  async recordsOf(
    grant: LockedRecords,
    maxBytes: number,
    atLeastOne: boolean,
  ): Promise<AcquiredShareBatches> {
    try {
      const { batches, ...rest } = await this.#reader.collect(grant.ranges, maxBytes, atLeastOne);
      const [first] = batches;
      return { batches: first && batches.length === 1 ? first : concatBytes(batches), ...rest };
    } catch (error) {
      return { ...NO_ACQUIRED_SHARE_BATCHES, refusal: this.#readRefusal(error) };
    }
  }

  /**
   * Marks the acquired records below `endOffset` as delivered, which starts their lock timeout, and
   * returns them. The rest of `grant` becomes available again.
   */
  deliver(grant: LockedRecords, endOffset: number): AcquiredRange[] {
    if (this.#state !== 'serving') return [];
    // Check again that this broker's leader lease has not expired (invariant P7): the process may
    // have been frozen since the records were locked, and another broker may lead now.
    const { partitions, deliveryLease } = this.#deps;
    const maySend = grant.needsWrite ? partitions.hasLease() : deliveryLease.isHeld(this.#id);
    const ranges = this.#core.deliver(
      grant,
      maySend ? endOffset : 0,
      readMonotonicAndWallTime(this.#deps),
    );
    this.advance();
    return ranges;
  }

  /**
   * Whether these acknowledgements are still accepted although this broker's leader epoch has
   * ended. For a short time, members may finish their jobs, but not renew their locks.
   */
  acceptsLateAcknowledgements({ acknowledgements }: AcknowledgeRequest): boolean {
    return (
      this.#state === 'ending' &&
      this.#deps.clock.monotonicMs() < this.#takeoverMs &&
      acknowledgements.every(({ type }) => type !== 'renew' && type !== 'progress')
    );
  }

  /**
   * Applies a member's acknowledgements. Call it only in the state `serving`, or if
   * `acceptsLateAcknowledgements(request)` is true. Only acknowledgements that are not persisted need a check that
   * this broker still leads, because the share coordinator refuses a deposed leader's writes.
   */
  acknowledge(
    { member, canClaim = false, acknowledgements }: AcknowledgeRequest,
    done: (refusal: Refusal | undefined) => void,
  ): void {
    const { jobs } = this.#core;
    if (canClaim && jobs.claimants.awaits(member)) return done(JOBS_NOT_RECLAIMED_REFUSAL);
    // Workers over HTTP or Kafka's protocol, and older SDKs, can learn of a cancellation only by a refused renewal.
    if (
      !canClaim &&
      acknowledgements.length === 1 &&
      acknowledgements.every((each) => renewsCancelled(jobs, each))
    )
      return done(CANCELLED);
    // Lock renewals are persisted only in a key-ordered queue. The write fails on a deposed leader,
    // which must not extend a lock while the new leader hands out jobs with the same key.
    const needsWrite =
      this.#settings.ordering === 'key' || acknowledgements.some(({ type }) => type !== 'renew');
    if (!needsWrite && !this.#deps.partitions.hasLease())
      return done(NO_JOB_DELIVERY_LEASE_REFUSAL);
    // A worker that ends a cancelled job must hear of that before the outcome, or it would report the job as failed.
    for (const { type, firstOffset } of acknowledgements)
      if ((type === 'release' || type === 'reject') && jobs.isCancelled(firstOffset))
        this.#notifyCancelled([firstOffset]);
    const refusal = this.#store.isFull
      ? STORE_FULL
      : this.#core.acknowledge(member, acknowledgements, readMonotonicAndWallTime(this.#deps));
    if (refusal === undefined && needsWrite) {
      this.#deps.rateLimits.throttleOf(this.#id.group)?.acknowledged(this, acknowledgements);
      this.#core.jobs.changed();
      this.#store.whenStored(done);
    }
    this.advance();
    if (refusal !== undefined) done({ ...refusal, message: `${this.#name}: ${refusal.message}` });
    else if (!needsWrite) done(undefined);
  }

  /** Lets a worker keep the jobs that it has from earlier leaders. See `BrokerShareGroupApi.claim`. */
  async claim(
    { member, at, jobs }: JobLockReclaimRequest,
    done: (outcome: JobLockReclaimOutcome) => void,
  ): Promise<void> {
    this.usedByMember();
    const { partitions, deliveryLease } = this.#deps;
    // The answer restarts the worker's locks, so no newer leader may have opened the state. The
    // delivery lease proves that, and so does a write that the share coordinator accepts.
    const isInDoubt = jobs.length > 0 && !deliveryLease.isHeld(at);
    if (at.leaderEpoch !== this.leaderEpoch) return done(CANNOT_DECIDE);
    if (this.#state !== 'serving')
      return done(isInDoubt ? CANNOT_DECIDE : SHARE_STATE_LOADING_REFUSAL);
    const epochs = [...new Set(jobs.map(({ leaderEpoch }) => leaderEpoch))];
    const decide = (ends: readonly LeaderEpochEndOutcome[]): JobLockReclaimOutcome => {
      if (this.#state !== 'serving' || !partitions.hasLease()) return CANNOT_DECIDE;
      // After an unclean election, an offset beyond the end of the claim's epoch belongs to another record.
      const endOffsets = new Map<number | undefined, number>();
      for (const [index, end] of ends.entries()) {
        if (end.kind === 'refused') return CANNOT_DECIDE;
        endOffsets.set(epochs[index], end.endOffset);
      }
      const isInLog = (job: JobReclaimedAfterFailover): boolean =>
        job.topicId === at.topicId && job.offset < (endOffsets.get(job.leaderEpoch) ?? 0);
      const refused = this.#core.claim(
        member,
        jobs.filter(isInLog),
        readMonotonicAndWallTime(this.#deps),
      );
      for (const job of jobs)
        if (!isInLog(job)) refused?.set(job, 'the job is no longer in the log');
      return refused ?? CANNOT_DECIDE;
    };
    if (isInDoubt) this.#core.jobs.changed();
    try {
      const [ends, refusal] = await Promise.all([
        partitions.epochEnds(epochs.map((epoch) => ({ ...at, epoch }))),
        isInDoubt ? this.stored() : undefined,
      ]);
      done(refusal ?? decide(ends));
      this.advance();
    } catch (error) {
      done(this.#failed(error));
    }
  }

  /** Cancels the job at `offset`, or throws an ApiError. Returns false if it was already finished or cancelled. */
  cancel(offset: number): boolean {
    const led = this.#led();
    if (led !== undefined && offset >= led.logEndOffset) {
      const message = `${this.#name} has no job at offset ${offset}: its next offset is ${led.logEndOffset}`;
      throw new ApiError('OFFSET_OUT_OF_RANGE', message);
    }
    // Until the workers have presented their jobs, a job that seems to wait may be running.
    const isReady =
      offset < (led?.highWatermark ?? 0) &&
      !this.#core.jobs.claimants.areAwaited &&
      !this.#store.isFull;
    const refusal = this.#topicStateRefusal ?? (isReady ? undefined : CANNOT_DECIDE);
    if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
    const isNew = this.#core.cancel(offset);
    this.#store.whenStored(() => this.#notifyCancelled([offset]));
    this.advance();
    return isNew;
  }

  releaseAll(member: string): void {
    if (this.#state !== 'serving') return;
    this.#core.releaseAll(member, readMonotonicAndWallTime(this.#deps));
    this.advance();
  }

  // ---------------------------------------------------------------------------------------- events

  /** Serves waiting members and starts the work that is due. Call it after any change. */
  readonly advance = (): void => {
    if (this.#state !== 'serving') return;
    this.#startWork();
    for (const waiter of [...this.waiters]) {
      if (waiter.isDeferred || (this.#core.mayDeliver && this.#isOpenToMembers)) waiter.attempt();
    }
  };

  settingsChanged(): void {
    const settings = this.#deps.settingsOf(this.#id.group);
    if (settings === this.#settings) return;
    this.#settings = settings;
    this.#core.configure(shareDeliveryRules(settings));
    this.advance();
  }

  /**
   * Stops handing out jobs, because the leader epoch has ended. Returns true if the share partition
   * stays open for acquired jobs or unsaved changes, and false if it has closed.
   */
  end(refusal: Refusal): boolean {
    if (
      this.#state !== 'serving' ||
      (this.#store.isStored && this.#core.jobs.window.counts.acquired === 0)
    ) {
      this.close(refusal);
      return false;
    }
    this.#notifyOrphaned();
    this.#state = 'ending';
    this.#takeoverMs = this.#deps.clock.monotonicMs() + this.#deps.deliveryLease.durationMs;
    this.#closeReason = refusal;
    this.#timer?.cancel();
    this.#abortWaiters(refusal);
    return true;
  }

  review(): void {
    if (this.#state === 'ending') {
      this.#store.flush();
      const untilMs = this.#takeoverMs + (this.#store.isStored ? 0 : LAST_WRITE_MS);
      if (this.#deps.clock.monotonicMs() >= untilMs) this.close(this.#closeReason);
    }
    if (this.#state !== 'serving') return;
    const { acquired, archiving } = this.#core.jobs.window.counts;
    const isUsed = this.waiters.size + acquired + archiving > 0 || !this.#store.isStored;
    if (!isUsed && this.#deps.clock.monotonicMs() - this.#usedMs > IDLE_MS) return this.close();
    if (this.#reading === 'failed') this.#reading = 'idle';
    if (!this.#deps.partitions.hasLease()) this.#abortWaiters(NO_JOB_DELIVERY_LEASE_REFUSAL);
    if (this.waiters.size > 0 && this.#topicStateRefusal !== undefined)
      this.#abortWaiters(this.#topicStateRefusal);
    this.#store.review();
    this.#core.jobs.claimants.removeIdle(this.#deps.clock.monotonicMs());
    this.#notifyCancelled(this.#core.jobs.cancelledInReach());
    this.#readAhead();
    this.advance();
    if (this.#isMeantToDeliver)
      this.#stallWatch.refresh(
        this.#core.jobs,
        shareDeliveryRules(this.#settings),
        readMonotonicAndWallTime(this.#deps),
      );
  }

  close(refusal?: Refusal): void {
    if (this.#state === 'closed') return;
    this.#notifyOrphaned();
    this.#state = 'closed';
    this.#closeReason = refusal;
    this.#timer?.cancel();
    this.#onClosed();
    this.#reader.close();
    this.#store.close(refusal?.message ?? 'the group was reset or deleted');
    this.#abortWaiters(refusal);
  }

  // ------------------------------------------------------------------------------------------ work

  async #load(takeoverInMs: number): Promise<Refusal | undefined> {
    const deps = this.#deps;
    const untilMs = deps.clock.monotonicMs() + takeoverInMs + LOAD_TIMEOUT_MS;
    const shouldContinue = (): boolean =>
      this.#state === 'loading' && deps.clock.monotonicMs() < untilMs;
    // Yield once, so that the code that created this share partition can call `usedByMember` first.
    await Promise.resolve();
    const takeover = takeoverInMs > 0 ? sleep(deps.timers, takeoverInMs) : undefined;
    const open = async (startOffset?: number): Promise<OpenedShareState | undefined> => {
      await takeover;
      return this.#state === 'loading' ? this.#store.open(startOffset, shouldContinue) : undefined;
    };
    let state = this.#hasMembers ? undefined : await open();
    if (state === undefined && this.#hasMembers) {
      // Look up the start offset before calling the share coordinator, which may be slow to start.
      // Otherwise the reset policy `latest` would skip the records produced during that wait.
      const offset = await retryWhile(deps, shouldContinue, () =>
        initialShareOffset(this.#id.group, this.#id, deps),
      );
      state = await open(offset);
    }
    const led = deps.partitions.led(this.#id);
    if (this.#state !== 'loading' || state === undefined || led === undefined) {
      this.close();
      return this.#closeReason;
    }
    this.#core.restore(
      state,
      { logEndOffset: led.logEndOffset, graceMs: deps.graceMs },
      readMonotonicAndWallTime(deps),
    );
    this.#state = 'serving';
    this.#readAhead();
    this.#tick();
    return undefined;
  }

  #notifyCancelled(offsets: readonly number[]): void {
    const { group, topicId, partition } = this.#id;
    for (const offset of offsets) {
      const member = this.jobs?.window.find(offset)?.member;
      if (member === undefined) continue;
      for (const watcher of this.#deps.lockWatchers)
        watcher.cancelled({ group, member }, { topicId, partition, offset });
    }
  }

  /** Reports the running jobs whose keys the next share partition will hand out, unless they are claimed there. */
  #notifyOrphaned(): void {
    if (this.#settings.ordering !== 'key') return;
    const { group, topicId, partition } = this.#id;
    for (const { member, firstOffset, lastOffset } of this.jobs?.window.ranges ?? []) {
      if (member === undefined) continue;
      for (let offset = firstOffset; offset <= lastOffset; offset++)
        for (const watcher of this.#deps.lockWatchers)
          watcher.orphaned({ group, member }, { topicId, partition, offset });
    }
  }

  /** Logs the jobs that are deleted or have failed for good. Their errors are left out, because they can contain a job's data. */
  #logLosses({ events, deleted }: ShareStateChange): void {
    const listed = deleted?.filter(({ isListed }) => isListed) ?? [];
    if (listed.length > 0) {
      this.#deps.logger.warn('records were deleted before a share group had finished them', {
        group: this.#id.group,
        partition: this.#name,
        offsets: countOffsets(listed),
        do: '"relevo queue failed" lists the jobs',
      });
    }
    const failed = events.filter(({ type }) => type === 'failed');
    if (failed.length === 0) return;
    this.#deps.logger.warn('jobs have failed for good', {
      group: this.#id.group,
      partition: this.#name,
      offsets: failed.map(({ offset }) => offset).join(' '),
      do: '"relevo queue failed" lists their errors',
    });
  }

  get #topicStateRefusal(): Refusal | undefined {
    return topicStateError(this.#deps.image(), this.#id.topicId, 'progress', 'take jobs');
  }

  get #isMeantToDeliver(): boolean {
    return (
      this.#state === 'serving' && !this.#settings.paused && this.#topicStateRefusal === undefined
    );
  }

  get #isOpenToMembers(): boolean {
    if (this.#topicStateRefusal !== undefined) return false;
    return !this.#settings.paused && !this.#store.isBehind && this.#deps.partitions.hasLease();
  }

  /**
   * Returns the leader's state of the underlying topic partition, or undefined unless this share
   * partition is serving. Also drops the jobs whose records are below the log start offset.
   */
  #led(): LeaderPartitionState | undefined {
    const led = this.#state === 'serving' ? this.#deps.partitions.led(this.#id) : undefined;
    if (led !== undefined) this.#core.onLogStartAdvanced(led.logStartOffset);
    return led;
  }

  #startWork(): void {
    if (this.#topicStateRefusal !== undefined) return;
    if (this.#reading === 'idle' && this.#nextRead() !== undefined) void this.#read();
    if (this.#deadLetters.isDue)
      this.#deadLetters.writeNextBatch().then(this.advance, this.#failed);
    this.#store.flush();
    const now = readMonotonicAndWallTime(this.#deps);
    const nextMs = this.#core.nextDeadlineMs(now);
    const hasBacklog = nextMs < this.#tickedMs - TICK_GAP_MS;
    const deadlineMs = hasBacklog ? nextMs : Math.max(nextMs, this.#tickedMs + TICK_GAP_MS);
    const waitMs = Math.max(1, deadlineMs - now.monotonicMs);
    // Only a near deadline gets a timer. A distant one is computed again by the periodic `review`,
    // so that a jump of the wall clock does not delay jobs.
    if (waitMs > 2 * SHARE_PARTITION_REVIEW_INTERVAL_MS || deadlineMs + 1 >= this.#timerMs) return;
    this.#timer?.cancel();
    this.#timerMs = deadlineMs;
    this.#timer = this.#deps.timers.after(waitMs, () => this.#tick());
  }

  #tick(): void {
    this.#timerMs = Infinity;
    const now = readMonotonicAndWallTime(this.#deps);
    this.#tickedMs = now.monotonicMs;
    this.#core.tick(now);
    this.advance();
  }

  #nextRead(): (() => Promise<void>) | undefined {
    const led = this.#led();
    if (led === undefined || this.#store.isBehind) return undefined;
    const offset = this.#core.firstUnknownKey;
    if (offset !== undefined)
      return offset < led.highWatermark
        ? () => this.#deps.reads.run(() => this.#reader.readKeys(offset))
        : undefined;
    const upTo = readIsolationOf(this.#settings);
    const end = upTo === 'stable' ? led.lastStableOffset : led.highWatermark;
    return this.#core.jobs.endOffset < end && this.#core.needsMoreJobs
      ? () => this.#deps.reads.run(() => this.#reader.scan(upTo))
      : undefined;
  }

  async #read(): Promise<void> {
    this.#reading = 'busy';
    try {
      for (let read = this.#nextRead(); read !== undefined; read = this.#nextRead()) {
        await read();
        if (this.#nextRead() === undefined) break;
        this.advance();
        await nextTurn(this.#deps.timers);
      }
      this.#reading = 'idle';
    } catch (error) {
      this.#reading = 'failed';
      this.#abortWaiters(this.#readRefusal(error));
    }
    this.advance();
  }

  #readAhead(): void {
    // A failed read-ahead is not reported to members: they get the error when they need these
    // records.
    if (this.#hasMembers)
      this.#reader.readAhead().catch((error: unknown) => this.#readRefusal(error));
  }

  /**
   * Turns the error of a log read into a refusal. Returns undefined if the bounds of the log have
   * just moved, so that the next attempt will work.
   */
  #readRefusal(error: unknown): Refusal | undefined {
    if (!(error instanceof ApiError)) return this.#failed(error);
    const { code, message } = error;
    return code === 'OFFSET_OUT_OF_RANGE' || code === 'OFFSET_NOT_AVAILABLE'
      ? undefined
      : { code, message };
  }

  #abortWaiters(refusal: Refusal | undefined): void {
    for (const waiter of [...this.waiters]) waiter.abort(this, refusal);
  }

  readonly #failed = (error: unknown): Refusal => {
    const { group } = this.#id;
    const why = errorMessageOf(error);
    const isKnown = error instanceof ApiError;
    if (this.#state !== 'closed' && !isFencedEpochError(error)) {
      this.#deps.logger[isKnown ? 'warn' : 'error']('a share partition was unloaded', {
        group,
        partition: this.#name,
        why,
      });
    }
    const code = isKnown ? error.code : 'UNKNOWN_SERVER_ERROR';
    const refusal: Refusal = {
      code: isFencedEpochError(error) ? 'NOT_LEADER_OR_FOLLOWER' : code,
      message: `share group "${group}" cannot read ${this.#name} here now: ${why}`,
    };
    this.close(refusal);
    return refusal;
  };
}

export const NO_JOB_DELIVERY_LEASE_REFUSAL: Refusal = {
  code: 'NOT_LEADER_OR_FOLLOWER',
  message: 'this broker has lost contact with the controllers: refresh the metadata and try again',
};

export const JOBS_NOT_RECLAIMED_REFUSAL: Refusal = {
  code: 'NOT_LEADER_OR_FOLLOWER',
  message: 'the leader of the partition has changed, and the worker has not claimed its jobs yet',
};

export const SHARE_STATE_LOADING_REFUSAL: Refusal = {
  code: 'COORDINATOR_LOAD_IN_PROGRESS',
  message: 'the new leader is loading the state of the queue',
};

const CANNOT_DECIDE: Refusal = {
  code: 'LEADER_NOT_AVAILABLE',
  message: 'the leader of the partition is changing or catching up: try again shortly',
};

const CANCELLED: Refusal = {
  code: 'INVALID_RECORD_STATE',
  message: 'the job was cancelled: stop working on it, and release it',
};

const renewsCancelled = (
  jobs: UnfinishedJobs,
  { type, firstOffset, lastOffset }: Acknowledgement,
): boolean =>
  (type === 'renew' || type === 'progress') &&
  firstOffset === lastOffset &&
  jobs.isCancelled(firstOffset);

const STORE_FULL: Refusal = {
  code: 'THROTTLED',
  message:
    'too many changes wait for the share coordinator, so nothing was acknowledged: try again shortly',
};
