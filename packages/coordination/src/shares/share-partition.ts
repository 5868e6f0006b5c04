/**
 * One share group's state in one partition, on the partition's leader (KIP-932). Each record (job) has
 * these state transitions (invariant S1):
 *
 *     from        event                                   to
 *     (log)       scan                                    available; delayed if it has `relevo-deliver-at`
 *     delayed     its time comes                          available
 *     available   acquire                                 acquired
 *     acquired    accept, gap                             finished
 *     acquired    release                                 available or delayed
 *     acquired    give back                               available
 *     acquired    lock ends, member is gone               available; delayed after several attempts
 *     acquired    postpone                                delayed; the attempt does not count
 *     acquired    the leader changes                      acquired if claimed; else available, and the attempt does not count
 *     any         cancel                                  finished; an acquired job only when its lock ends
 *     acquired    reject, or its last attempt fails       archiving; finished without a dead-letter topic
 *     archiving   its dead letter is written              finished
 *     any         its record is deleted                   finished; a job that a worker has only when its attempt fails
 *
 * Changes are made in memory first. The broker then persists them in order (`jobs.takeChange()`), and
 * discards the share partition if a write is refused (invariant S4).
 */
import { utf8Encode } from '@relevo/base/bytes';
import type { Random } from '@relevo/base/ports';
import { ABANDONED_JOB_ERRORS, JOB_ERROR_LENGTH_MAX } from '@relevo/domain/queue-headers';
import type { CallRefusal, CoordinatorTime } from '../shard.ts';
import {
  whyAcknowledgementsInvalid,
  whyJobNotReclaimableAfterFailover,
  whyJobsNotHeldByMember,
} from './acknowledgement-checks.ts';
import { dropCancelledJobs, clearJobCancellationMark, markJobCancelled } from './cancelled-jobs.ts';
import { memberIdOfLockHolder } from './claimants.ts';
import { chooseJobs } from './job-choice.ts';
import type { JobAcquireRequest } from './job-choice.ts';
import {
  admitDueJobs,
  endFutureDatedJobBackoffs,
  firstOffsetWithUnreadKey,
  nextDelayedJobDueMs,
  postponeKeyBlockedJobs,
  addBatchJobs,
  needsMoreJobs,
} from './job-intake.ts';
import type { RecordBatchJobs } from './job-intake.ts';
import type { JobRange } from './job-window.ts';
import {
  appendOffsetRange,
  offsetsInRange,
  singleOffsetRange,
  offsetRangeSize,
} from './offset-ranges.ts';
import type { OpenedShareState } from './share-calls.ts';
import { abandonedJobPauseMs, jobRetryBackoffMs } from './share-rules.ts';
import type { ShareDeliveryRules } from './share-rules.ts';
import type {
  Acknowledgement,
  AcquiredRange,
  JobReclaimAfterFailover,
  OffsetRange,
} from './share-types.ts';
import { UnfinishedJobs } from './unfinished-jobs.ts';

/**
 * In a key-ordered queue, a new leader waits this long before it redelivers acquired jobs, so that
 * the workers that got them from the previous leader have time to stop.
 */
const TAKEOVER_MS = 3_000;
/** Failed records are processed in chunks of this many, so that no write to the share coordinator gets too large. */
const FAILED_PART_RECORDS = 64;
/** A stand-in due time for jobs that are loaded as already due. It sorts them before all other delayed jobs. */
const LONG_AGO_MS = 1;
const UNLOCKED = {
  member: undefined,
  grant: 0,
  lockedUntilMs: Infinity,
  isClaimed: false,
} as const;

/** Records that are locked for a member, but not sent yet. Every grant must be passed to `deliver`. */
export interface LockedRecords {
  readonly id: number;
  readonly ranges: readonly OffsetRange[];
  /** Whether this acquisition must be persisted before the records are sent, so that a new leader knows of it. */
  readonly needsWrite: boolean;
}

/**
 * The job events that are counted. `abandoned` means that the job's lock expired or its member is
 * gone. `deleted` means that the record was removed from the log before the job was finished.
 */
