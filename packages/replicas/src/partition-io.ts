/** The protocol-independent interface through which the rest of the broker writes, reads and watches partitions. */
import type { PendingObjectStoreLoad } from '@relevo/archive/loading';
import type { ApiError, ErrorCode } from '@relevo/base/errors';
import type { BrokerId, LeaderEpoch, Offset, Uuid } from '@relevo/base/ids';
import type { LimitedBufferAllocator } from '@relevo/base/ports';
import type { ProducingClientProtocolKind } from '@relevo/log/producers/batch-decision';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import type { RecordCursor } from '@relevo/record/records';
import type { EpochEnd } from '@relevo/replication/divergence';
import type {
  ReportFloorsRequest,
  ReportFloorsResponse,
} from '@relevo/rpc/gen/cluster/group-floors';
import type { EmptyBatchReadPolicy } from './empty-batches.ts';
import type { ReadCacheFetchContext, ReadCache } from './reading/read-cache.ts';

/** Names a partition. It may come from a client, so the partition may not exist. */
export interface PartitionAddress {
  readonly topicId: string;
  readonly partition: number;
}

/**
 * A partition that this broker holds. It is the same object for as long as the broker holds the
 * partition, so it can be a Map key.
 */
export interface HostedPartition {
  readonly topicId: Uuid;
  readonly topic: string;
  readonly number: number;
  /** Whether the partition's topic is deleted, but can still be restored. */
  readonly isHidden: boolean;
  /** The partition's name, such as `orders-3`. */
  readonly name: string;
  /**
   * The partition's traffic metrics. Call `fetched` with all batches that are sent to consumers.
   */
  readonly traffic: { fetched(batches: Uint8Array): void };
}

/** A snapshot of the state of a partition that this broker leads. */
export interface LeaderPartitionState {
  readonly held: HostedPartition;
  readonly leaderEpoch: LeaderEpoch;
  readonly logStartOffset: Offset;
  /** The first offset on the disk. Records below it are only in the object store. */
  readonly localLogStartOffset: Offset;
  readonly highWatermark: Offset;
  /** The offset up to which read_committed consumers may read. At most the high watermark. */
  readonly lastStableOffset: Offset;
  readonly logEndOffset: Offset;
  /**
   * The offset from which the log is known to have no gaps and no transactions, so that the
   * difference of two offsets is a number of records.
   */
  readonly contiguousFrom: number;
  /** Compaction may have removed tombstones below this offset. */
  readonly tombstonesRemovedBelow: Offset;
  readonly isr: readonly BrokerId[];
  /** Whether enough replicas are in sync. If not, appends with acks -1 are refused. */
  readonly hasEnoughInSync: boolean;
  /**
   * Whether another electable replica may hold uncommitted records from an earlier leader, which
   * this leader's log lacks.
   */
  readonly mayLackRecords: boolean;
  /**
   * Whether the partition is mirrored from another cluster. Only its mirror may then write to it.
   */
  readonly isMirrored: boolean;
  /**
   * The size limit of a batch: `max.message.bytes`, capped at what the cluster's feature level
   * allows.
   */
  readonly batchBytesMax: number;
  /** Set while full disks, here or on followers, keep the partition from being written. */
  readonly shortage?: DiskFullWriteBlock | undefined;
}

export type FollowerPartitionState = Pick<
  LeaderPartitionState,
  'held' | 'highWatermark' | 'lastStableOffset'
>;

export interface DiskFullWriteBlock {
  /** When full disks began to block writes, on the monotonic clock. */
  readonly sinceMs: number;
  /** Which disks are full, and what to do. */
  readonly message: string;
}

/**
 * Why a request was refused: a code for programs, and a message that says what happened and what to
 * do.
 */
export interface Refusal {
  readonly code: ErrorCode;
  readonly message: string;
}

/**
 * -1: fsynced by all in-sync replicas. 1: fsynced by the leader. 0: as 1, but the client wants no
 * response.
 */
export type Acks = -1 | 0 | 1;

