/** The types that describe a job while a queue worker holds its lock, and the limits for workers. */
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { JobAction, JobRecord } from './leader-messages.ts';

/** The most jobs that one worker works on at a time. */
export const WORKER_JOBS_MAX = 10_000;
export const WORKER_TOPICS_MAX = 100;

export const GIVE_BACK: JobAction = { case: 'giveBack', value: {} };
export const RENEW: JobAction = { case: 'renew', value: { progress: undefined } };

/** Why a job's acknowledgement failed. Only with the code REQUEST_TIMED_OUT may it have taken effect anyway. */
export interface JobFailure {
  readonly code: ErrorCode;
  readonly message: string;
}

/** Called with the failure of an acknowledgement, or with undefined when the leader has confirmed it. */
export type OnOutcome = (failure: JobFailure | undefined) => void;

/** The connection to the leader that delivered a job. The job must be acknowledged there. */
export interface JobOrigin {
  /**
   * Sends `action` to the leader, and calls `done` with the outcome, possibly synchronously. With
   * `canWait`, the acknowledgement may be delayed briefly, to be batched with others.
   */
  acknowledge(job: HeldJob, action: JobAction, done?: OnOutcome, canWait?: boolean): void;
}

export interface HeldJob {
  readonly origin: JobOrigin;
  readonly topic: string;
  readonly topicId: string;
  /** The job's record. To save memory, its key, value and headers may be dropped once they are delivered. */
  record: JobRecord;
  readonly attempt: number;
  /** The partition's leader epoch at the time when the job was locked for this worker. */
  readonly leaderEpoch: number;
  /** 0 is the highest priority. */
  readonly rank: number;
  /** The deadline for starting the job, on the monotonic clock. After it, the job is returned to the queue. */
  readonly startByMs: number;
  /** When the worker treats the job's lock as expired, a little before the leader does. */
  lockEndMs: number;
  /** Set after a leader change: the time at which the job counts as lost, unless it is acknowledged by then. */
  handOverMs?: number;
  /** Who renews the job's lock: the caller (`manual`) or `LeaderLink`. `sent`: an automatic renewal is in flight. */
  renewal: 'manual' | 'automatic' | 'sent';
  /** Why the worker does not hold the job any more; undefined: it does. */
  ended: string | undefined;
  /** Called if the lock is lost before the job is accepted, released or rejected. */
  onLost: ((failure: JobFailure) => void) | undefined;
}

export const jobName = ({ topic, record }: HeldJob): string =>
  `job ${record.offset} of ${partitionName(topic, record.partition)}`;
