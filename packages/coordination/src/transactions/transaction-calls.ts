/** What callers can ask the coordinator of a transaction. Requests and responses are plain JSON values. */
import { ApiError } from '@relevo/base/errors';
import { TRANSACTIONAL_ID_LENGTH_MAX } from '@relevo/domain/transactions-topic';
import type { RequestOf, ResponseOf } from '../shard.ts';
import type {
  BumpCause,
  ProducerIdentity,
  TopicPartitions,
  TransactionResult,
  TransactionState,
} from './transaction.ts';

interface OfTransaction {
  readonly transactionalId: string;
}

/** The transactional id, producer id and epoch that a request claims to have. */
export interface ProducerClaim extends OfTransaction, ProducerIdentity {}

export interface InitProducer extends OfTransaction {
  readonly timeoutMs: number;
  /** The id and epoch of a producer that re-initializes (KIP-360). Undefined for a new one, which fences the old. */
  readonly current: ProducerIdentity | undefined;
  /** An unused producer id, in case the transactional id is new or its epochs are used up. */
  readonly spareProducerId: number;
}

export interface AddPartitions extends ProducerClaim {
  readonly partitions: readonly { readonly topicId: string; readonly partition: number }[];
  /** If true, nothing is added, and the call fails unless the transaction already has all the partitions. */
  readonly verifyOnly: boolean;
  /** The `transaction.version` of the client. */
  readonly version: 1 | 2;
}

export interface EndTransaction extends ProducerClaim {
  readonly result: TransactionResult;
  readonly version: 1 | 2;
  /** An unused producer id if the epoch is `PRODUCER_EPOCH_MAX`; otherwise -1. */
  readonly spareProducerId: number;
}

/** A transaction must pass all filters that are set. An empty list is no filter. */
export interface TransactionFilter {
  readonly states?: readonly string[] | undefined;
  readonly producerIds?: readonly number[] | undefined;
  /** Only transactions that are open, and have been for at least this long. */
  readonly minOpenMs?: number | undefined;
  /** Whether the descriptions list each transaction's topics. Default: false. */
  readonly withTopics?: boolean;
}

export interface TransactionDescription extends ProducerClaim {
  readonly state: TransactionState;
  readonly timeoutMs: number;
  readonly startedMs: number;
  readonly updatedMs: number;
  readonly topics: readonly TopicPartitions[];
}

export interface TransactionCounts {
  readonly ids: number;
  readonly open: number;
  /** The age of the oldest open transaction; 0 if there is none. */
  readonly oldestMs: number;
}

/** Asks the broker to write markers. It is repeated until the broker answers with `markersWritten`. */
export interface MarkerOrder extends ProducerClaim {
  /** Identifies this request for markers. It stays the same in retries, and differs between transactions. */
  readonly orderId: number;
  readonly result: TransactionResult;
  /** What has ended the transaction. An abort by a new producer with the same transactional id is `producer`. */
  readonly cause: BumpCause;
  readonly version: number;
  readonly topics: readonly TopicPartitions[];
}

export interface TransactionCalls {
  initProducer: [InitProducer, ProducerIdentity];
  addPartitions: [AddPartitions, undefined];
  /** Returns the identity for the next transaction. */
  endTransaction: [EndTransaction, ProducerIdentity];
  /**
   * Aborts a transaction for an operator. `isCut` also fences its producer for good, before a
   * mirror truncates logs. Coordinators of older versions ignore `isCut`.
   */
  abortTransaction: [
    OfTransaction & { readonly isCut?: boolean | undefined },
    TransactionDescription,
  ];
  describeTransaction: [OfTransaction, TransactionDescription];
  listTransactions: [TransactionFilter, readonly TransactionDescription[]];
  countTransactions: [undefined, TransactionCounts];
  markersWritten: [Pick<MarkerOrder, 'transactionalId' | 'orderId'>, undefined];
}

export type TransactionRequest = RequestOf<TransactionCalls>;
export type TransactionResponse = ResponseOf<TransactionCalls>;

/** Throws INVALID_REQUEST if the transactional id is empty or too long. */
export function checkTransactionalId({ length }: string): void {
  if (length > 0 && length <= TRANSACTIONAL_ID_LENGTH_MAX) return;
  const message = `the transactional id has ${length} characters: use 1 to ${TRANSACTIONAL_ID_LENGTH_MAX}`;
  throw new ApiError('INVALID_REQUEST', message);
}
