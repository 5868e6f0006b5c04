/** Arguments and results of `admin.queues`. */
import type { Buffer } from 'node:buffer';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { ListableJobState } from '@relevo/domain/queue-headers';
import type { ReaderReport } from '@relevo/domain/reader-report';
import type { AdminCallOptions, TopicConfig } from '../admin-options.ts';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import type { Serializer } from '../serializers.ts';

export interface DescribedQueue {
  readonly group: string;
  /** `Stable`: it has workers. `Empty`: it has none. */
  readonly state: string;
  readonly isPaused: boolean;
  readonly deadLetterTopic: string | undefined;
  readonly workers: readonly DescribedWorker[];
  /** The partitions that the queue has started to read, sorted. */
  readonly partitions: readonly DescribedQueuePartition[];
  readonly settings: readonly DescribedQueueSetting[];
}

export interface DescribedWorker {
  readonly memberId: string;
  readonly clientId: string;
  /** The address that the worker connects from. */
  readonly host: string;
  readonly topics: readonly string[];
  /** What the worker has last said about its progress. Undefined if it has nothing to report, or is a client that sends no reports. */
  readonly report?: ReaderReport | undefined;
}

export interface DescribedQueuePartition extends TopicPartition {
  /** The offset of the first unfinished job. */
  readonly startOffset: number;
  /** Unfinished jobs, including held and delayed ones. Undefined: the leader did not answer. */
  readonly lag: number | undefined;
  readonly held: number;
  /** The number of delayed jobs, among those that the leader has read so far. */
  readonly delayed: number;
  /** Set if the partition hands out no jobs, although some wait. */
  readonly stall?: QueueStall | undefined;
}

/** The job that holds up a partition: the leader keeps so many jobs behind it that it reads no further. */
export interface QueueStall {
  /** `postponed`, `failing` (it waits for its retry), `holding` (a worker has it), or `unavailable` (its dead letter cannot be written). */
  readonly cause: string;
  readonly forMs: number;
  readonly offset: number;
  /** How many of the jobs that the leader has read wait behind it. */
  readonly waiting: number;
  /** When the job comes again, in ms since 1970. */
  readonly deliverAtMs: number | undefined;
  /** Who has the job. The text starts with the worker's member id. */
  readonly holder: string | undefined;
  /** The first 1,024 bytes of the job's key. Undefined also if you may not read the topic. */
  readonly key: Buffer | undefined;
}

export interface DescribedQueueSetting {
  readonly name: string;
  readonly value: string;
  /** True if the setting is not set on this queue, so that its default applies. */
  readonly isDefault: boolean;
  /** Why the value may not have the effect that you expect. `alter` also logs this. */
  readonly warning?: string | undefined;
}

export interface QueueChange extends AdminCallOptions {
  readonly group: string;
  /** By Kafka's names, for example `share.delivery.count.limit`. */
  readonly set?: TopicConfig;
  /** Settings to reset to their defaults. */
  readonly unset?: readonly string[];
  /** False stores the settings for a queue that is still to come, such as one of Kafka's share consumers. Default: true. */
  readonly mustExist?: boolean;
}

/** Identifies a job by topic, partition and offset. You can pass the result of `producer.send`. */
export interface JobReceipt extends TopicPartition {
  readonly offset: number;
}

/** Identifies a job by the name that it was sent with. Calls reject with RESOURCE_NOT_FOUND if no job has it. */
export interface JobName {
  readonly topic: string;
  readonly jobId: string | number | bigint;
}

/**
 * - `unknown`: the queue has never read the partition, or the log does not reach the offset.
 * - `accepted`: with a result. `failed`: rejected, or out of attempts. `cancelled`: by `admin.queues.cancel`.
 * - `deleted`: its record was deleted before the queue had finished it.
 * - `done`: it was accepted without a result, its result has expired, or a reset or `from: 'latest'` has skipped it.
 * - `forgotten`: it is finished, but the queue no longer knows whether it has succeeded.
 */
export type JobState =
  | 'unknown'
  | 'waiting'
  | 'delayed'
  | 'held'
  | 'accepted'
  | 'failed'
  | 'cancelled'
  | 'deleted'
  | 'done'
  | 'forgotten';

