/** The calls of the share coordinator. Leaders of partitions keep the state of their share partitions there. */
import type { FinishedJobState } from '@relevo/domain/queue-headers';
import type { LowestCommittedOffset } from '../groups/group-calls.ts';
import type { JobStatus, OffsetRange } from './share-types.ts';

export interface SharePartitionId {
  readonly group: string;
  readonly topicId: string;
  readonly partition: number;
}

/** `archiving`: the job has failed for good, and its dead letter is not written yet. */
export type JobRangeState = 'available' | 'acquired' | 'archiving';

export interface StoredJobRange extends OffsetRange {
  readonly state: JobRangeState;
  readonly deliveryCount: number;
  /** Set if these jobs were delayed and are now due, so they wait in a line of their own. Never set in state `archiving`. */
  readonly isDue?: true | undefined;
}

/** A share partition's stored progress. A job below `endOffset` is finished unless it is in `ranges` or delayed. */
export interface StoredJobWindow {
  /** The first unfinished offset. */
  readonly startOffset: number;
  /** The first offset that the share partition has not yet read from the log. */
  readonly endOffset: number;
  readonly ranges: readonly StoredJobRange[];
}

/** An encoded chunk (page) of delayed jobs; see `delay-page.ts`. If `jobs` is empty, the page is deleted. */
export interface StoredDelayedJobsPage {
  readonly page: number;
  readonly jobs: Uint8Array;
  /** The lengths of the jobs' back-offs. Pages that were stored before 0.5 lack them. */
  readonly delays?: Uint8Array | undefined;
}

/** A batch of dead letters that may be written already. The next leader repeats it as the same idempotent producer. */
export interface DeadLetterBatch {
  readonly topicId: string;
  readonly partition: number;
  readonly producerId: number;
  readonly sequence: number;
  /** The offsets of the failed jobs in their original partition. */
  readonly offsets: readonly number[];
}

/** A worker that may hold jobs of a share partition, and can present them to the partition's next leader. */
export interface PossibleJobLockHolder {
  readonly memberId: string;
  /** The leader epoch in which the worker was put on the list. Its locks from earlier epochs are void. */
  readonly sinceEpoch: number;
}

export interface FailedJob {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
  readonly attempts: number;
  /** Empty if the error is no longer stored. */
  readonly error: string;
  readonly isDeleted?: boolean | undefined;
}

/** Offsets whose records were deleted before the queue had finished them. */
export interface DeletedJobs extends OffsetRange {
  /** False if they were gone before the queue began, or compaction has replaced them before the queue read them. */
  readonly isListed: boolean;
}

/** What has happened to a job. `done`: it was accepted without a result, or is cancelled. */
export interface JobEvent {
  readonly type: 'error' | 'rejected' | 'progress' | 'accepted' | 'failed' | 'done';
  /** Set with `done` for a cancelled job. `cancelling`: it still runs, or was not read from the log yet. */
  readonly cancellation?: 'cancelling' | 'cancelled' | undefined;
  readonly offset: number;
  readonly deliveryCount: number;
  /** Depending on the event's type: the job's error or rejection reason in UTF-8, its progress, or its result. */
  readonly data?: Uint8Array | undefined;
}

/** One atomic update of a share partition's stored state. */
export interface ShareStateChange {
  readonly window: StoredJobWindow;
  readonly pages: readonly StoredDelayedJobsPage[];
  readonly events: readonly JobEvent[];
  readonly deleted?: readonly DeletedJobs[] | undefined;
  /** The new list of claimants; undefined: it has not changed. */
  readonly claimants?: readonly PossibleJobLockHolder[] | undefined;
  readonly deadLetters?: DeadLetterBatch | undefined;
}

export interface OpenShareStateRequest extends SharePartitionId {
  readonly leaderEpoch: number;
  /** Identifies the leader as the writer of this state. It picks a new UUID whenever it loads the share partition. */
  readonly writerId: string;
  /** Where the group starts if it has no state yet. If undefined, no state is created. */
  readonly startOffset?: number | undefined;
  /** The first offset that has a record. For the queue's first leader, the jobs below it are deleted ones. */
  readonly logStartOffset?: number | undefined;
}

export interface OpenedShareState {
  readonly stateEpoch: number;
  readonly window: StoredJobWindow;
  readonly pageCount: number;
  readonly claimants?: readonly PossibleJobLockHolder[] | undefined;
  /** The sorted offsets of the jobs that are cancelled, but not finished yet. */
  readonly cancelled?: readonly number[] | undefined;
  /** How many deleted jobs are listed with the failures. */
  readonly deletedCount?: number | undefined;
  readonly deadLetters?: DeadLetterBatch | undefined;
}

