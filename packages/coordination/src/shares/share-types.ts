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

/** What the holder does with a range of records. */
export type AcknowledgeAction =
  /** The job is done. `result` is for a range of one record. */
  | { readonly type: 'accept'; readonly result?: Uint8Array | undefined }
  /** The attempt has failed. The job comes again after `delayMs`; default: the back-off of the group. */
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
  /** Stores the progress of one record, and starts its lock again. */
  | { readonly type: 'progress'; readonly progress: Uint8Array }
  /** The member has not started the job. It comes again at once, and the attempt does not count. */
  | { readonly type: 'giveBack' };

export type Acknowledgement = OffsetRange & AcknowledgeAction;

export type JobState =
  /** The log does not reach this offset, or the group has never read the partition. */
  | 'unknown'
  | 'waiting'
  | 'delayed'
  | 'held'
  /** Accepted with a result. */
  | 'accepted'
  /** Rejected or out of attempts. */
  | 'failed'
  /** The job will not come again, and no more is known: it has no result, its result has expired, or it was skipped. */
  | 'done';

export interface JobStatus {
  readonly state: JobState;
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
}
