import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type {
  WriteMarkersRequest,
  TransactionCoordinatorCalls,
  TransactionDescription,
  TransactionFilter,
} from '@relevo/coordination/transactions/transaction-calls';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';

export type TransactionCoordinatorRouter = InternalTopicCoordinatorRouter<
  TransactionCoordinatorCalls,
  WriteMarkersRequest
>;

export interface TransactionWithCoordinator extends TransactionDescription {
  readonly coordinator: BrokerId;
}

export interface ListedTransactions {
  /** The transactions that were found, sorted by transactional id. */
  readonly transactions: readonly TransactionWithCoordinator[];
  /**
   * The brokers whose coordinators did not answer. `NO_BROKER` stands for a partition of
   * `__transaction_state` without a leader.
   */
  readonly missingBrokers: readonly BrokerId[];
}

/** Lists the transactions that match `filter`, from all coordinators that answer. */
export async function listTransactions(
  coordinators: TransactionCoordinatorRouter,
  filter: TransactionFilter,
): Promise<ListedTransactions> {
  const partitions = coordinators.topic?.partitions ?? [];
  const missing = new Set<BrokerId>();
  const lists = coordinators.callEach('listTransactions', filter).map(async (answer, partition) => {
    const coordinator = partitions[partition]?.leader ?? NO_BROKER;
    try {
      return (await answer).map((found) => ({ ...found, coordinator }));
    } catch (error) {
      if (!(error instanceof ApiError && error.retriable)) throw error;
      missing.add(coordinator);
      return [];
    }
  });
  const transactions = (await Promise.all(lists)).flat();
  transactions.sort((a, b) => (a.transactionalId < b.transactionalId ? -1 : 1));
  return { transactions, missingBrokers: [...missing] };
}