/** How the producers of one protocol behave, and which errors they understand. The protocol's door chooses. */
export interface ProducerProtocolRules {
  /** Selects the rules by which the log checks sequence numbers; see `classifyProducerBatch`. */
  readonly kind: ProducingClientProtocolKind;
  /**
   * Whether the producer keeps counting its sequence numbers after the log has forgotten it,
   * instead of taking a new id or epoch. The leader must then keep its retries in order.
   */
  readonly keepsSequence: boolean;
  /**
   * Whether the producer may send new records with sequence numbers that it has used. A duplicate
   * is then compared with the stored batch before it is acknowledged.
   */
  readonly mayReuseSequences: boolean;
  /**
   * The code for a batch that may be accepted later: the topic is frozen, or there is no memory for
   * the producer's state. Undefined: the code that names the cause.
   */
  readonly retryLaterCode: ErrorCode | undefined;
  /** The code for a batch that is truncated or cannot be decompressed. Undefined: the code of its `BatchError`. */
  readonly malformedBatchCode: ErrorCode | undefined;
}

/** The rules for Relevo's SDK. */
export const SDK_PRODUCER_RULES: ProducerProtocolRules = {
  kind: 'sdk',
  keepsSequence: false,
  mayReuseSequences: false,
  retryLaterCode: undefined,
  malformedBatchCode: undefined,
};

/** The rules for a broker that produces on behalf of others, and never reuses a sequence number. */
export const RELAY_PRODUCER_RULES: ProducerProtocolRules = { ...SDK_PRODUCER_RULES, kind: 'relay' };

export interface AppendOptions {
  /**
   * Who sends the batch: a client, or a component of the broker such as a coordinator (`service`).
   * Only a service may write to internal topics, or append transaction markers and transactional
   * batches without sequence numbers. The producer epoch of such a batch is not checked.
   */
  readonly origin: 'client' | 'service';
  readonly acks: Acks;
  /** The leader epoch that the client knows; -1: do not check. */
  readonly leaderEpoch: number;
  /** How long the append may wait for replication before it fails with REQUEST_TIMED_OUT. */
  readonly timeoutMs: number;
  /**
   * The offset that the batch must get. If the log ends elsewhere, an earlier batch was refused or
   * somebody else has written, and this one is refused too. Default: any offset.
   */
  readonly baseOffset?: Offset;
  /** How the producer behaves, and which errors it understands. Default: `SDK_PRODUCER_RULES`. */
  readonly producerRules?: ProducerProtocolRules | undefined;
  /** A size limit for this batch, to use instead of the topic's `max.message.bytes`. */
  readonly maxBytes?: number | undefined;
  /**
   * The token from `PartitionIo.verify`, which proves that the transaction has not ended since its
   * coordinator was asked. A client's first batch of a transaction in this partition is refused
   * with INVALID_TXN_STATE without a valid token. The broker's own services need none.
   */
  readonly guard?: VerificationGuard | undefined;
  readonly check?: RecordCheck | undefined;
  /** Asked right before the append, which may come turns after the call. If it returns true, the batch is refused. */
  readonly isWithdrawn?: (() => boolean) | undefined;
}

export type RecordCursorView = Pick<
  RecordCursor,
  'next' | 'key' | 'value' | 'hasHeaders' | 'lastHeader'
>;

/**
 * Validates a batch's records, for example against a schema. Each call of `open` iterates over them
 * from the start. It may resolve to a function that gives the verdict just before the append.
 */
export type RecordCheck = (open: () => RecordCursorView) => Promise<PreAppendCheck | undefined>;

/**
 * Validates a batch right before its append, and returns an error to refuse it. It is not called
 * for duplicates, so a retry of a stored batch succeeds even if the batch would now be invalid.
 */
export type PreAppendCheck = () => ApiError | undefined;

export interface RecordError {
  /** The position of the refused record in its batch or call, from 0. */
  readonly index: number;
  readonly message: string;
}

/**
 * A token, taken before a transaction is verified with its coordinator (KIP-890). It becomes
 * invalid if the transaction ends or the leader changes before the append. Compared by identity.
 */
export interface VerificationGuard {
  readonly kind: 'guard';
}

/**
 * Says whether a transaction must be verified with its coordinator before an append (KIP-890).
 * `ongoing` means no: the transaction is already open in this partition.
 */
export type TransactionVerificationNeed = 'ongoing' | VerificationGuard | PartitionReadRefusal;