export interface ShareStateWriterIdentity extends SharePartitionId {
  readonly leaderEpoch: number;
  readonly writerId: string;
  readonly stateEpoch: number;
}

export interface WriteShareStateRequest extends ShareStateWriterIdentity, ShareStateChange {
  /** Numbers a leader's writes, from 1 after each `open`. The coordinator ignores a number that it has seen. */
  readonly sequence: number;
  readonly resultRetentionMs: number;
}

/** What the share coordinator has stored about one job. The inherited `state` is valid only for a finished job. */
export interface JobHistory extends JobStatus {
  readonly firstError?: string | undefined;
  readonly isRejected: boolean;
}

export interface SharePartitionStart {
  readonly topicId: string;
  readonly partition: number;
  readonly startOffset: number;
}

interface OfGroup {
  readonly group: string;
}

/** Says where the copies of failed jobs are. Each is in the partition of its job. */
export interface FailedJobCopyLinks extends OfGroup {
  readonly links: readonly (Omit<SharePartitionId, 'group'> & {
    readonly offset: number;
    readonly copyOffset: number;
  })[];
  /** False: the copies are in a transaction that may still abort. */
  readonly isCommitted: boolean;
}

export type ShareCoordinatorCalls = {
  /** Loads a share partition's state for its leader, and bumps the state epoch to fence earlier leaders. */
  readonly open: [OpenShareStateRequest, { readonly state?: OpenedShareState }];
  /** Returns the next few stored chunks (pages) of a share partition's delayed jobs, starting at `fromPage`. */
  readonly pages: [
    ShareStateWriterIdentity & { readonly fromPage: number },
    readonly StoredDelayedJobsPage[],
  ];
  readonly write: [WriteShareStateRequest, null];
  /** Fails if the calling leader was fenced, and may no longer write the share partition's state. */
  readonly check: [ShareStateWriterIdentity, null];
  readonly histories: [
    SharePartitionId & { readonly offsets: readonly number[] },
    readonly JobHistory[],
  ];
  /** Fails if the coordinator lacks the memory to remember another cancelled job. */
  readonly admitCancellation: [OfGroup, null];
  readonly linkCopies: [FailedJobCopyLinks, null];
  /** Lists the jobs in these topics that have failed for good and have no copy, newest first, and then the deleted ones. */
  readonly failed: [
    OfGroup & {
      readonly topicIds: readonly string[];
      readonly skip: number;
      readonly limit: number;
      /** Lists one partition's jobs in `state` instead, by offset and without errors. */
      readonly only?:
        | {
            readonly partition: number;
            readonly state: FinishedJobState;
            /** With the state `failed`: lists the deleted jobs instead. */
            readonly isDeleted?: boolean | undefined;
            readonly from: number;
          }
        | undefined;
      /** Where the logs begin. Below that, a job is listed only while its error is stored. */
      readonly logStarts?: readonly SharePartitionStart[] | undefined;
    },
    { readonly jobs: readonly FailedJob[]; readonly total: number },
  ];
  /** Returns what is left of a queue's stored wait for the next permit of its rate limit, in ms. */
  readonly permitWait: [OfGroup, number];
  readonly storePermitWait: [OfGroup & { readonly waitMs: number }, null];
  readonly describe: [OfGroup, readonly SharePartitionStart[]];
  readonly reset: [OfGroup & { readonly starts: readonly SharePartitionStart[] }, null];
  /** Deletes a share group's state in a limited number of partitions, and returns those. Repeat until it is empty. */
  readonly delete: [
    OfGroup & { readonly topicIds?: readonly string[] | undefined },
    readonly SharePartitionStart[],
  ];
  /** The share partitions with failed jobs whose dead letters are not written yet. */
  readonly withDeadLetters: [null, readonly SharePartitionId[]];
  /** Lists all share partitions. `storeId` is the key under which one's delayed jobs and job results are stored. */
  readonly stores: [
    null,
    readonly (SharePartitionId & SharePartitionStart & { readonly storeId: string })[],
  ];
  /**
   * Returns the share groups' start offsets, so that retention can keep unfinished jobs. It covers
   * `topics`, and every share partition that has ever had delayed jobs.
   */
  readonly lowestOffsets: [
    { readonly topics: ReadonlySet<string> },
    readonly LowestCommittedOffset[],
  ];
};

/** The most share partitions that one call resets or deletes. */
export const SHARE_PARTITIONS_PER_CALL_MAX = 500;
