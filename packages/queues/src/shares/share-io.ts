/**
 * The interface of a broker's queues (share groups, KIP-932). The services for all client protocols
 * use it, and nothing below it knows a protocol. It does not check membership: a member is any text
 * that names the holder of records.
 */
import type {
  CancelledJob,
  JobReclaimedAfterFailover,
} from '@relevo/client-core/work/leader-messages';
import type {
  FailedJobCopyLinks,
  ShareCoordinatorCalls,
} from '@relevo/coordination/shares/share-calls';
import type { JobReclaimAfterFailover, JobStatus } from '@relevo/coordination/shares/share-types';
import type { ListableJobState } from '@relevo/domain/queue-headers';
import type { ReaderProblem } from '@relevo/domain/reader-report';
import type {
  AcknowledgeRequest,
  ShareAcquireOutcome,
  ShareAcquireRequest,
  PeekedJob,
  ShareMember,
  SharePartitionDescription,
} from '@relevo/node/peers/calls/queues';
import type {
  PartitionAddressWithEpoch,
  PartitionAddress,
  Refusal,
} from '@relevo/replicas/partition-io';

export interface SharePartitionStartOffset extends PartitionAddress {
  readonly startOffset: number;
}

/** Narrows a list of jobs. */
export interface JobListFilter {
  /** Default: all unfinished jobs. */
  readonly state?: ListableJobState | 'deleted' | undefined;
  /** The lowest offset to list. */
  readonly from?: number | undefined;
}

export interface JobLockReclaimRequest extends ShareMember {
  /** The partition, with the epoch of its new leader. */
  readonly at: PartitionAddressWithEpoch;
  readonly jobs: readonly JobReclaimedAfterFailover[];
}

/** Why a leader cannot decide on a worker's claims now, or else the reason for each claim that it has refused. */
export type JobLockReclaimOutcome = Refusal | ReadonlyMap<JobReclaimAfterFailover, string>;

export interface CancelledOrOrphanedJobListener {
  /** Called for each cancelled job that a member holds here, repeatedly until the job's lock ends. */
  cancelled(holder: ShareMember, job: CancelledJob): void;
  /** Called for each job that a member holds when a share partition with order per key stops serving. */
  orphaned(holder: ShareMember, job: CancelledJob): void;
}

export interface BrokerShareGroupApi {
  /**
   * Gives the group its start offset in a partition that this broker leads, as the first `acquire` would. Resolves with
   * false if that is not possible now.
   */
  start(group: string, at: PartitionAddress): Promise<boolean>;

  /**
   * Waits for records, and locks them for the member. `done` is called exactly once, possibly
   * synchronously. The returned function cancels the wait, but `done` may still get records, which
   * the caller must deliver or give back. A member may have several requests at a time.
   */
  acquire(request: ShareAcquireRequest, done: (outcome: ShareAcquireOutcome) => void): () => void;

  /**
   * Applies all acknowledgements or none. They take effect within this call, so an `acquire` need not wait for `done`.
   * `done` is called once, possibly within this call, and without a refusal only when the change is replicated.
   *
   * Nothing has changed after INVALID_RECORD_STATE (the member does not hold a record), INVALID_REQUEST,
   * NOT_LEADER_OR_FOLLOWER and UNKNOWN_TOPIC_…. After REQUEST_TIMED_OUT the outcome is unknown.
   */
  acknowledge(request: AcknowledgeRequest, done: (refusal: Refusal | undefined) => void): void;

  /**
   * Releases all records that the member has locked on this broker, or only those in `partitions`.
   * Each still counts as one delivery attempt. Without `partitions`, the member's waiting requests
   * end too.
   */
  releaseAll(member: ShareMember, partitions?: readonly PartitionAddress[]): void;

  /** Locks the jobs that a worker has from earlier leaders for it again. See `ClaimAnswer` in `queues.proto`. */
  claim(request: JobLockReclaimRequest, done: (outcome: JobLockReclaimOutcome) => void): void;

  watchLocks(watcher: CancelledOrOrphanedJobListener): void;

  /** Whether the job is locked for this member, in a share partition that is serving. */
  holds(holder: ShareMember, job: CancelledJob): boolean;

  /** For how long another leader may have had the state of a share partition that still serves here. Usually 0. */
  doubtMs(): number;

  /** Returns the jobs that hold up the group's partitions on this broker. It costs one look-up. */
  problemsOf(group: string): readonly ReaderProblem[];

  /** Returns how many deleted jobs the group's loaded partitions on this broker list, by topic. It costs one look-up. */
  deletedJobsOf(group: string): ReadonlyMap<string, number> | undefined;

  // The calls below work on any broker, and reject with an ApiError.

  /** Like `describe`, but only the start offsets, so it asks no partition's leader. */
  starts(group: string): Promise<ShareCoordinatorCalls['describe'][1]>;

  /** All partitions for which the group has state; none for an unknown group. */
  describe(group: string): Promise<readonly SharePartitionDescription[]>;

  status(group: string, at: PartitionAddress, offset: number): Promise<JobStatus>;

  /** Like `status`, but `isCancelled` is also set for a job that still runs. Empty if the group has no state here. */
  statuses(group: string, at: PartitionAddress, offsets: readonly number[]): Promise<JobStatus[]>;

  /** Cancels a job unless it is finished. Returns the job's status after that, once the change is replicated. */
  cancel(group: string, at: PartitionAddress, offset: number): Promise<JobStatus>;

  /** Lists the jobs that have failed for good, newest first. */
  failed(query: ShareCoordinatorCalls['failed'][0]): Promise<ShareCoordinatorCalls['failed'][1]>;

  /**
   * Lists up to `limit` (at most 1,000) offsets that the share group has not finished, lowest
   * first, without locking them. To see the records, use an ordinary fetch; some offsets may have
   * no record.
   */
  peek(
    group: string,
    at: PartitionAddress,
    limit: number,
    selection?: JobListFilter,
  ): Promise<readonly PeekedJob[]>;

  /** Stores where the copies of failed jobs are. */
  link(links: FailedJobCopyLinks): Promise<void>;

  /**
   * Sets the start offsets, and forgets all locks, attempts, delays and results of these partitions. The caller checks
   * that the group has no members.
   */
  reset(group: string, starts: readonly SharePartitionStartOffset[]): Promise<void>;

  /** Deletes the state of the group for these topics; default: for all. */
  delete(group: string, topicIds?: readonly string[]): Promise<void>;
}
