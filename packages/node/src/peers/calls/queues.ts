/** Calls to the partition leaders that hand out jobs, which are the records of share groups. */
import type {
  WorkerToQueueLeaderRequest,
  QueueLeaderToWorkerResponse,
} from '@relevo/client-core/work/leader-messages';
import type { SharePartitionId } from '@relevo/coordination/shares/share-calls';
import type {
  Acknowledgement,
  AcquiredRange,
  JobStatus,
  SharePartitionBlockingJob,
} from '@relevo/coordination/shares/share-types';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import type { Caller } from './common.ts';
import { PARTITION_ADDRESS_SCHEMA, CALLER_SCHEMA, REFUSAL_SCHEMA } from './common.ts';
import { READER_PROBLEM_SCHEMA } from './groups.ts';
import { CONSUMED_RECORD_CALL_SCHEMA } from './records.ts';
import {
  array,
  boolean,
  bytes,
  nothing,
  number,
  object,
  oneOf,
  optional,
  string,
  union,
} from './schema.ts';
import type { BrokerCallDefinition, BrokerStreamDefinition } from './schema.ts';
import { JOB_STATUS_WIRE_FIELDS, SHARE_PARTITION_ID_WIRE_FIELDS } from './share-state.ts';

export interface ShareMember {
  readonly group: string;
  readonly member: string;
  /** Whether the member presents its jobs to a partition's next leader, and is told when one is cancelled. */
  readonly canClaim?: boolean | undefined;
}

export interface ShareAcquireRequest extends ShareMember {
  /**
   * The partitions to acquire records from, as one list per priority, highest first. A list is read
   * only when all earlier lists have no more records. Partitions of the same priority take turns.
   */
  readonly partitions: readonly (readonly PartitionAddress[])[];
  /** The most records to acquire from all partitions together; at least 1. */
  readonly maxRecords: number;
  /**
   * Limit for the size of the returned records. The first record or batch is returned even if it is
   * larger.
   */
  readonly maxBytes: number;
  /** Whether `maxRecords` is a hard limit. If not, it may be exceeded to finish a record batch (KIP-1206). */
  readonly isStrict: boolean;
  /** How long to wait if no records are available. It is not a deadline: slow disk reads can exceed it. */
  readonly maxWaitMs: number;
  /** Under a rate limit, requests with a lower rank get records first, on all brokers. Default: 0. */
  readonly rank?: number | undefined;
}

export interface ShareAcquireOutcome {
  /**
   * One result for each partition that has returned records or an error, in order of priority.
   * After an error, the request returns without waiting for records.
   */
  readonly partitions: readonly (AcquiredRecords | ShareAcquireRefusal)[];
  /** How long the locks on the acquired records last, from now. */
  readonly lockDurationMs: number;
}

export interface AcquiredRecords {
  readonly kind: 'acquired';
  /** The partition that the records are from. It is the same object (`===`) as in the request. */
  readonly at: PartitionAddress;
  /**
   * Valid record batches, in order of offset; do not change their bytes. They can contain records outside `ranges`,
   * which the client must skip. The broker may cut a batch down to the acquired records.
   */
  readonly batches: Uint8Array;
  /** The size of `batches` without compression. */
  readonly plainBytes?: number;
  /** The leader epoch of the locks. */
  readonly leaderEpoch?: number;
  /**
   * The acquired offset ranges, in order; never empty. They cover only deliverable records in
   * `batches`, and exclude compacted offsets, transaction markers and aborted records.
   */
  readonly ranges: readonly AcquiredRange[];
}

export interface ShareAcquireRefusal extends Refusal {
  readonly kind: 'refused';
  readonly at: PartitionAddress;
}

export interface AcknowledgeRequest extends ShareMember {
  readonly at: PartitionAddress;
  /** The acknowledged offset ranges, in order and without overlaps. */
  readonly acknowledgements: readonly Acknowledgement[];
}

export interface PeekedJob extends JobStatus {
  readonly offset: number;
}

/**
 * Asks a partition leader about a share group's jobs (records): the one at `offset` if that is
 * given, or else the first `limit` unfinished ones.
 */
export interface ShareGroupJobQuery extends SharePartitionId {
  readonly offset?: number;
  readonly limit?: number;
  /** With `limit`: the lowest offset to list, and the only state. */
  readonly from?: number | undefined;
  readonly state?: string | undefined;
  /** Whether to cancel the job at `offset` first. */
  readonly cancels?: boolean;
  /** Several jobs, in place of `offset`. */
  readonly offsets?: readonly number[];
}

