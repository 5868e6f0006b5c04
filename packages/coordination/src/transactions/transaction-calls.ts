/** What callers can ask the coordinator of a transaction. Requests and responses are plain JSON values. */
import { ApiError } from '@relevo/base/errors';
import { TRANSACTIONAL_ID_LENGTH_MAX } from '@relevo/domain/transactions-topic';
import type { CoordinatorRequestOf, CoordinatorResponseOf } from '../shard.ts';
import type {
  ProducerEpochBumpCause,
  ProducerIdentity,
  TopicPartitions,
  TransactionResult,
  TransactionState,
} from './transaction.ts';

interface OfTransaction {
  readonly transactionalId: string;
}

/** The transactional id, producer id and epoch that a request claims to have. */
export interface ClaimedProducerIdentity extends OfTransaction, ProducerIdentity {}

export interface InitProducer extends OfTransaction {
  readonly timeoutMs: number;
  /** The id and epoch of a producer that re-initializes (KIP-360). Undefined for a new one, which fences the old. */
  readonly current: ProducerIdentity | undefined;
  /** An unused producer id, in case the transactional id is new or its epochs are used up. */
  readonly spareProducerId: number;
}

export interface AddTransactionPartitions extends ClaimedProducerIdentity {
  readonly partitions: readonly { readonly topicId: string; readonly partition: number }[];
  /** If true, nothing is added, and the call fails unless the transaction already has all the partitions. */
  readonly verifyOnly: boolean;
  /** The `transaction.version` of the client. */
  readonly version: 1 | 2;
}

export interface EndTransaction extends ClaimedProducerIdentity {
  readonly result: TransactionResult;
  readonly version: 1 | 2;
  /** A new producer id to switch to if the producer's epoch has reached its maximum; otherwise -1. */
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

export interface TransactionDescription extends ClaimedProducerIdentity {
  readonly state: TransactionState;
  readonly timeoutMs: number;
  readonly startedMs: number;
  readonly updatedMs: number;
  readonly topics: readonly TopicPartitions[];
}

export interface OpenTransactionStats {
  readonly ids: number;
  readonly open: number;
  /** The age of the oldest open transaction; 0 if there is none. */
  readonly oldestMs: number;
}

/** The coordinator's request that its broker write a transaction's markers. It is repeated until confirmed. */
export interface WriteMarkersRequest extends ClaimedProducerIdentity {
  /** Identifies this request to write a transaction's markers. Retries have the same id. */
  readonly orderId: number;
  readonly result: TransactionResult;
  /** Who or what ended the transaction. `producer` includes a new producer that took over the transactional id. */
  readonly cause: ProducerEpochBumpCause;
  readonly version: number;
  readonly topics: readonly TopicPartitions[];
}

export interface TransactionCoordinatorCalls {
  initProducer: [InitProducer, ProducerIdentity];
  addPartitions: [AddTransactionPartitions, undefined];
  /** Commits or aborts a transaction. Returns the producer id and epoch to use for the next one. */
  endTransaction: [EndTransaction, ProducerIdentity];
  /**
   * Aborts a transaction for an operator. `isCut` also fences the producer id permanently; mirrors
   * set it before they truncate that producer's records.
   */
  abortTransaction: [
    OfTransaction & { readonly isCut?: boolean | undefined },
    TransactionDescription,
  ];
  describeTransaction: [OfTransaction, TransactionDescription];
  listTransactions: [TransactionFilter, readonly TransactionDescription[]];
  countTransactions: [undefined, OpenTransactionStats];
  markersWritten: [Pick<WriteMarkersRequest, 'transactionalId' | 'orderId'>, undefined];
}

export type TransactionRequest = CoordinatorRequestOf<TransactionCoordinatorCalls>;
export type TransactionResponse = CoordinatorResponseOf<TransactionCoordinatorCalls>;

/** Throws INVALID_REQUEST if the transactional id is empty or too long. */
export function checkTransactionalId({ length }: string): void {
  if (length > 0 && length <= TRANSACTIONAL_ID_LENGTH_MAX) return;
  const message = `the transactional id has ${length} characters: use 1 to ${TRANSACTIONAL_ID_LENGTH_MAX}`;
  throw new ApiError('INVALID_REQUEST', message);
}
