/** The services `Transactions` and `TransactionAdmin`. */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import {
  TRANSACTION_STATES,
  isTransactionState,
} from '@relevo/coordination/transactions/transaction';
import { TransactionAdminService, TransactionsService } from '@relevo/rpc/gen/client/transactions';
import type { PartitionProducer as ProducerMessage } from '@relevo/rpc/gen/client/transactions';
import type { Component } from '../../component.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { checkCount } from '../../services/request-limits.ts';
import type { TransactionServices } from '../../transactions/create-transactions.ts';
import type { PartitionProducer } from '../../services/transactions/partition-producers.ts';

const TIMEOUT_DEFAULT_MS = 60_000;

export const transactionsOverGrpc = (
  config: NodeConfig,
  services: TransactionServices,
): Component => ({
  name: 'transactions over gRPC',
  routes: () => [...producerRoutes(config, services), ...adminRoutes(services)],
});

function producerRoutes(config: NodeConfig, { transactions }: TransactionServices): Route[] {
  const defaultMs = Math.min(TIMEOUT_DEFAULT_MS, config['transaction.max.timeout.ms']);
  return [
    route(
      TransactionsService.initTransactions,
      ({ transactionalId, transactionTimeoutMs, current }) => {
        const timeoutMs = transactionTimeoutMs === 0 ? defaultMs : transactionTimeoutMs;
        return transactions.initProducer({ transactionalId, timeoutMs, current }, 'any');
      },
    ),
    route(TransactionsService.endTransaction, ({ commit, ...claim }) =>
      transactions.end({ ...claim, result: commit ? 'commit' : 'abort', version: 2 }, 'any'),
    ),
  ];
}

function adminRoutes({ transactionAdmin, partitionProducers }: TransactionServices): Route[] {
  const methods = TransactionAdminService;
  return [
    route(methods.listTransactions, async ({ states, producerIds, minOpenMs }) => {
      checkCount('filters', states.length + producerIds.length);
      states.forEach(checkState);
      return transactionAdmin.list({ states, producerIds, minOpenMs });
    }),
    route(methods.describeTransaction, ({ transactionalId }) =>
      transactionAdmin.describe(transactionalId),
    ),
    route(methods.abortTransaction, ({ transactionalId }) =>
      transactionAdmin.abort(transactionalId),
    ),
    route(methods.describeProducers, async ({ topic, partitions }) => ({
      producers: (await partitionProducers.describe(topic, partitions)).map(producerMessage),
    })),
    route(methods.findHangingTransactions, async ({ topic, minOpenMs }) => {
      const filter = { topic: topic === '' ? undefined : topic, minOpenMs };
      return { producers: (await partitionProducers.findHanging(filter)).map(producerMessage) };
    }),
    route(methods.abortHangingTransaction, async ({ topic, partition, startOffset: firstOffset }) =>
      producerMessage(await partitionProducers.abortHanging({ topic, partition, firstOffset })),
    ),
  ];
}

function checkState(state: string): void {
  if (isTransactionState(state)) return;
  const message = `"${state.slice(0, 100)}" is not a valid transaction state: use ${TRANSACTION_STATES.join(', ')}`;
  throw new ApiError('INVALID_REQUEST', message);
}

const producerMessage = ({ transaction, ...producer }: PartitionProducer): ProducerMessage => ({
  ...producer,
  transactionStartOffset: transaction?.firstOffset ?? -1,
  transactionStartedMs: transaction?.startedMs ?? -1,
});