export interface ShareToLoad extends SharePartitionId {
  /** If set, the share partition is loaded only if its log begins above this offset. It needs `KEPT_WORK_LEVEL`. */
  readonly startOffset?: number | undefined;
}

export interface SharePartitionInspection {
  /** The share group's progress in the partition; undefined if the group has no state for it. */
  readonly figures?: Pick<
    SharePartitionDescription,
    'startOffset' | 'lag' | 'held' | 'delayed' | 'stall' | 'logStartOffset'
  >;
  readonly jobs: readonly PeekedJob[];
}

/**
 * A forwarded request with the identity of its client, whom the forwarding broker has already
 * authorized.
 */
export type WithCaller<Request> = Request & { readonly caller: Caller | undefined };

export interface SharePartitionDescription extends PartitionAddress {
  /** The offset of the first unfinished job. Delayed jobs count as unfinished. */
  readonly startOffset: number;
  readonly leaderEpoch: number;
  /**
   * The number of offsets that the share group has yet to process, including records that are
   * locked by a member or scheduled for later; -1 if the leader did not answer.
   */
  readonly lag: number;
  readonly held: number;
  /** The number of records that are scheduled for later delivery, among those that the leader has read so far. */
  readonly delayed: number;
  /** The first offset that has a record. Leaders of 0.5 do not send it. */
  readonly logStartOffset?: number | undefined;
  /** The job that holds up the partition, with its key. */
  readonly stall?:
    | (SharePartitionBlockingJob & { readonly key: Uint8Array | undefined })
    | undefined;
}

const at = object(PARTITION_ADDRESS_SCHEMA);
const member = {
  group: string,
  member: string,
  canClaim: optional(boolean),
  caller: optional(CALLER_SCHEMA),
};
const range = { firstOffset: number, lastOffset: number };
const acquired = object({
  kind: oneOf('acquired'),
  at,
  batches: bytes,
  plainBytes: optional(number),
  leaderEpoch: optional(number),
  ranges: array(object({ ...range, deliveryCount: number })),
});

export const PROXY_SHARE_ACQUIRE_CALL: BrokerCallDefinition<
  { id: string; request: WithCaller<ShareAcquireRequest> },
  ShareAcquireOutcome
> = {
  name: 'proxy.acquire',
  request: object({
    id: string,
    request: object({
      ...member,
      partitions: array(array(at)),
      maxRecords: number,
      maxBytes: number,
      isStrict: boolean,
      maxWaitMs: number,
      rank: optional(number),
    }),
  }),
  response: object({
    partitions: array(union(acquired, object({ kind: oneOf('refused'), at, ...REFUSAL_SCHEMA }))),
    lockDurationMs: number,
  }),
};

/** Cancels a `PROXY_SHARE_ACQUIRE_CALL` call that waits for records. The request is the `id` of that call. */
export const PROXY_SHARE_CANCEL_ACQUIRE_CALL: BrokerCallDefinition<string, void> = {
  name: 'proxy.cancelAcquire',
  request: string,
  response: nothing,
};

const acknowledgement = union(
  object({ type: oneOf('accept'), ...range, result: optional(bytes) }),
  object({ type: oneOf('release'), ...range, delayMs: optional(number), error: optional(string) }),
  object({ type: oneOf('reject'), ...range, reason: optional(string) }),
  object({ type: oneOf('progress'), ...range, progress: bytes }),
  object({ type: oneOf('gap', 'renew', 'giveBack'), ...range }),
  object({ type: oneOf('postpone'), ...range, delayMs: number }),
);

export const PROXY_SHARE_ACKNOWLEDGE_CALL: BrokerCallDefinition<
  WithCaller<AcknowledgeRequest>,
  Refusal | undefined
> = {
  name: 'proxy.acknowledge',
  request: object({ ...member, at, acknowledgements: array(acknowledgement) }),
  response: optional(object(REFUSAL_SCHEMA)),
};

export const PROXY_SHARE_RELEASE_ALL_CALL: BrokerCallDefinition<WithCaller<ShareMember>, void> = {
  name: 'proxy.releaseAll',
  request: object(member),
  response: nothing,
};

export const APPEND_DEAD_LETTERS_CALL: BrokerCallDefinition<
  PartitionAddress & { readonly batch: Uint8Array },
  null
