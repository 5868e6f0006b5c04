/** What members and operators of share groups send and get (KIP-932). */

/** Both ends are included. */
export interface OffsetRange {
  readonly firstOffset: number;
  readonly lastOffset: number;
}

export interface AcquiredRange extends OffsetRange {
  /** 1 for the first delivery. */
  readonly deliveryCount: number;
}

/** How a share group member acknowledges a range of records that it has acquired. */
export type AcknowledgeAction =
  /** The job is done. A `result` is allowed only if a single record is acknowledged. */
  | { readonly type: 'accept'; readonly result?: Uint8Array | undefined }
  /** The attempt has failed. The job is redelivered after `delayMs`, by default after the group's retry backoff. */
  | {
      readonly type: 'release';
      readonly delayMs?: number | undefined;
      readonly error?: string | undefined;
    }
  /** The job cannot be done. It goes to the dead-letter topic, if the group has one. */
  | { readonly type: 'reject'; readonly reason?: string | undefined }
  /** There are no records at these offsets. */
  | { readonly type: 'gap' }
  /** Restarts the lock's timeout (KIP-1222). */
  | { readonly type: 'renew' }
  /** Stores a worker's progress report for one job, and restarts the job's lock timeout. */
  | { readonly type: 'progress'; readonly progress: Uint8Array }
  /** The member has not started the job. It is available again at once, and this delivery is not counted. */
  | { readonly type: 'giveBack' }
  /** The job cannot run yet. It is delivered again after `delayMs`, and this delivery is not counted. */
  | { readonly type: 'postpone'; readonly delayMs: number };

/** A job that a worker got from an earlier leader, and presents to the new one in order to keep it. */
export interface JobReclaimAfterFailover {
  readonly offset: number;
  /** The leader epoch in which the worker got its lock. */
  readonly leaderEpoch: number;
  /** The job's delivery count. */
  readonly attempt: number;
}

export type Acknowledgement = OffsetRange & AcknowledgeAction;

export type JobState =
  /** The job's offset is beyond the log end, or the group has never read the partition. */
  | 'unknown'
  | 'waiting'
  | 'delayed'
  | 'held'
  /** Accepted with a result. */
  | 'accepted'
  /** Rejected or out of attempts, unless `isDeleted` is set. */
  | 'failed'
  /** Accepted without a result, or the result has expired, or the job was skipped. But see the flags of `JobStatus`. */
  | 'done';

export interface JobStatus {
  readonly state: JobState;
  /** True for a `done` job that has ended because it was cancelled. */
  readonly isCancelled?: boolean | undefined;
  /** True for a `failed` job whose record was deleted before the job was finished. */
  readonly isDeleted?: boolean | undefined;
  /** True for a `done` job whose outcome is forgotten. */
  readonly mayHaveFailed?: boolean | undefined;
  /** How often the job was delivered. It is also 0 if that is no longer known. */
  readonly deliveryCount: number;
  /** When a `delayed` job becomes due, in ms since 1970. */
  readonly deliverAtMs?: number | undefined;
  /** The member that has a `held` job. */
  readonly member?: string | undefined;
  readonly progress?: Uint8Array | undefined;
  readonly result?: Uint8Array | undefined;
  /** The error of the last failed attempt, or the reason of the rejection. */
  readonly error?: string | undefined;
  /** When the job has finished, in ms since 1970. It is known as long as the job's outcome. */
  readonly finishedAtMs?: number | undefined;
  /** Where a retry or a redrive has written the job again. The copy may be aborted, unless `isCommitted`. */
  readonly copy?: { readonly offset: number; readonly isCommitted: boolean } | undefined;
}

/** Returns the state that users see. Between brokers two of them are flags, because older brokers refuse other states. */
export const shownJobState = (job: JobStatus): JobState | 'deleted' | 'forgotten' =>
  job.isDeleted === true ? 'deleted' : job.mayHaveFailed === true ? 'forgotten' : job.state;

/** The job that holds up a whole share partition. See `QueueStall` in `queue_admin.proto`. */
export interface SharePartitionBlockingJob {
  /** A `StallCause`. */
  readonly cause: string;
  readonly forMs: number;
  readonly offset: number;
  /** How many of the jobs that the leader has read wait behind this one. */
  readonly waiting: number;
  readonly deliverAtMs: number | undefined;
  readonly holder: string | undefined;
}
