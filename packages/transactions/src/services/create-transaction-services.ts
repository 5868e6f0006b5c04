import type { NodeConfig } from '@relevo/node/config/node-config';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import { ProducerStateAdmin } from './producer-state-admin.ts';
import type { ProducerStateAdminDeps } from './producer-state-admin.ts';
import { TransactionAdmin } from './transaction-admin.ts';
import { TransactionalBatchAppender } from './transactional-batch-appender.ts';
import type { TransactionalBatchAppenderDeps } from './transactional-batch-appender.ts';
import { TransactionService } from './transaction-service.ts';
import type { TransactionServiceDeps } from './transaction-service.ts';

/** The transaction services that the handlers of all client protocols call. */
export interface TransactionServices {
  readonly transactions: TransactionService;
  readonly transactionAdmin: TransactionAdmin;
  readonly partitionProducers: ProducerStateAdmin;
}

type Deps = TransactionServiceDeps & ProducerStateAdminDeps & TransactionalBatchAppenderDeps;

export function createTransactionServices(
  config: NodeConfig,
  deps: Omit<Deps, 'transactions'> & { readonly produces: ProduceRequestHandler },
): TransactionServices {
  const transactions = new TransactionService(deps, config['transaction.max.timeout.ms']);
  deps.produces.useTransactions(new TransactionalBatchAppender({ ...deps, transactions }));
  const transactionAdmin = new TransactionAdmin(deps);
  return { transactions, transactionAdmin, partitionProducers: new ProducerStateAdmin(deps) };
}