/** Ends the transaction of a producer in one partition. */
export interface TransactionMarker {
  readonly producerId: number;
  /** The producer's epoch. With `transaction.version` 2, it is higher than that of the transaction's batches. */
  readonly producerEpoch: number;
  readonly result: 'commit' | 'abort';
  /** The epoch of the transaction coordinator, or -1 if an operator is aborting the transaction by hand. */
  readonly coordinatorEpoch: number;
  /** The version of Kafka's transaction protocol (`transaction.version`) that the transaction uses: 0, 1 or 2. */
  readonly transactionVersion: number;
}

export interface AppendSuccess {
  readonly kind: 'appended';
  readonly baseOffset: Offset;
  /** The leader epoch under which the batch was written; for a duplicate, that of the original. */
  readonly leaderEpoch: LeaderEpoch;
  /**
   * The broker's timestamp for the batch; -1 unless the topic has
   * message.timestamp.type=LogAppendTime.
   */
  readonly logAppendTimeMs: number;
  /** If the batch is a duplicate, the latest timestamp of the original; else undefined. */
  readonly repeatedTimestampMs: number | undefined;
  readonly logStartOffset: Offset;
  /** The replicas that had fsynced the batch when it was acknowledged. */
  readonly syncedOn: readonly BrokerId[];
}

export interface AppendRefusal extends Refusal {
  readonly kind: 'refused';
  /**
   * Whether the batch was written despite the error. With `unknown`, it is in the leader's log but
   * may never be committed, so the producer should retry with the same sequence number.
   */
  readonly written: 'no' | 'unknown';
  /**
   * The indexes in the batch of the invalid records. Absent if the refusal is not about single
   * records.
   */
  readonly records?: readonly number[];
  /** The records that a `RecordCheck` has refused. */
  readonly recordErrors?: readonly RecordError[];
}

export type AppendOutcome = AppendSuccess | AppendRefusal;

/** How far a client reads: to the last stable offset (read_committed), or to the high watermark. */
export type ReadIsolation = 'stable' | 'committed';

/** The location of a client, used to choose a nearby follower for it to read from (KIP-392). */
export interface FollowerFetchClientLocation {
  /** The client's rack; never empty. */
  readonly rack: string;
  /** The client can reach only brokers with a listener of this name. */
  readonly listener: string;
}

export interface PartitionReadOptions {
  /**
   * The client's zone (rack). A follower in this zone may serve the read, and the leader may
   * redirect the client to such a follower. By default, only the leader serves reads.
   */
  readonly zone?: FollowerFetchClientLocation | undefined;
  readonly offset: number;
  /** The leader epoch that the client knows; -1: do not check. */
  readonly leaderEpoch: number;
  /**
   * The leader epoch of the last record that the client read before `offset` (KIP-320); undefined
   * or -1: do not check.
   */
  readonly lastEpoch?: number | undefined;
  readonly maxBytes: number;
  /** Return the first batch even if it is larger than `maxBytes`. */
  readonly atLeastOne: boolean;
  /**
   * How far to read. `logEnd`: also records that are not committed yet. Only for coordinators that
   * load their state, and wait until it is committed. `stable`: only below the last stable offset,
   * for read_committed. Default: committed.
   */
  readonly upTo?: ReadIsolation | 'logEnd';
  /** Omits batches whose records were all removed by compaction. By default, such batches are returned. */
  readonly skipsEmpty?: EmptyBatchReadPolicy | undefined;
  /**
   * Allocates the buffer to read into, and may be called more than once. If it returns undefined,
   * the result has the high watermark and other offsets, but no batches. Default: a new buffer.
   */
  readonly allocate?: LimitedBufferAllocator;
  /** Reads the local log through a cache. Default: the log's file is read. */
  readonly through?: ReadCacheFetchContext & { readonly cache: ReadCache };
  /** If false, a read that needs the object store returns at once, with `loading`. Default: true. */
  readonly waitsForStore?: boolean;
}

export interface PartitionReadSuccess {
  readonly kind: 'records';
  readonly held: HostedPartition;
  /** Whole batches as stored on disk. The first may start before the requested offset. */
  readonly batches: Uint8Array;
  /** The high watermark at the start of the read. */
  readonly highWatermark: Offset;
  readonly lastStableOffset: Offset;
  /** The aborted transactions that overlap the batches, for a `ReadBatchFilter`. Empty unless `upTo` is `stable`. */
  readonly aborted: readonly AbortedTransaction[];
  readonly logStartOffset: Offset;
  /** The follower from which the client should fetch instead (KIP-392). If set, no batches are returned. */
  readonly readReplica?: BrokerId;
  /**
   * Set if the read returned no batches because they are still being loaded from the object store.
   */
  readonly loading?: PendingObjectStoreLoad;
}

