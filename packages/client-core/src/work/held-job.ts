/** The types that describe a job while a queue worker holds its lock, and the limits for workers. */
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { JobAction, DeliveredJobWireRecord } from './leader-messages.ts';

/** The most jobs that one worker works on at a time. */
export const WORKER_JOBS_MAX = 10_000;
export const WORKER_TOPICS_MAX = 100;
/** The longest time that a worker waits for a silent leader to be replaced, and then for the new one to take its jobs over. */
export const WORKER_FAILOVER_WAIT_MS_MAX = 30_000;

export const GIVE_BACK_JOB_ACTION: JobAction = { case: 'giveBack', value: {} };
export const RENEW_JOB_LOCK_ACTION: JobAction = { case: 'renew', value: { progress: undefined } };

/** Why a job's acknowledgement failed. Only with the code REQUEST_TIMED_OUT may it have taken effect anyway. */
export interface AcknowledgementFailure {
  readonly code: ErrorCode;
  readonly message: string;
}

/** Called with the failure of an acknowledgement, or with undefined when the leader has confirmed it. */
export type AcknowledgementCallback = (failure: AcknowledgementFailure | undefined) => void;

/** Where a job must be acknowledged: the link to its leader, or a `JobLockFailover` while the leader changes. */
export interface JobAcknowledgementChannel {
  /**
   * Sends `action` to the leader, and calls `done` with the outcome, possibly synchronously. With
   * `canWait`, the acknowledgement may be delayed briefly, to be batched with others.
   */
  acknowledge(
    job: HeldJob,
    action: JobAction,
    done?: AcknowledgementCallback,
    canWait?: boolean,
  ): void;
  /** Gives up the job's lock, and tells the application to stop. */
  lose(job: HeldJob, why: string): void;
}

export interface HeldJob {
  origin: JobAcknowledgementChannel;
  readonly topic: string;
  readonly topicId: string;
  /** The job's record. To save memory, its key, value and headers may be dropped once they are delivered. */
  record: DeliveredJobWireRecord;
  readonly attempt: number;
  readonly isLastAttempt: boolean;
  /** Whether the job was cancelled. The worker keeps its lock until the application has stopped. */
  isCancelled: boolean;
  /** The partition's leader epoch at the time when the job was locked for this worker. */
  leaderEpoch: number;
  /** 0 is the highest priority. */
  readonly rank: number;
  /** When the worker sent the last message that the leader had before it sent the job, on the monotonic clock. */
  readonly vouchedMs: number;
  /** The deadline for starting the job, on the monotonic clock. After it, the job is returned to the queue. */
  readonly startByMs: number;
  /** When the worker treats the job's lock as expired, a little before the leader does. */
  lockEndMs: number;
  /** Set after a leader change: the time at which the job counts as lost, unless it is acknowledged or claimed by then. */
  handOverMs: number | undefined;
  /** Who renews the job's lock: the caller (`manual`) or `QueueLeaderLink`. `sent`: an automatic renewal is in flight. */
  renewal: 'manual' | 'automatic' | 'sent';
  /** Why the worker does not hold the job any more; undefined: it does. */
  ended: string | undefined;
  /** Called if the lock is lost before the job is acknowledged, and if the job is cancelled (`ended` is then not set). */
  onLost: ((failure: AcknowledgementFailure) => void) | undefined;
}

export const jobDisplayName = ({ topic, record }: HeldJob): string =>
  `job ${record.offset} of ${partitionName(topic, record.partition)}`;

/** The values of `HeldJob.ended` after an acknowledgement. */
export const JOB_ALREADY_ACKNOWLEDGED_REASONS = {
  accept: 'it was already accepted; acknowledge each job once',
  release: 'it was already released; acknowledge each job once',
  reject: 'it was already rejected; acknowledge each job once',
  postpone: 'it was already postponed; acknowledge each job once',
  giveBack: 'it was already given back; acknowledge each job once',
} as const;

export const lostJobLockFailure = (why: string): AcknowledgementFailure => ({
  code: 'INVALID_RECORD_STATE',
  message: `its lock was lost: ${why}; another worker may get the job`,
});
