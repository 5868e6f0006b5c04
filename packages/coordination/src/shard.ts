/**
 * A coordinator ("shard") is a state machine. Its state is rebuilt by replaying one partition of an
 * internal topic, so any broker that leads the partition can take over.
 *
 *     call ──handle──> records ──append──> log ──replay──> state
 *                 └──> replies, sent once all records written so far are committed
 *
 * The broker replays a call's records at once, before it handles anything else. If appending them fails,
 * it discards the coordinator and loads a new one from the log.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { BudgetedStateKind, StateHeapBytesByKind } from '@relevo/base/state-budgets';

/** A record of the internal topic. A value of null is a tombstone: compaction removes the key. */
export interface CoordinatorRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

/** A large change of a coordinator's state, split into lists of records. Each list is written atomically. */
export type AtomicCoordinatorRecordChunks = Generator<readonly CoordinatorRecord[], void>;

export interface CoordinatorTime {
  /** The time used for timeouts. It pauses while the coordinator is unavailable, so that no sessions expire then. */
  readonly monotonicMs: number;
  /** The time in ms since 1970, for timestamps that are stored or shown. */
  readonly wallMs: number;
  /** The time of the `ExpiryClock`. Default: `wallMs`. */
  readonly expiryMs?: number;
}

/** Returns the time up to which ages count, for whatever is deleted by age. */
export const expiryReferenceTimeMs = (now: CoordinatorTime): number => now.expiryMs ?? now.wallMs;

/** Identifies a request that awaits its reply. The coordinator can keep the id, and reply later. */
export type CallId = number & { readonly __call: never };

/** The calls of a coordinator: for each kind, its request and its response. */
export type CoordinatorCallTable<Calls> = Record<
  keyof Calls,
  readonly [request: unknown, response: unknown]
>;

export type CoordinatorRequestOf<Calls extends CoordinatorCallTable<Calls>> = {
  [Kind in keyof Calls]: { readonly kind: Kind; readonly request: Calls[Kind][0] };
}[keyof Calls];

export type CoordinatorResponseOf<Calls extends CoordinatorCallTable<Calls>> =
  Calls[keyof Calls][1];

/** Why a call was refused: a code for programs, and a message that says what happened and what to do. */
export interface CallRefusal {
  readonly code: ErrorCode;
  readonly message: string;
}

export interface CoordinatorReply<Response> {
  readonly to: CallId;
  readonly outcome: { readonly response: Response } | { readonly refusal: CallRefusal };
}

export interface ProducerIdAndEpochOfShardWrite {
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** A transaction marker in a coordinator's partition of an internal topic. */
export interface ShardTransactionMarker extends ProducerIdAndEpochOfShardWrite {
  readonly result: 'commit' | 'abort';
  readonly coordinatorEpoch: number;
}

export interface CoordinatorDecision<Response, Notice> {
  /** The records to write. They are appended and replayed together, or not at all. */
  readonly records: readonly CoordinatorRecord[];
  /** If set, the records are written as part of this producer's transaction. */
  readonly producer?: ProducerIdAndEpochOfShardWrite;
  /** A transaction marker, which is appended and replayed after the records. */
  readonly marker?: ShardTransactionMarker;
  /** The replies to callers. They are sent once all records that the coordinator has written so far are committed. */
  readonly replies: readonly CoordinatorReply<Response>[];
  /** Notifications, for example to connected members. They are sent with the replies, and may be lost. */
  readonly notices: readonly Notice[];
}

export const EMPTY_COORDINATOR_DECISION: CoordinatorDecision<never, never> = {
  records: [],
  replies: [],
  notices: [],
};

export interface ReplayedRecordPosition {
  readonly offset: number;
  readonly timestampMs: number;
  /** The producer whose transaction the record belongs to, or -1 if there is none. */
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** The kinds of state, such as a new group, that a request would create. They are checked against memory limits. */
export interface StateKindsCreatedByRequest {
  readonly kinds: readonly BudgetedStateKind[];
  /** True if an existing client adds to its state. It gets a higher memory limit than a new one. Default: false. */
  readonly isGrowth?: boolean;
  /** The error code at the memory limit. Default: COORDINATOR_LOAD_IN_PROGRESS, which all Kafka clients retry. */
  readonly code?: ErrorCode;
}

export interface CoordinatorStateShard<Request, Response, Notice> {
  /**
   * Handles a request, and returns the records to write and the replies. It may change transient
   * state such as timers, but only `replay` changes persisted state. Each call gets exactly one
   * reply, now or later.
   */
  handle(
    request: Request,
    call: CallId,
    now: CoordinatorTime,
  ): CoordinatorDecision<Response, Notice>;
  /**
   * Whether the request must not be answered from stale state. If true, it is handled only while
   * this broker is certain that it is still the coordinator. Writes do not need this, because a
   * deposed coordinator cannot commit them. Default: false.
   */
  needsFreshState?(request: Request): boolean;
  /**
   * Whether the request is served even while no controller is reachable. Its reply then waits until
   * the partition's followers confirm that this broker still leads. Default: false.
   */
  worksWithoutController?(request: Request): boolean;
  /**
   * Whether to refuse the request after a failed log write, until the coordinator has reloaded. Use
   * it if the response could expose state that never reached the log. Default: false.
   */
  needsAllWritten?(request: Request): boolean;
  /** Returns the estimated heap size of the state that clients have created. It is called often. */
  sizes?(): StateHeapBytesByKind;
  /**
   * Returns what a request would add to memory, such as a new group, so that memory limits can be
   * checked first. If it returns undefined, no limit is checked.
   */
  createdState?(request: Request): StateKindsCreatedByRequest | undefined;
  /**
   * Whether clients never retry this request, such as LeaveGroup. If the coordinator cannot handle
   * it now, it queues the request and handles it when it can. Default: false.
   */
  isNeverRetried?(request: Request): boolean;
  /** Called when the caller no longer waits for its reply. */
  abandonCall(call: CallId): void;
  /** Called when `nextDeadlineMs` has passed. */
  tick(now: CoordinatorTime): CoordinatorDecision<Response, Notice>;
  /** Returns the monotonic time at which `tick` is next due, or undefined if there is no deadline. */
  nextDeadlineMs(): number | undefined;
  /** Topics were created, deleted or changed. */
  topicsChanged(
    names: ReadonlySet<string>,
    now: CoordinatorTime,
  ): CoordinatorDecision<Response, Notice>;
  /** Called when users may have gained or lost permissions. */
  rightsChanged?(): CoordinatorDecision<Response, Notice>;
  /** Applies a record, during loading and after each decision. Must accept records of unknown types. */
  replay(record: CoordinatorRecord, at: ReplayedRecordPosition): void;
  /** Applies a transaction marker. Only shards that write in transactions need it. */
  replayMarker?(marker: ShardTransactionMarker): void;
  /** Called once the whole log is replayed, before requests are served. Session timeouts start anew here. */
  loaded(now: CoordinatorTime): CoordinatorDecision<Response, Notice>;
}
