/**
 * What a worker and the leader of a partition tell each other. These are plain values, so they can travel in any protocol,
 * or stay in one process. `Queues.WorkAtLeader` has the same fields, so gRPC needs no copy of a job; `queues.proto`
 * explains each of them.
 */
import type { ReaderProblem } from '@relevo/domain/reader-report';

export interface DeliveredJobWireRecord {
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly timestampMs: number;
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
  readonly headers: readonly { readonly key: string; readonly value: Uint8Array | undefined }[];
}

type Action<Case, Value> = { readonly case: Case; readonly value: Readonly<Value> };

export type JobAction =
  | Action<'accept', { result: Uint8Array | undefined }>
  | Action<'release', { delayMs: number | undefined; error: string | undefined }>
  | Action<'reject', { reason: string | undefined }>
  | Action<'renew', { progress: Uint8Array | undefined }>
  | Action<'postpone', { delayMs: number }>
  | Action<'giveBack', object>;

/** The action of an acknowledgement as received. `case` is undefined if the client has sent none. */
export type ReceivedJobAction = JobAction | { readonly case: undefined };

/** Acknowledges the jobs from `firstOffset` to `lastOffset`: all of them, or none. */
export interface JobRangeAcknowledgement {
  readonly id: number;
  readonly action: ReceivedJobAction;
  readonly topicId: string;
  readonly partition: number;
  readonly firstOffset: number;
  readonly lastOffset: number;
}

export interface JobAcknowledgementResult {
  readonly id: number;
  /** The numeric error code. 0 means that the acknowledgement has succeeded and is replicated. */
  readonly error: number;
  readonly message: string;
}

export interface OpenWorkStreamMessage {
  readonly group: string;
  readonly topics: readonly string[];
  readonly holder: string;
  readonly resumes: boolean;
  readonly metadataIndex: number;
  readonly receiveBytesMax: number;
  readonly prioritized: boolean | undefined;
  readonly canClaim: boolean;
}

/** Presents all jobs that a worker holds in a partition to its new leader. `topic` is an index into its topic list. */
export interface HeldJobsReclaimRequest {
  readonly id: number;
  readonly topic: number;
  readonly partition: number;
  readonly leaderEpoch: number;
  readonly jobs: readonly JobReclaimedAfterFailover[];
}

export interface JobReclaimedAfterFailover {
  readonly topicId: string;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly attempt: number;
}

export interface HeldJobsReclaimResult extends JobAcknowledgementResult {
  /** The jobs that the worker must stop. Each id is an index into the claim's jobs. */
  readonly refused: readonly JobAcknowledgementResult[];
}

export interface CancelledJob {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
}

/**
 * Changes how many jobs of a topic the leader may send. In this and the following messages, `topic`
 * is an index into the worker's topic list, and times are on the worker's monotonic clock.
 */
export interface TopicJobCredit {
  readonly topic: number;
  readonly change: number;
}

export interface WorkerToQueueLeaderRequest {
  readonly open: OpenWorkStreamMessage | undefined;
  readonly clockMs: number;
  readonly credits: readonly TopicJobCredit[];
  readonly acknowledgements: readonly JobRangeAcknowledgement[];
  readonly stop: boolean;
  readonly leave: boolean;
  readonly claims: readonly HeldJobsReclaimRequest[];
  readonly rests: boolean;
}

export interface LockedJobsDelivery {
  readonly topic: number;
  readonly topicId: string;
  readonly leaderEpoch: number;
  readonly attempt: number;
  readonly lockEndMs: number;
  readonly records: readonly DeliveredJobWireRecord[];
}

/** The new leaders of some partitions of a topic. A `brokerId` of -1 means that there is none. */
export interface NewPartitionLeadersNotice {
  readonly topicId: string;
  readonly partitions: readonly {
    readonly partition: number;
    readonly brokerId: number;
    readonly leaderEpoch: number;
  }[];
}

export interface QueueLeaderToWorkerResponse {
  readonly clockMs: number;
  readonly lockMs: number;
  readonly graceMs: number;
  readonly attemptsMax: number;
  readonly jobs: readonly LockedJobsDelivery[];
  readonly drained: readonly number[];
  readonly outcomes: readonly JobAcknowledgementResult[];
  readonly stopped: boolean;
  readonly warning: string;
  readonly takesClaims: boolean;
  readonly isUnordered: boolean;
  readonly claims: readonly HeldJobsReclaimResult[];
  readonly cancelled: readonly CancelledJob[];
  readonly problems: readonly ReaderProblem[];
  readonly leaders: readonly NewPartitionLeadersNotice[];
  readonly lost: readonly CancelledJob[];
  readonly allowsRest: boolean;
  /** A leader of 0.5 does not send it to a relaying broker. */
  readonly deletedJobs?: number | undefined;
}
