/**
 * What a worker and the leader of a partition tell each other. These are plain values, so they can travel in any protocol,
 * or stay in one process. `Queues.WorkAtLeader` has the same fields, so gRPC needs no copy of a job; `queues.proto`
 * explains each of them.
 */

export interface JobRecord {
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
  | Action<'giveBack', object>;

/** The action of an acknowledgement as received. `case` is undefined if the client has sent none. */
export type GivenAction = JobAction | { readonly case: undefined };

/** Acknowledges the jobs from `firstOffset` to `lastOffset`: all of them, or none. */
export interface RangeAcknowledgement {
  readonly id: number;
  readonly action: GivenAction;
  readonly topicId: string;
  readonly partition: number;
  readonly firstOffset: number;
  readonly lastOffset: number;
}

export interface JobOutcome {
  readonly id: number;
  /** The numeric error code. 0 means that the acknowledgement has succeeded and is replicated. */
  readonly error: number;
  readonly message: string;
}

export interface OpenLeaderWork {
  readonly group: string;
  readonly topics: readonly string[];
  readonly holder: string;
  readonly resumes: boolean;
  readonly metadataIndex: number;
  readonly receiveBytesMax: number;
  readonly prioritized: boolean | undefined;
}

/**
 * Changes how many jobs of a topic the leader may send. In this and the following messages, `topic`
 * is an index into the worker's topic list, and times are on the worker's monotonic clock.
 */
export interface TopicCredit {
  readonly topic: number;
  readonly change: number;
}

export interface LeaderWorkRequest {
  readonly open: OpenLeaderWork | undefined;
  readonly clockMs: number;
  readonly credits: readonly TopicCredit[];
  readonly acknowledgements: readonly RangeAcknowledgement[];
  readonly stop: boolean;
  readonly leave: boolean;
}

export interface LockedJobs {
  readonly topic: number;
  readonly topicId: string;
  readonly leaderEpoch: number;
  readonly attempt: number;
  readonly lockEndMs: number;
  readonly records: readonly JobRecord[];
}

export interface LeaderWorkResponse {
  readonly clockMs: number;
  readonly lockMs: number;
  readonly graceMs: number;
  readonly attemptsMax: number;
  readonly jobs: readonly LockedJobs[];
  readonly drained: readonly number[];
  readonly outcomes: readonly JobOutcome[];
  readonly stopped: boolean;
  readonly warning: string;
}
