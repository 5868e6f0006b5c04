/**
 * Keeps a worker's jobs of one partition while the partition changes its leader. It presents
 * ("claims") them to the new leader until that one decides, and holds their acknowledgements back
 * meanwhile. A job is lost if its claim is refused, or if no leader vouches for it in time.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import {
  JOB_ALREADY_ACKNOWLEDGED_REASONS,
  WORKER_FAILOVER_WAIT_MS_MAX,
  lostJobLockFailure,
} from './held-job.ts';
import type { HeldJob, JobAcknowledgementChannel, AcknowledgementCallback } from './held-job.ts';
import type { QueueLeaderLink } from './leader-link.ts';
import type {
  HeldJobsReclaimResult,
  JobAction,
  HeldJobsReclaimRequest,
} from './leader-messages.ts';
import { settleAcknowledgement } from './pending-acknowledgements.ts';
import type { PendingAcknowledgement } from './pending-acknowledgements.ts';

/** The partition and the epoch of its new leader. */
type Target = Omit<HeldJobsReclaimRequest, 'id' | 'jobs'>;

export class JobLockFailover implements JobAcknowledgementChannel {
  target: Target;
  isDone = false;
  /** The jobs to claim, each with the acknowledgements that wait for the new leader. */
  readonly #jobs = new Map<HeldJob, PendingAcknowledgement[]>();
  readonly #endMs: number;
  #obstacle = 'no answer';
  /** The last claim that was sent. If its answer is lost, the leader may have locked the jobs for this link. */
  #lastClaim:
    | { readonly target: Target; readonly link: QueueLeaderLink; isInFlight: boolean }
    | undefined;

  constructor(target: Target, nowMs: number) {
    this.target = target;
    this.#endMs = nowMs + WORKER_FAILOVER_WAIT_MS_MAX;
  }

  get jobs(): HeldJob[] {
    return [...this.#jobs.keys()];
  }

  get hasJobs(): boolean {
    return this.#jobs.size > 0;
  }

  add(job: HeldJob): void {
    job.origin = this;
    this.#jobs.set(job, []);
  }

  /** Keeps an acknowledgement for the new leader. */
  holdAcknowledgement(entry: PendingAcknowledgement): void {
    const entries = this.#jobs.get(entry.job);
    if (entries === undefined)
      settleAcknowledgement(entry, lostJobLockFailure('the leader of its partition has changed'));
    else entries.push(entry);
  }

  acknowledge(job: HeldJob, action: JobAction, done?: AcknowledgementCallback): void {
    if (job.ended !== undefined)
      return done?.({ code: 'INVALID_RECORD_STATE', message: job.ended });
    if (action.case !== 'renew') job.ended = JOB_ALREADY_ACKNOWLEDGED_REASONS[action.case];
    this.holdAcknowledgement({ job, action, done });
  }

  lose(job: HeldJob, why: string): void {
    const entries = this.#jobs.get(job) ?? [];
    const failure = lostJobLockFailure(why);
    this.#jobs.delete(job);
    if (job.ended === undefined) {
      job.ended = failure.message;
      job.onLost?.(failure);
    }
    for (const entry of entries) settleAcknowledgement(entry, failure);
  }

  /** Gives up the jobs whose time is over, and sends the claim unless one is in flight. Call it regularly. */
  advance(
    nowMs: number,
    needsLease: boolean,
    linkToLeader: () => QueueLeaderLink | undefined,
  ): void {
    for (const job of this.#jobs.keys()) {
      const leaseEndMs = needsLease ? (job.handOverMs ?? 0) : Infinity;
      if (nowMs >= Math.min(leaseEndMs, job.lockEndMs, this.#endMs))
        this.lose(
          job,
          `the new leader of its partition did not take it over in time (${this.#obstacle})`,
        );
    }
    this.isDone ||= nowMs >= this.#endMs;
    const { target, jobs } = this;
    const before = this.#lastClaim?.target === target ? this.#lastClaim : undefined;
    if (this.isDone || before?.isInFlight === true) return;
    const link = before?.link.isOpen === true ? before.link : linkToLeader();
    if (link === undefined) return;
    const asked = { target, link, isInFlight: true };
    this.#lastClaim = asked;
    const claimed = jobs.map(({ topicId, record: { offset }, leaderEpoch, attempt }) => ({
      topicId,
      offset,
      leaderEpoch,
      attempt,
    }));
    link.claim({ ...target, jobs: claimed }, (answer) => {
      asked.isInFlight = false;
      if (answer !== undefined && target === this.target)
        this.#onClaimResponse(answer, link, jobs, nowMs);
    });
  }

  #onClaimResponse(
    { error, message, refused }: HeldJobsReclaimResult,
    link: QueueLeaderLink,
    jobs: readonly HeldJob[],
    sentMs: number,
  ): void {
    // `HeldJobsReclaimResult` in `queues.proto` says what these errors promise.
    const restartsLocks =
      error === 0 || error === ERROR_CODE_TABLE.COORDINATOR_LOAD_IN_PROGRESS.number;
    this.#obstacle = message;
    if (!restartsLocks && error !== ERROR_CODE_TABLE.LEADER_NOT_AVAILABLE.number) return;
    for (const job of this.#jobs.keys()) {
      job.handOverMs = sentMs + link.leaseMs;
      if (restartsLocks) link.extendLock(job, sentMs);
    }
    if (error !== 0) return;
    this.isDone = true;
    const reasons = new Map(refused.map((each) => [jobs[each.id], each.message]));
    for (const [job, entries] of this.#jobs) {
      if (reasons.has(job)) continue;
      this.#jobs.delete(job);
      job.leaderEpoch = this.target.leaderEpoch;
      link.adoptClaimedJob(job, entries.map(takeOver));
    }
    for (const job of this.#jobs.keys())
      this.lose(job, `the new leader of its partition says that ${reasons.get(job)}`);
  }
}

/** Copies an acknowledgement for the new leader, without the doubts and retries from the old one. It is still reported once. */
function takeOver(entry: PendingAcknowledgement): PendingAcknowledgement {
  const { job, action, done } = entry;
  entry.done = undefined;
  return { job, action, done };
}
