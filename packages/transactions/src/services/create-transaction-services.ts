import type { NodeConfig } from '@relevo/node/config/node-config';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import { ProducerStateAdmin } from './producer-state-admin.ts';
import type { ProducerStateAdminDeps } from './producer-state-admin.ts';
import { TransactionAdmin } from './transaction-admin.ts';
import { TransactionalAppends } from './transactional-appends.ts';
import type { TransactionalAppendsDeps } from './transactional-appends.ts';
import { TransactionService } from './transaction-service.ts';
import type { TransactionServiceDeps } from './transaction-service.ts';

/** The transaction services that the handlers of all client protocols call. */
export interface TransactionServices {
  readonly transactions: TransactionService;
  readonly transactionAdmin: TransactionAdmin;
  readonly partitionProducers: ProducerStateAdmin;
}

type Deps = TransactionServiceDeps & ProducerStateAdminDeps & TransactionalAppendsDeps;

export function createTransactionServices(
  config: NodeConfig,
  deps: Omit<Deps, 'transactions'> & { readonly produces: ProduceRequestHandler },
): TransactionServices {
  const transactions = new TransactionService(deps, config['transaction.max.timeout.ms']);
  deps.produces.useTransactions(new TransactionalAppends({ ...deps, transactions }));
  const transactionAdmin = new TransactionAdmin(deps);
  return { transactions, transactionAdmin, partitionProducers: new ProducerStateAdmin(deps) };
}
