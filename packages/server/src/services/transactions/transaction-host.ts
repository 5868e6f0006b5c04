/** What partition leaders and group coordinators ask the coordinator of a transaction before they write for it. */
import type { PartitionAddress } from '../../partitions/partition-io.ts';

export interface TransactionalWrite {
  readonly transactionalId: string;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly at: PartitionAddress;
  /** True (transaction.version 2): add the partition. False: the producer must have added it. */
  readonly adds: boolean;
}

export interface TransactionHost {
  /**
   * Resolves when the partition is durably part of the producer's open transaction (KIP-890). Rejects with an ApiError:
   * PRODUCER_FENCED, INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING, TRANSACTION_ABORTABLE, INVALID_REQUEST, or one
   * that is retriable.
   */
  addOrVerify(write: TransactionalWrite): Promise<void>;
}