/** The result of a fetch whose client has read records that were since truncated from the log. */
export interface DivergingRead {
  readonly kind: 'diverging';
  /**
   * The last leader epoch that the client's records share with this log, and its end offset here.
   */
  readonly from: EpochEnd;
  readonly highWatermark: Offset;
  readonly lastStableOffset: Offset;
  readonly logStartOffset: Offset;
}

export interface PartitionReadRefusal extends Refusal {
  readonly kind: 'refused';
  /** Set if the read failed in the object store, so another leader would not help. */
  readonly isOfStore?: true;
  /** Set by a follower whose leader may be dead. The fetch should wait here instead of being redirected. */
  readonly awaitsFailover?: true;
}

export type PartitionReadOutcome = PartitionReadSuccess | DivergingRead | PartitionReadRefusal;

/** The common fields of offset and leader epoch lookups. */
export interface PartitionAddressWithEpoch extends PartitionAddress {
  /** The leader epoch that the client knows; -1: do not check. */
  readonly leaderEpoch: number;
}

interface Found {
  readonly kind: 'found';
  readonly leaderEpoch: LeaderEpoch;
}

export interface OffsetQuery extends PartitionAddressWithEpoch {
  /**
   * Which offset to find. `earliest`: the log start. `latest`: the high watermark. A number: the
   * first record at or after that time (ms since 1970). `latestTimestamp`: the first record with
   * the log's highest timestamp. For tiered logs, `earliestLocal` is the first offset on the disk,
   * `latestTiered` the last offset in the object store, and `earliestPending` the next offset to
   * upload.
   */
  readonly spec:
    | 'earliest'
    | 'latest'
    | 'latestTimestamp'
    | 'earliestLocal'
    | 'latestTiered'
    | 'earliestPending'
    | number;
  /** Whether the lookup ends at the last stable offset (`stable`) or, by default, at the high watermark. */
  readonly upTo?: ReadIsolation;
}

export interface FoundOffset extends Found {
  /**
   * The offset that was found; -1 if there is none, as when no committed record has the requested
   * time or a later one.
   */
  readonly offset: number;
  /** The timestamp of the record found, or -1 if the lookup was not by timestamp. */
  readonly timestampMs: number;
  /**
   * The leader epoch of the record at `offset`, or of the last one before it; -1 if there is none.
   * See `PartitionReadOptions.lastEpoch`.
   */
  readonly recordEpoch: LeaderEpoch;
}

export type OffsetLookupOutcome = FoundOffset | PartitionReadRefusal;

export interface LeaderEpochEndQuery extends PartitionAddressWithEpoch {
  readonly epoch: number;
}

export interface FoundEpochEnd extends Found {
  /**
   * The newest leader epoch in the log that is at most the requested one. It is -1 if there is
   * none, or if the requested epoch is newer than the current one.
   */
  readonly epoch: number;
  /** The offset after the epoch's last record; -1 if no epoch was found. */
  readonly endOffset: number;
}

export type LeaderEpochEndOutcome = FoundEpochEnd | PartitionReadRefusal;

/** An idempotent producer, as a partition knows it. */
export interface KnownProducer {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The producer's last sequence number; -1 if it has written no batch at this epoch. */
  readonly lastSequence: number;
  readonly lastTimestampMs: number;
  /** The coordinator epoch of the producer's last transaction marker; -1 if there was none. */
  readonly coordinatorEpoch: number;
  /** The producer's open transaction in this partition, if it has one. */
  readonly transaction: TransactionStart | undefined;
}

/** Where and when a transaction began in a partition. */
export interface TransactionStart {
  readonly firstOffset: Offset;
  /**
   * When this replica appended or last loaded the transaction's first batch, in ms since 1970.
   * Record timestamps are not used.
   */
  readonly startedMs: number;
}