export type CountedJobEventKind =
  | 'delivered'
  | 'accepted'
  | 'released'
  | 'abandoned'
  | 'rejected'
  | 'exhausted'
  | 'claimed'
  | 'postponed'
  | 'cancelled'
  | 'deleted';

interface Failure {
  readonly type: 'released' | 'abandoned' | 'rejected';
  readonly error: string | undefined;
  readonly dueMs?: number | undefined;
  readonly delayMs?: number;
}

export class SharePartition {
  readonly jobs: UnfinishedJobs = new UnfinishedJobs();
  readonly #count: (outcome: CountedJobEventKind, records: number) => void;
  readonly #random: Pick<Random, 'float'>;
  #rules: ShareDeliveryRules;
  #lastGrant = 0;
  #logStartOffset = 0;
  /** The log must be read up to this offset, because a worker claims a job below it. */
  #claimedEndOffset = 0;
  /** No lock ends before this time. */
  #nextExpiryMs = Infinity;
  /** True if the last `acquire` left no job to hand out, and nothing has changed since. */
  #isExhausted = false;
  /** How many more due jobs than new ones the last grant had, less those given back. Above 0, a new job is next. */
  #dueLead = 0;
  /**
   * Whether the last answer had no room for all its jobs, and some were due. An answer keeps the
   * lowest offsets, so the next grant has only the job whose turn it is.
   */
  #wasCut = false;

  /** Creates an empty share partition. To load stored state, fill `jobs.delayed` and then call `restore`. */
  constructor(
    rules: ShareDeliveryRules,
    count: (outcome: CountedJobEventKind, records: number) => void,
    random: Pick<Random, 'float'>,
  ) {
    this.#rules = rules;
    this.#random = random;
    this.#count = count;
  }

  /** Loads stored state. `graceMs` is how long members may keep working on jobs from the previous leader. */
  restore(
    { window, deadLetters, claimants = [], cancelled = [], deletedCount = 0 }: OpenedShareState,
    { logEndOffset, graceMs }: { readonly logEndOffset: number; readonly graceMs: number },
    now: CoordinatorTime,
  ): void {
    const { jobs } = this;
    const { isOrderedByKey, lockDurationMs } = this.#rules;
    const claimMs = claimants.length > 0 ? Math.min(graceMs, lockDurationMs) : 0;
    jobs.claimants.restore(claimants, now.monotonicMs + claimMs);
    const waitMs = isOrderedByKey
      ? Math.min(Math.max(TAKEOVER_MS, graceMs), lockDurationMs)
      : claimMs;
    this.#nextExpiryMs = now.monotonicMs + waitMs;
    for (const range of window.ranges) {
      const wasHeld = range.state === 'acquired';
      const lockedUntilMs = wasHeld ? this.#nextExpiryMs : Infinity;
      const dueMs = range.isDue ? LONG_AGO_MS : 0;
      jobs.window.add(range, { ...range, dueMs, lockedUntilMs, hasProgress: wasHeld });
    }
    jobs.endOffset = window.endOffset;
    jobs.deadLetters = deadLetters;
    jobs.cancelled = [...cancelled];
    jobs.deletedCount = deletedCount;
    if (window.endOffset > logEndOffset) {
      // An unclean election has truncated the log. Forget the jobs beyond its end, as their offsets
      // get reused.
      this.#count('deleted', jobs.drop(logEndOffset, Infinity));
      jobs.endOffset = logEndOffset;
      jobs.changed();
    }
    for (const offset of cancelled.filter((each) => each >= logEndOffset)) {
      clearJobCancellationMark(jobs, offset, 'done');
      jobs.changed();
    }
  }

  configure(rules: ShareDeliveryRules): void {
    this.#rules = rules;
    this.#isExhausted = false;
  }

  // --------------------------------------------------------------------------------------- the log

  /** Whether the share partition needs more records from the log, starting at `jobs.endOffset`. */
  get needsMoreJobs(): boolean {
    return needsMoreJobs(
      this.jobs,
      this.#isExhausted || this.jobs.endOffset < this.#claimedEndOffset,
    );
  }

