import type { NodeConfig } from '@relevo/node/config/node-config';
import type { Produces } from '@relevo/services/core/produces';
import { PartitionProducers } from './partition-producers.ts';
import type { PartitionProducersDeps } from './partition-producers.ts';
import { TransactionAdmin } from './transaction-admin.ts';
import { TransactionalAppends } from './transactional-appends.ts';
import type { TransactionalAppendsDeps } from './transactional-appends.ts';
import { Transactions } from './transactions.ts';
import type { TransactionsDeps } from './transactions.ts';

/** The transaction services that the handlers of all client protocols call. */
export interface TransactionServices {
  readonly transactions: Transactions;
  readonly transactionAdmin: TransactionAdmin;
  readonly partitionProducers: PartitionProducers;
}

type Deps = TransactionsDeps & PartitionProducersDeps & TransactionalAppendsDeps;

export function createTransactionServices(
  config: NodeConfig,
  deps: Omit<Deps, 'transactions'> & { readonly produces: Produces },
): TransactionServices {
  const transactions = new Transactions(deps, config['transaction.max.timeout.ms']);
  deps.produces.useTransactions(new TransactionalAppends({ ...deps, transactions }));
  const transactionAdmin = new TransactionAdmin(deps);
  return { transactions, transactionAdmin, partitionProducers: new PartitionProducers(deps) };
}
