/** The state of one transactional id, as its records describe it. `transitions.ts` says how it changes. */

/** The transaction states, indexed by their number in Kafka's records. The last two are never stored. */
export const TRANSACTION_STATES = [
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
  'Dead',
  'PrepareEpochFence',
] as const;

export type TransactionState = Exclude<
  (typeof TRANSACTION_STATES)[number],
  'Dead' | 'PrepareEpochFence'
>;

export const isTransactionState = (name: string): boolean =>
  TRANSACTION_STATES.some((state) => state === name);

export type TransactionResult = 'commit' | 'abort';

/** The highest epoch that a producer gets. 32,767 is reserved for the epoch bump that ends its transaction. */
export const PRODUCER_EPOCH_MAX = 32_766;

export interface ProducerIdentity {
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** The possible causes of a producer epoch bump. Records store the index, so the order must not change. */
export const EPOCH_BUMP_CAUSES = ['producer', 'timeout', 'operator'] as const;
export type ProducerEpochBumpCause = (typeof EPOCH_BUMP_CAUSES)[number];

/**
 * A producer's id and epoch before the last epoch bump. The producer may still send them, if it
 * lost the response or the coordinator aborted its transaction. It can then obtain the new ones.
 */
export interface FormerProducerIdentity extends ProducerIdentity {
  readonly cause: ProducerEpochBumpCause;
}

export interface TopicPartitions {
  readonly topic: string;
  readonly partitions: readonly number[];
}

export interface CoordinatorTransactionMetadata extends ProducerIdentity {
  readonly state: TransactionState;
  /** The producer id that was last replaced because its epoch reached the maximum, or -1. */
  readonly previousProducerId: number;
  /** The new producer id to use once the markers are written, because the epochs are exhausted; otherwise -1. */
  readonly nextProducerId: number;
  readonly timeoutMs: number;
  /** The partitions of the open transaction. The list is empty if none is open. */
  readonly topics: readonly TopicPartitions[];
  /** When the transaction began, in ms since 1970, or -1 if the producer has not started one. */
  readonly startedMs: number;
  readonly updatedMs: number;
  /** The `transaction.version` of the client. From 2 on, each transaction has its own epoch. */
  readonly version: number;
  /** The producer's identity before the last epoch bump. If undefined, all earlier epochs are fenced. */
  readonly former: FormerProducerIdentity | undefined;
}

/** The result is decided, and markers are being written. */
export const isTransactionPrepared = ({
  state,
}: Pick<CoordinatorTransactionMetadata, 'state'>): boolean =>
  state === 'PrepareCommit' || state === 'PrepareAbort';

/** Whether the transaction is ongoing or prepared, so that partitions may still wait for a marker. */
export const isTransactionOpen = (
  transaction: Pick<CoordinatorTransactionMetadata, 'state'>,
): boolean => transaction.state === 'Ongoing' || isTransactionPrepared(transaction);

export function transactionResultOf({
  state,
}: CoordinatorTransactionMetadata): TransactionResult | undefined {
  if (state === 'PrepareCommit' || state === 'CompleteCommit') return 'commit';
  return state === 'PrepareAbort' || state === 'CompleteAbort' ? 'abort' : undefined;
}

/** Whether the producer id and epoch are in the range that a coordinator hands out. */
export const isValidProducerIdentity = ({ producerId, producerEpoch }: ProducerIdentity): boolean =>
  Number.isSafeInteger(producerId) &&
  producerId >= 0 &&
  producerEpoch >= 0 &&
  producerEpoch <= PRODUCER_EPOCH_MAX;
