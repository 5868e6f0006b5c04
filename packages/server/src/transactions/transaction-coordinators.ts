import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type {
  MarkerOrder,
  TransactionCalls,
  TransactionDescription,
  TransactionFilter,
} from '@relevo/coordination/transactions/transaction-calls';
import type { Coordinators } from '../coordinators/coordinators.ts';

export type TransactionCoordinators = Coordinators<TransactionCalls, MarkerOrder>;

export interface LocatedTransaction extends TransactionDescription {
  readonly coordinator: BrokerId;
}

export interface ListedTransactions {
  /** Sorted by transactional id. */
  readonly transactions: readonly LocatedTransaction[];
  /** Coordinators that did not answer; `NO_BROKER`: a partition has none. */
  readonly missingBrokers: readonly BrokerId[];
}

/** From all coordinators that answer. */
export async function listTransactions(
  coordinators: TransactionCoordinators,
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