export interface JobCancellation {
  /**
   * - `cancelled`: the job will not run.
   * - `running`: a worker has the job, and gets its `signal`. The job is not retried, but can still be accepted.
   * - `finished`: the job had already ended, and nothing has changed.
   */
  readonly outcome: 'cancelled' | 'running' | 'finished';
}

/** The receipt of a failed job's copy. */
export interface RetriedJob extends JobReceipt {
  /** True if the copy was there already: from a redrive, another retry, or an attempt of this call whose answer was lost. */
  readonly isRepeat: boolean;
}

export interface FailedJobsQuery extends AdminCallOptions {
  /** The most jobs to return, 1 to 1,000. Default: 100. */
  readonly limit?: number;
  /** Leaves out this many of the newest jobs. Default: 0. */
  readonly skip?: number;
}

export interface FailedJobs {
  /** Newest first, and the deleted jobs last. After `resultRetentionMs`, `attempts` is 0 and `error` is empty. */
  readonly jobs: readonly (JobReceipt & {
    readonly state: 'failed' | 'deleted';
    readonly attempts: number;
    readonly error: string;
  })[];
  /** How many jobs the whole list has. */
  readonly total: number;
}

export interface JobStatus extends JobReceipt {
  readonly state: JobState;
  /** Deliveries so far. 0: none, or not known any more. */
  readonly attempts: number;
  /** When a `delayed` job is due, in ms since 1970. */
  readonly deliverAtMs: number | undefined;
  /** When an `accepted`, `failed` or `cancelled` job has finished, in ms since 1970. */
  readonly finishedAtMs?: number | undefined;
  /** Who holds a `held` job. The text starts with the worker's member id. */
  readonly holder: string | undefined;
  readonly progress: Buffer | undefined;
  readonly result: Buffer | undefined;
  /** The error of the last failed attempt, or the reason of the rejection. */
  readonly error: string | undefined;
}

export interface JobWait extends AdminCallOptions {
  /** Called with the first status, and when state, attempts or progress have changed. Short-lived ones can be missed. */
  readonly onChange?: (status: JobStatus) => void;
}

/** The status of a job whose result was read with a serializer. */
export interface ResultStatus<Result> extends Omit<JobStatus, 'result'> {
  readonly result: Result | undefined;
}

export interface ResultLookup<Result> extends AdminCallOptions {
  /** The serializer with which the job's result is read. */
  readonly result: Serializer<never, Result>;
}

export interface ResultWait<Result> extends ResultLookup<Result> {
  /** As in `JobWait`. */
  readonly onChange?: (status: ResultStatus<Result>) => void;
}

export interface QueuePeek extends AdminCallOptions {
  /** Default: all topics of the queue. */
  readonly topic?: string;
  /** Default: all unfinished jobs. A failed job is no longer listed once it is retried or redriven. */
  readonly state?: ListableJobState | undefined;
  /** Continues a list: pass the last job of the page before. */
  readonly after?: JobReceipt | undefined;
  /** The most jobs to return, 1 to 1,000. Default: 10. */
  readonly limit?: number;
}

export type PeekedJob = JobStatus & ConsumedRecord<DefaultData, DefaultData>;

/** Options for resending a queue's dead letters. `timeoutMs` limits each read or write, not the whole call. */
export interface QueueRedrive extends AdminCallOptions {
  /** Default: the dead-letter topic of the queue. */
  readonly deadLetterTopic?: string;
  /** If ACLs are enforced: topics that dead letters may be resent to, besides the queue's own. Default: none. */
  readonly to?: readonly string[];
  /** The most jobs to send back. Default: all. */
  readonly limit?: number;
  /** Whether to only count the dead letters, without resending them. Default: false. */
  readonly dryRun?: boolean;
}

export interface RedrivenJobs {
  readonly deadLetterTopic: string;
  readonly redriven: number;
  /** How many records in the dead-letter topic were skipped, because they did not come from this queue. */
  readonly skipped: number;
  /** How many dead letters were resent to each topic. */
  readonly topics?: readonly { readonly topic: string; readonly count: number }[];
  /** How many dead letters were not resent because the queue does not read their original topic, if any. */
  readonly withheld?: readonly { readonly topic: string; readonly count: number }[];
}
