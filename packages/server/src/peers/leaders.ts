/**
 * What the relay asks the leaders of partitions. A call rejects if there is no answer; it may still
 * be carried out then. These types travel as JSON, so older brokers must understand any change.
 */
import type { ErrorCode } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { AbortedTransaction } from '@relevo/record/batch-filter';

export interface Leaders {
  /** The leader owns the batch from now on, and changes its bytes. */
  readonly append: (leader: BrokerId, request: LeaderAppend) => Promise<AppendAnswer>;
  /** The answers come in any order. The caller owns their bytes. */
  readonly fetch: (leader: BrokerId, request: LeaderFetch) => Promise<readonly Fetched[]>;
  /** One answer per lookup, in order. */
  readonly offsets: (leader: BrokerId, request: LeaderLookUps) => Promise<readonly OffsetAnswer[]>;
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

export interface LeaderAppend extends Address {
  readonly acks: number;
  readonly timeoutMs: number;
  readonly batch: Uint8Array;
  /** For a batch of a transaction. */
  readonly transactionalId?: string;
  readonly fence?: Fence | undefined;
  /** Why its records are invalid. The leader then accepts it only as the repeat of a stored batch. */
  readonly invalid?: string | undefined;
}

/** Keeps out the records of writers that were replaced: see `services/relay/writer-epochs.ts`. */
export interface Fence {
  readonly writers: readonly (readonly [id: string, epoch: number])[];
  /** The latest one from the leader, or empty. Undefined: the batch fences others, and is never refused for it. */
  readonly guard?: string;
}

export interface Appended {
  readonly kind: 'appended';
  readonly baseOffset: number;
  readonly leaderEpoch: number;
  readonly logAppendTimeMs: number;
  readonly repeatedTimestampMs: number | undefined;
  readonly syncedOn: readonly number[];
}

export type AppendAnswer =
  | Appended
  | (Refused & {
      readonly written: 'no' | 'unknown';
      /** Replaces that of the request's fence. */
      readonly guard?: string;
    });

export interface FetchPosition extends Address {
  readonly offset: number;
  readonly lastEpoch: number | undefined;
  readonly maxBytes: number;
  readonly damaged: boolean;
}

export interface LeaderFetch {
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

export type Fetched =
  | FetchedBatches
  | (Address & { readonly kind: 'diverging'; readonly endOffset: number })
  | (Address & Refused);

export interface OffsetLookUp extends Address {
  /** A number: the first record at or after that time, in ms since 1970. */
  readonly spec: 'earliest' | 'latest' | number;
}

export interface LeaderLookUps {
  readonly lookUps: readonly OffsetLookUp[];
  readonly upTo: 'stable' | 'committed';
}

/** Offset -1: no record is that recent. */
export type OffsetAnswer = { readonly kind: 'found'; readonly offset: number } | Refused;