  /** The first offset whose record key must be read from the log before a key-ordered queue can deliver jobs. */
  get firstUnknownKey(): number | undefined {
    return firstOffsetWithUnreadKey(this.jobs, this.#rules);
  }

  /** Adds the records of the log's next batch as jobs. Returns false if a limit was reached before its end. */
  scan(batch: RecordBatchJobs, now: CoordinatorTime): boolean {
    this.#isExhausted = false;
    const isComplete = addBatchJobs(this.jobs, batch, this.#rules, now.wallMs);
    this.#dropCancelled();
    return isComplete;
  }

  /** Drops the jobs below the new log start offset, except those that a member has acquired. */
  onLogStartAdvanced(offset: number): void {
    if (offset <= this.#logStartOffset) return;
    this.#logStartOffset = offset;
    this.#isExhausted = false;
    const { jobs } = this;
    jobs.drop(0, offset, (range) => this.#reportDeleted(range));
    if (offset > jobs.endOffset) {
      this.#reportDeleted({ firstOffset: jobs.endOffset, lastOffset: offset - 1 });
      jobs.endOffset = offset;
      jobs.changed();
    }
    this.#dropCancelled();
  }

  /** Drops the jobs in this offset range, because compaction or retention has removed their records. */
  dropCompacted(part: OffsetRange): void {
    for (const range of this.jobs.window.isolate(part)) {
      this.#reportDeleted(range);
      this.#finish(range);
    }
  }

  #reportDeleted(range: OffsetRange): void {
    const before = this.jobs.deletedCount;
    this.jobs.reportDeleted(range);
    this.#count('deleted', this.jobs.deletedCount - before);
  }

  // --------------------------------------------------------------------------------------- members

  /** False: `acquire` would return nothing, for any member. */
  get mayDeliver(): boolean {
    const { available, acquired } = this.jobs.window.counts;
    const hasJobs = available > 0 && acquired < this.#rules.locksMax && !this.#isExhausted;
    return hasJobs && !this.jobs.claimants.areAwaited && this.firstUnknownKey === undefined;
  }

  acquire(demand: JobAcquireRequest, now: CoordinatorTime): LockedRecords | undefined {
    this.tick(now);
    const { jobs } = this;
    if (!this.mayDeliver) return undefined;
    if (this.#rules.isOrderedByKey) postponeKeyBlockedJobs(jobs);
    const wanted = this.#wasCut ? { ...demand, maxRecords: 1 } : demand;
    const choice = chooseJobs(jobs, wanted, this.#rules, this.#dueLead <= 0);
    this.#isExhausted = choice.isExhausted;
    if (choice.ranges.length === 0) return undefined;
    this.#wasCut = false;
    this.#dueLead = Math.sign(this.#dueLead);
    const id = ++this.#lastGrant;
    const ranges: OffsetRange[] = [];
    if (demand.claimEpoch !== undefined)
      jobs.claimants.add(demand.member, demand.claimEpoch, now.monotonicMs);
    let needsWrite = this.#rules.isOrderedByKey || jobs.claimants.unstored !== undefined;
    for (const range of choice.ranges.flatMap((part) => jobs.window.isolate(part))) {
      const { firstOffset, lastOffset } = range;
      const deliveryCount = range.deliveryCount + 1;
      // The delivery limit may have been lowered while the job waited (invariant S3).
      if (deliveryCount > this.#rules.deliveryCountLimit) {
        this.#fail(range, { type: 'released', error: undefined });
        continue;
      }
      jobs.window.change(range, {
        state: 'acquired',
        member: demand.member,
        grant: id,
        deliveryCount,
      });
      this.#dueLead += leadOf(range);
      appendOffsetRange(ranges, { firstOffset, lastOffset });
      needsWrite ||= deliveryCount > 1;
    }
    if (needsWrite) jobs.changed();
    return { id, ranges, needsWrite };
  }

  /** Marks the grant's records below `endOffset` as sent, and returns them. The rest become available again. */
  deliver(grant: LockedRecords, endOffset: number, now: CoordinatorTime): AcquiredRange[] {
    const { window } = this.jobs;
    const delivered: AcquiredRange[] = [];
    if (window.find(endOffset)?.grant === grant.id)
      window.isolate({ firstOffset: 0, lastOffset: endOffset - 1 });
    let hasDue = false;
    for (const range of grant.ranges.flatMap((part) => window.overlapping(part))) {
      if (range.grant !== grant.id) continue;
      hasDue ||= range.dueMs > 0;
      const { firstOffset, lastOffset, deliveryCount } = range;
      if (firstOffset >= endOffset) {
        this.#giveBack(range);
        this.#wasCut ||= hasDue && delivered.length > 0;
        continue;
      }
      this.#lock(range, now);
      this.#count('delivered', offsetRangeSize(range));
      appendOffsetRange(delivered, { firstOffset, lastOffset, deliveryCount }, haveSameCount);
    }
    return delivered;
  }

  /** Applies all of the acknowledgements, or returns why none was applied. */
  acknowledge(
    member: string,
    acknowledgements: readonly Acknowledgement[],
    now: CoordinatorTime,
  ): CallRefusal | undefined {
    const invalid = whyAcknowledgementsInvalid(acknowledgements);
    if (invalid !== undefined) return { code: 'INVALID_REQUEST', message: invalid };
    this.#expireLocks(now);
    const notHeld = whyJobsNotHeldByMember(this.jobs, member, acknowledgements);
    if (notHeld !== undefined) return { code: 'INVALID_RECORD_STATE', message: notHeld };
    for (const each of acknowledgements) {
      for (const range of this.jobs.window.isolate(each)) this.#apply(each, range, now);
    }
    this.#dropCancelled();
    return undefined;
  }

  /**
   * Lets a worker keep the jobs that it got from earlier leaders. `claims` must list them all.
   * Returns the reason for each refused claim, or undefined if more of the log must be read first.
   */
  claim(
    member: string,
    claims: readonly JobReclaimAfterFailover[],
    now: CoordinatorTime,
  ): Map<JobReclaimAfterFailover, string> | undefined {
    this.tick(now);
    const { jobs } = this;
    const { claimants, window, delayed } = jobs;
    if (claimants.awaits(member) && claims.length > 0) {
      const endOffset = claims.reduce((end, { offset }) => Math.max(end, offset + 1), 0);
      this.#claimedEndOffset = Math.max(this.#claimedEndOffset, endOffset);
      if (jobs.endOffset < endOffset || this.firstUnknownKey !== undefined) return undefined;
    }
    const refused = new Map<JobReclaimAfterFailover, string>();
    for (const claim of claims) {
      const { offset, attempt: deliveryCount } = claim;
      const why = whyJobNotReclaimableAfterFailover(jobs, member, claim);
      if (why !== undefined) {
        refused.set(claim, why);
        continue;
      }
      // The previous leader may have delivered a delayed job before it stored that the job was due.
      if (delayed.removeSome(offset, offset + 1) > 0) window.add(singleOffsetRange(offset), {});
      for (const range of window.isolate(singleOffsetRange(offset))) {
        window.change(range, { state: 'acquired', member, deliveryCount, isClaimed: true });
        this.#lock(range, now);
        this.#count('claimed', 1);
      }
    }
    claimants.reported(member);
    // Unclaimed jobs may run at workers that cannot claim, so a key-ordered queue waits longer for them.
    if (!claimants.areAwaited && !this.#rules.isOrderedByKey)
      for (const range of window.ranges.filter(isUnclaimed)) this.#giveBack(range);
    this.#dropCancelled();
    return refused;
  }

  /** Cancels the job at `offset`, which must be in the log. See `markJobCancelled`. */
  cancel(offset: number): boolean {
    const isNew = markJobCancelled(this.jobs, offset);
    this.#dropCancelled();
    return isNew;
  }

  releaseAll(member: string, now: CoordinatorTime): void {
    for (const range of this.jobs.window.ranges.filter((each) => each.member === member)) {
      if (range.grant === 0) this.#abandon(range, ABANDONED_JOB_ERRORS.byWorker, now);
      else this.#giveBack(range);
    }
    this.jobs.claimants.remove(memberIdOfLockHolder(member));
    this.#dropCancelled();
  }

  /** Marks these failed jobs as finished, once they are written to the dead-letter topic. */
  finishDeadLettered(offsets: readonly number[]): void {
    for (const range of offsets.flatMap((offset) =>
      this.jobs.window.isolate(singleOffsetRange(offset)),
    )) {
      if (range.state === 'archiving') this.#archive(range);
    }
  }

  // ------------------------------------------------------------------------------------------ time

  tick(now: CoordinatorTime): void {
    if (now.monotonicMs >= this.jobs.claimants.waitEndMs) this.jobs.claimants.endWait();
    this.#expireLocks(now);
    this.#dropCancelled();
    endFutureDatedJobBackoffs(this.jobs, now);
    if (nextDelayedJobDueMs(this.jobs, this.#rules) > now.wallMs) return;
    admitDueJobs(this.jobs, this.#rules, now.wallMs);
    this.#isExhausted = false;
  }

  /** When to call `tick`, in monotonic time; Infinity: never. */
  nextDeadlineMs(now: CoordinatorTime): number {
    const dueInMs = nextDelayedJobDueMs(this.jobs, this.#rules) - now.wallMs;
    return Math.min(
      this.#nextExpiryMs,
      this.jobs.claimants.waitEndMs,
      now.monotonicMs + dueInMs,
      this.jobs.delayed.futureDeadlineMs(now),
    );
  }

  #expireLocks(now: CoordinatorTime): void {
    const { monotonicMs } = now;
    if (monotonicMs < this.#nextExpiryMs) return;
    this.#nextExpiryMs = Infinity;
    for (const range of this.jobs.window.ranges.filter(({ state }) => state === 'acquired')) {
      if (range.lockedUntilMs > monotonicMs) {
        this.#nextExpiryMs = Math.min(this.#nextExpiryMs, range.lockedUntilMs);
        continue;
      }
      // A job without a member was acquired under the previous leader, which may never have sent
      // it. So release it without counting a delivery attempt.
      if (range.member === undefined) this.#giveBack(range);
      else this.#abandon(range, ABANDONED_JOB_ERRORS.byLock, now);
    }
  }

  // ----------------------------------------------------------------------------------- transitions

  #apply(action: Acknowledgement, range: JobRange, now: CoordinatorTime): void {
    const { jobs } = this;
    switch (action.type) {
      case 'accept':
        if (jobs.isCancelled(range.firstOffset))
          clearJobCancellationMark(jobs, range.firstOffset, 'done');
        // The bytes are copied, because the protocol handler may reuse their buffer.
        if (action.result !== undefined)
          jobs.report('accepted', range, new Uint8Array(action.result));
        else if (range.deliveryCount > 1 || range.hasProgress) jobs.report('done', range);
        this.#count('accepted', offsetRangeSize(range));
        return this.#finish(range);
      case 'gap':
        return this.#finish(range);
      case 'release': {
        const fullMs = action.delayMs ?? jobRetryBackoffMs(range.deliveryCount, this.#rules);
        const spreadMs =
          action.delayMs === undefined ? fullMs * (this.#rules.backoffJitter ?? 0) : 0;
        // Jobs that are released together must not come back together, so each gets its own delay.
        for (const part of spreadMs > 0 ? offsetsInRange(range).map(singleOffsetRange) : [range]) {
          const delayMs = Math.ceil(fullMs - (spreadMs > 0 ? spreadMs * this.#random.float() : 0));
          const dueMs = delayMs > 0 ? now.wallMs + delayMs : undefined;
          this.#fail(part, { type: 'released', error: action.error, dueMs, delayMs });
        }
        return;
      }
      case 'reject':
        return this.#fail(range, { type: 'rejected', error: action.reason });
      case 'progress':
        jobs.window.change(range, { hasProgress: true });
        jobs.report('progress', range, new Uint8Array(action.progress));
        jobs.changed();
        return this.#lock(range, now);
      case 'renew':
        return this.#lock(range, now);
      case 'giveBack':
        return this.#giveBack(range);
      case 'postpone': {
        const delayMs = Math.ceil(action.delayMs);
        const job = {
          dueMs: now.wallMs + delayMs,
          // Even a postponement without a delay has a beginning, which may be dated wrongly.
          delayMs: Math.max(1, delayMs),
          deliveryCount: range.deliveryCount - 1,
          key: range.key,
          isPostponed: true,
        };
        this.#count('postponed', offsetRangeSize(range));
        jobs.window.remove(range);
        jobs.delayed.add(offsetsInRange(range).map((offset) => ({ ...job, offset })));
        return this.#markChanged();
      }
    }
  }

  #dropCancelled(): void {
    const count = this.jobs.cancelled.length === 0 ? 0 : dropCancelledJobs(this.jobs);
    if (count === 0) return;
    this.#count('cancelled', count);
    this.#isExhausted = false;
  }

  #lock(range: JobRange, now: CoordinatorTime): void {
    const lockedUntilMs = now.monotonicMs + this.#rules.lockDurationMs;
    this.jobs.window.change(range, { lockedUntilMs, grant: 0 });
    this.#nextExpiryMs = Math.min(this.#nextExpiryMs, lockedUntilMs);
  }

  #giveBack(range: JobRange): void {
    this.#dueLead -= leadOf(range);
    const deliveryCount = range.deliveryCount - 1;
    this.jobs.window.change(range, { ...UNLOCKED, state: 'available', deliveryCount });
    this.#markChanged();
  }

  #abandon(range: JobRange, error: string, now: CoordinatorTime): void {
    const delayMs = abandonedJobPauseMs(range.deliveryCount, this.#rules);
    const dueMs = delayMs > 0 ? now.wallMs + delayMs : undefined;
    this.#fail(range, { type: 'abandoned', error, dueMs, delayMs });
  }

  #fail({ firstOffset: first, lastOffset: last }: OffsetRange, failure: Failure): void {
    const { type, error = '' } = failure;
    const text = utf8Encode(error.slice(0, JOB_ERROR_LENGTH_MAX));
    this.#count(type, last - first + 1);
    for (let firstOffset = first; firstOffset <= last; firstOffset += FAILED_PART_RECORDS) {
      const lastOffset = Math.min(last, firstOffset + FAILED_PART_RECORDS - 1);
      for (const range of this.jobs.window.isolate({ firstOffset, lastOffset })) {
        if (type === 'rejected') this.jobs.report('rejected', range, text);
        else if (error !== '') this.jobs.report('error', range, text);
        this.#endAttempt(range, failure);
      }
    }
  }

  #endAttempt(range: JobRange, { type, dueMs, delayMs }: Failure): void {
    const { window, delayed } = this.jobs;
    const { deliveryCount, key } = range;
    // A cancelled job gets neither a retry nor a dead letter. Its range always has only that job.
    if (this.jobs.isCancelled(range.firstOffset)) return this.#finish(range);
    if (type === 'rejected' || deliveryCount >= this.#rules.deliveryCountLimit) {
      if (type !== 'rejected') this.#count('exhausted', offsetRangeSize(range));
      if (!this.#rules.hasDeadLetters) return this.#archive(range);
      window.change(range, { ...UNLOCKED, state: 'archiving' });
    } else if (dueMs === undefined) {
      window.change(range, { ...UNLOCKED, state: 'available', wasAbandoned: type === 'abandoned' });
    } else {
      window.remove(range);
      delayed.add(
        offsetsInRange(range).map((offset) => ({ offset, dueMs, delayMs, deliveryCount, key })),
      );
    }
    this.#markChanged();
  }

  #archive(range: JobRange): void {
    this.jobs.report('failed', range);
    this.#finish(range);
  }

  #finish(range: JobRange): void {
    this.jobs.window.remove(range);
    this.#markChanged();
  }

  #markChanged(): void {
    this.#isExhausted = false;
    this.jobs.changed();
  }
}

const leadOf = (range: JobRange): number =>
  range.dueMs > 0 ? offsetRangeSize(range) : -offsetRangeSize(range);

const isUnclaimed = ({ state, member }: JobRange): boolean =>
  state === 'acquired' && member === undefined;

const haveSameCount = (a: AcquiredRange, b: AcquiredRange): boolean =>
  a.deliveryCount === b.deliveryCount;