/** A transaction without a marker, in a partition that this broker leads. */
export interface OpenTransaction extends KnownProducer {
  readonly held: HostedPartition;
  readonly transaction: TransactionStart;
}

export interface RecordsDeleted {
  readonly kind: 'deleted';
  /** The offset of the first record that is left. */
  readonly logStartOffset: number;
}

export type RecordDeletionOutcome = RecordsDeleted | PartitionReadRefusal;

export interface PartitionWatcher {
  /** This broker now leads the partition, under that epoch. */
  led?(partition: HostedPartition, leaderEpoch: LeaderEpoch): void;
  /**
   * Called when the high watermark has advanced by `bytes` bytes of batches. The last stable offset
   * needs no callback of its own: read_committed consumers get new records only at these times too.
   */
  committed?(
    partition: HostedPartition,
    highWatermark: Offset,
    bytes: number,
    lastStableOffset: Offset,
  ): void;
  /**
   * This broker no longer leads the partition: another broker does, the log has failed, or the
   * topic was deleted. Pending appends were refused before this call.
   */
  lost?(partition: HostedPartition): void;
  /**
   * Like `committed`, but called when the high watermark of a follower that serves clients
   * advances.
   */
  readonly followerCommitted?: PartitionWatcher['committed'];
  /** Called when fetches waiting at a follower must be retried: it may have new records, or no longer serve them. */
  followerChanged?(partition: HostedPartition): void;
}

/**
 * Writes to mirrored partitions, which only the mirror that copies them from another cluster may
 * make.
 */
export interface MirroredPartitionWriter {
  /** Appends mirrored batches, without producer checks. Their offsets and leader epoch must already be set. */
  append(
    at: PartitionAddress,
    run: Uint8Array,
    options: Pick<AppendOptions, 'leaderEpoch' | 'timeoutMs'>,
  ): Promise<AppendOutcome>;
  /** Deletes the mirrored partition's records below `offset`, even if its topic is compacted. */
  deleteBefore(
    at: PartitionAddress,
    offset: number,
    timeoutMs: number,
  ): Promise<RecordDeletionOutcome>;
}

export interface PartitionIo {
  readonly mirrored: MirroredPartitionWriter;

  /**
   * Whether the controller has answered a heartbeat of this broker within the session timeout. If
   * not, other brokers may have taken over its partitions; `lease.ts` lists what it may still
   * serve.
   */
  hasLease(): boolean;
  /**
   * Whether followers have recently confirmed this broker as leader. It may then serve committed
   * reads and acks=all writes even without contact with the controller.
   */
  hasExtendedLease(at: PartitionAddress): boolean;
  /**
   * Whether this broker's lease has ended, and no follower confirms any of its leaderships. It has
   * probably been fenced without hearing of it, so its clients should try other brokers.
   */
  isIsolated(): boolean;
  /** Whether the followers of all partitions that this broker leads extend its lease. */
  isConfirmed(): boolean;
  /** Asks the followers whether this broker is still the partition's leader. Resolves with true if so. */
  confirmLeadership(at: PartitionAddress): Promise<boolean>;

  /**
   * Whether this broker leads the partition, and is sure that no newer leader has committed more
   * records. Only then may it report the end of the log (invariant P7).
   */
  knowsLatest(at: PartitionAddress): boolean;

  /** Whether this leader's high watermark covers all acknowledged records, assuming that it is still the leader. */
  knowsCommitted(at: PartitionAddress): boolean;
  /** Stops all high watermarks from advancing, until the returned function is called or a timeout expires. */
  holdWatermarks(onTimeout: () => void): () => void;
  /** Waits until the controller has just confirmed that this broker is not fenced, or until a timeout. */
  untilCertain(): Promise<void>;

  /** Returns the partition's current state, or undefined if this broker does not lead it. */
  led(at: PartitionAddress): LeaderPartitionState | undefined;

  /**
   * Returns the partition's offsets if this broker follows it and may serve clients, else
   * undefined.
   */
  followed(at: PartitionAddress): FollowerPartitionState | undefined;

  /** Returns the state of a partition led here, even of a soft-deleted topic, which still takes transaction markers. */
  ledForMarkers(at: PartitionAddress): LeaderPartitionState | undefined;

