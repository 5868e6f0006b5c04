/** What the parts of a worker know about a job, and the limits of workers. */
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { JobAction, JobRecord } from './leader-messages.ts';

/** The most jobs that one worker works on at a time. */
export const WORKER_JOBS_MAX = 10_000;
export const WORKER_TOPICS_MAX = 100;

export const GIVE_BACK: JobAction = { case: 'giveBack', value: {} };
export const RENEW: JobAction = { case: 'renew', value: { progress: undefined } };

/** After REQUEST_TIMED_OUT the outcome is unknown. After any other code nothing has changed. */
export interface JobFailure {
  readonly code: ErrorCode;
  readonly message: string;
}

/** Called with the failure of an acknowledgement, or with undefined when the leader has confirmed it. */
export type OnOutcome = (failure: JobFailure | undefined) => void;

/** The connection to the leader that delivered a job. The job must be acknowledged there. */
export interface JobOrigin {
  /** Calls `done` once, possibly within this call. `canWait`: it may be sent a little later, with others. */
  acknowledge(job: HeldJob, action: JobAction, done?: OnOutcome, canWait?: boolean): void;
}

export interface HeldJob {
  readonly origin: JobOrigin;
  readonly topic: string;
  readonly topicId: string;
  /** The job's record. To save memory, its key, value and headers may be dropped once they are delivered. */
  record: JobRecord;
  readonly attempt: number;
  /** The epoch of the leader that has locked it. */
  readonly leaderEpoch: number;
  /** 0 is the highest priority. */
  readonly rank: number;
  /** If the job is not started by then, it is given back. All times are monotonic. */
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
