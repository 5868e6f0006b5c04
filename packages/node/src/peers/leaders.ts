/**
 * The calls to partition leaders with which a broker produces and consumes on behalf of its clients
 * (the relay). A call rejects if there is no answer, but may still be carried out. These types
 * travel as JSON, so older brokers must understand any change.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { AbortedTransaction } from '@relevo/record/batch-filter';

export interface PartitionLeaderCalls {
  /** Appends a batch at a partition's leader. The caller must not reuse the batch, whose bytes may be modified. */
  readonly append: (
    leader: BrokerId,
    request: LeaderAppendRequest,
  ) => Promise<LeaderAppendResponse>;
  /**
   * Fetches from several partitions of one leader. The answers come in any order, and the caller
   * owns their bytes.
   */
  readonly fetch: (
    leader: BrokerId,
    request: ProxyFetchRequest,
  ) => Promise<readonly ProxyFetchResult[]>;
  /** Looks up offsets at a leader. Returns one answer per lookup, in order. */
  readonly offsets: (
    leader: BrokerId,
    request: LeaderOffsetLookUps,
  ) => Promise<readonly OffsetLookUpResult[]>;
}

interface Address {
  readonly topicId: string;
  readonly partition: number;
}

interface Refused {
  readonly kind: 'refused';
  readonly code: ErrorCode;
  readonly message: string;
}

export interface LeaderAppendRequest extends Address {
  readonly acks: number;
  readonly timeoutMs: number;
  readonly batch: Uint8Array;
  /** The producer's transactional id, if the batch belongs to a transaction. */
  readonly transactionalId?: string;
  readonly fence?: ClientConnectionEpochFence | undefined;
  /**
   * The validation error, if the batch's records are invalid. The leader then refuses the batch,
   * unless it is a producer's retry of a batch that is already in the log.
   */
  readonly invalid?: string | undefined;
}

/**
 * Identifies the clients, such as MQTT connections, whose records are in a batch. Each has an
 * epoch, so that the partition leader can refuse records from a connection that a newer one has
 * replaced.
 */
export interface ClientConnectionEpochFence {
  readonly writers: readonly (readonly [id: string, epoch: number])[];
  /**
   * The fencing token that the partition leader last returned, or empty if there is none yet. The
   * leader refuses the batch if this token or an epoch in `writers` is outdated. If the field is
   * undefined, the leader checks neither, and only records the epochs.
   */
  readonly guard?: string;
}

export interface LeaderAppendResult {
  readonly kind: 'appended';
  readonly baseOffset: number;
  readonly leaderEpoch: number;
  readonly logAppendTimeMs: number;
  readonly repeatedTimestampMs: number | undefined;
  readonly syncedOn: readonly number[];
}

export type LeaderAppendResponse =
  | LeaderAppendResult
  | (Refused & {
      readonly written: 'no' | 'unknown';
      /**
       * The leader's current fencing token, to send as `fence.guard` when the append is retried.
       */
      readonly guard?: string;
    });

export interface FetchPosition extends Address {
  readonly offset: number;
  readonly lastEpoch: number | undefined;
  readonly maxBytes: number;
  readonly damaged: boolean;
}

export interface ProxyFetchRequest {
  readonly partitions: readonly FetchPosition[];
  readonly upTo: 'stable' | 'committed';
  readonly maxWaitMs: number;
  readonly maxBytes: number;
}

export interface FetchedBatches extends Address {
  readonly kind: 'records';
  readonly batches: Uint8Array;
  readonly aborted: readonly AbortedTransaction[];
}

export type ProxyFetchResult =
  | FetchedBatches
  | (Address & { readonly kind: 'diverging'; readonly endOffset: number })
  | (Address & Refused);

export interface OffsetLookUp extends Address {
  /**
   * The offset to look up. A number means the first record at or after that time, in ms since 1970.
   */
  readonly spec: 'earliest' | 'latest' | number;
  /** If true, and the topic is deleted but still restorable, the lookup returns its last stable offset. */
  readonly isHidden?: boolean;
  /** If set, `spec` is ignored, and the result is the end offset of this leader epoch, or -1 if unknown. */
  readonly endOfEpoch?: number;
}

export interface LeaderOffsetLookUps {
  readonly lookUps: readonly OffsetLookUp[];
  readonly upTo: 'stable' | 'committed';
}

/**
 * The result of an offset lookup. The offset is -1 if no record is as recent as the requested time.
 */
export type OffsetLookUpResult = { readonly kind: 'found'; readonly offset: number } | Refused;