> = {
  name: 'appendDeadLetters',
  request: object({ ...PARTITION_ADDRESS_SCHEMA, batch: bytes }),
  response: nothing,
};

export const LOAD_SHARE_PARTITIONS_CALL: BrokerCallDefinition<readonly ShareToLoad[], null> = {
  name: 'loadShares',
  request: array(object({ ...SHARE_PARTITION_ID_WIRE_FIELDS, startOffset: optional(number) })),
  response: nothing,
};

export const UNLOAD_SHARE_PARTITION_CALL: BrokerCallDefinition<SharePartitionId, null> = {
  name: 'unloadShare',
  request: object(SHARE_PARTITION_ID_WIRE_FIELDS),
  response: nothing,
};

const stall = object({
  cause: string,
  forMs: number,
  offset: number,
  waiting: number,
  deliverAtMs: optional(number),
  holder: optional(string),
  key: optional(bytes),
});

export const INSPECT_SHARE_PARTITION_CALL: BrokerCallDefinition<
  ShareGroupJobQuery,
  SharePartitionInspection
> = {
  name: 'inspectShare',
  request: object({
    ...SHARE_PARTITION_ID_WIRE_FIELDS,
    offset: optional(number),
    limit: optional(number),
    from: optional(number),
    state: optional(string),
    cancels: optional(boolean),
    offsets: optional(array(number)),
  }),
  response: object({
    figures: optional(
      object({
        startOffset: number,
        lag: number,
        held: number,
        delayed: number,
        stall: optional(stall),
        logStartOffset: optional(number),
      }),
    ),
    jobs: array(object({ ...JOB_STATUS_WIRE_FIELDS, offset: number })),
  }),
};

const open = object({
  group: string,
  topics: array(string),
  holder: string,
  resumes: boolean,
  metadataIndex: number,
  receiveBytesMax: number,
  prioritized: optional(boolean),
  canClaim: boolean,
});
const action = union(
  object({ case: oneOf('accept'), value: object({ result: optional(bytes) }) }),
  object({ case: oneOf('giveBack'), value: object({}) }),
  object({ case: oneOf('reject'), value: object({ reason: optional(string) }) }),
  object({
    case: oneOf('release'),
    value: object({ delayMs: optional(number), error: optional(string) }),
  }),
  object({ case: oneOf('renew'), value: object({ progress: optional(bytes) }) }),
  object({ case: nothing }),
  object({ case: oneOf('postpone'), value: object({ delayMs: number }) }),
);
const outcome = { id: number, error: number, message: string };
const claim = object({
  id: number,
  topic: number,
  partition: number,
  leaderEpoch: number,
  jobs: array(object({ topicId: string, offset: number, leaderEpoch: number, attempt: number })),
});
const newLeader = object({ partition: number, brokerId: number, leaderEpoch: number });
const lockedJobs = object({
  topic: number,
  topicId: string,
  leaderEpoch: number,
  attempt: number,
  lockEndMs: number,
  records: array(CONSUMED_RECORD_CALL_SCHEMA),
});

export const QUEUE_WORKER_STREAM: BrokerStreamDefinition<
  Caller,
  WorkerToQueueLeaderRequest,
  QueueLeaderToWorkerResponse
> = {
  name: 'queues.work',
  head: CALLER_SCHEMA,
  request: object({
    open: optional(open),
    clockMs: number,
    credits: array(object({ topic: number, change: number })),
    acknowledgements: array(object({ id: number, action, ...PARTITION_ADDRESS_SCHEMA, ...range })),
    stop: boolean,
    leave: boolean,
    claims: array(claim),
    rests: boolean,
  }),
  response: object({
    clockMs: number,
    lockMs: number,
    graceMs: number,
    attemptsMax: number,
    jobs: array(lockedJobs),
    drained: array(number),
    outcomes: array(object(outcome)),
    stopped: boolean,
    warning: string,
    takesClaims: boolean,
    isUnordered: boolean,
    claims: array(object({ ...outcome, refused: array(object(outcome)) })),
    cancelled: array(object({ ...PARTITION_ADDRESS_SCHEMA, offset: number })),
    problems: array(object(READER_PROBLEM_SCHEMA)),
    leaders: array(object({ topicId: string, partitions: array(newLeader) })),
    lost: array(object({ ...PARTITION_ADDRESS_SCHEMA, offset: number })),
    allowsRest: boolean,
    deletedJobs: optional(number),
  }),
};