  /**
   * Appends one record batch. The broker owns `batch` from now on and writes offset and epoch into
   * it. `done` is called once, possibly within this call.
   */
  append(
    at: PartitionAddress,
    batch: Uint8Array,
    options: AppendOptions,
    done: (outcome: AppendOutcome) => void,
  ): void;

  /**
   * Call it before appending a transactional batch (KIP-890). If the transaction is not open in
   * this partition yet, it returns a guard: a token that becomes invalid when the transaction ends.
   * The caller must then verify the transaction with its coordinator, and pass the guard to
   * `append`. An old producer epoch is refused with INVALID_PRODUCER_EPOCH. With
   * `transaction.version` 2, a late marker of the producer's previous transaction leaves the guard
   * valid, but `append` fails with CONCURRENT_TRANSACTIONS until that marker is in the log.
   */
  verify(
    at: PartitionAddress,
    producerId: number,
    producerEpoch: number,
  ): TransactionVerificationNeed;

  /**
   * Appends a transaction marker, and calls `done` once it is below the high watermark. A repeated
   * marker appends nothing and succeeds. INVALID_PRODUCER_EPOCH and TRANSACTION_COORDINATOR_FENCED
   * are final. With `transaction.version` 1, successive transactions share a producer epoch, so a
   * repeat cannot be recognised once the producer's next transaction has begun.
   */
  appendMarker(
    at: PartitionAddress,
    marker: TransactionMarker,
    timeoutMs: number,
    done: (outcome: AppendOutcome) => void,
  ): void;

  /** The open transactions of all partitions that this broker leads, except mirrored ones; per partition the oldest first. */
  openTransactions(): readonly OpenTransaction[];

  /** Creates a cache for `PartitionReadOptions.through`. The caller must close it. */
  createReadCache(bytesMax: () => number): ReadCache;

  /** Reads committed batches. Returns a promise only if the bytes are not in memory. */
  read(
    at: PartitionAddress,
    options: PartitionReadOptions,
  ): PartitionReadOutcome | Promise<PartitionReadOutcome>;

  /**
   * Looks up offsets, like Kafka's ListOffsets. Returns one outcome per query, in order. Results
   * are current when the promise resolves.
   */
  offsetsFor(queries: readonly OffsetQuery[]): Promise<readonly OffsetLookupOutcome[]>;

  /**
   * Looks up where leader epochs end (KIP-101). Returns one outcome per query, like `offsetsFor`.
   */
  epochEnds(queries: readonly LeaderEpochEndQuery[]): Promise<readonly LeaderEpochEndOutcome[]>;

  /** Lists the producers that the partition knows, the least recently active first. */
  producers(at: PartitionAddress): readonly KnownProducer[] | PartitionReadRefusal;

  /**
   * Deletes the records below `offset`; -1: all that are committed. `done` is called once, when neither a crash nor a
   * failover can bring them back.
   */
  deleteBefore(
    at: PartitionAddress,
    offset: number,
    timeoutMs: number,
    done: (outcome: RecordDeletionOutcome) => void,
  ): void;

  /**
   * A reader got damaged bytes starting at `offset`. This is a hint: the broker checks its own log,
   * at a limited rate.
   */
  damageReported(at: PartitionAddress, offset: number): void;

  /** Lets this broker's group coordinators report their lowest committed offsets, so retention keeps unread records. */
  reportMinCommittedOffsets(report: ReportFloorsRequest): ReportFloorsResponse;

  /** Lets retention keep the dead letters that `finder` finds. */
  keepDeadLetters(finder: DeadLetterFinder): void;

  /** Notifies `watcher` about all partitions. Call the returned function to stop. */
  watch(watcher: PartitionWatcher): () => void;
}

/** The first dead letter that nobody has retried or discarded, or else the offset at which the search has ended. */
export interface OpenDeadLetter {
  readonly offset: number;
  /** The group that stores which of its writer's dead letters are settled; empty if none was found. */
  readonly group: string;
}

/**
 * Searches a partition that this broker leads, from the offset `from` on. Returns undefined if the
 * records there are ordinary ones. Rejects with an ApiError.
 */
export type DeadLetterFinder = (
  at: PartitionAddress,
  from: number,
) => Promise<OpenDeadLetter | undefined>;

/** The most partitions in one report of minimum committed offsets. */
export const MIN_COMMITTED_REPORT_PARTITIONS_MAX = 5_000;
