/** Handlers for the gRPC services `Transactions` and `TransactionAdmin`. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { NodeComponent } from '@relevo/node/component';
import type { PartitionProducerState } from '@relevo/node/peers/calls/transactions';
import { TransactionAdminService, TransactionsService } from '@relevo/rpc/gen/client/transactions';
import type { PartitionProducer as ProducerMessage } from '@relevo/rpc/gen/client/transactions';
import type { TransactionServices } from '@relevo/transactions/services/create-transaction-services';
import { grpcCaller } from './grpc-caller.ts';

export const transactionsOverGrpc = (services: TransactionServices): NodeComponent => ({
  name: 'transactions over gRPC',
  routes: () => [...producerRoutes(services), ...adminRoutes(services)],
});

const producerRoutes = ({ transactions }: TransactionServices): RpcRoute[] => [
  createRpcRoute(TransactionsService.initTransactions, (request, context) => {
    const { transactionTimeoutMs, coordinatorOnly, ...claim } = request;
    const reach = coordinatorOnly === true ? 'here' : 'any';
    const timeoutMs = transactionTimeoutMs || transactions.defaultTimeoutMs;
    return transactions.initProducer(grpcCaller(context), { ...claim, timeoutMs }, reach);
  }),
  createRpcRoute(TransactionsService.endTransaction, ({ commit, ...claim }, context) => {
    const result = commit ? 'commit' : 'abort';
    return transactions.end(grpcCaller(context), { ...claim, result, version: 2 }, 'any');
  }),
];

function adminRoutes({ transactionAdmin, partitionProducers }: TransactionServices): RpcRoute[] {
  const methods = TransactionAdminService;
  return [
    createRpcRoute(methods.listTransactions, (filter, context) =>
      transactionAdmin.list(grpcCaller(context), filter),
    ),
    createRpcRoute(methods.describeTransaction, ({ transactionalId }, context) =>
      transactionAdmin.describe(grpcCaller(context), transactionalId),
    ),
    createRpcRoute(methods.abortTransaction, ({ transactionalId }, context) =>
      transactionAdmin.abort(grpcCaller(context), transactionalId),
    ),
    createRpcRoute(methods.describeProducers, async ({ topic, partitions }, context) => {
      const producers = await partitionProducers.describe(grpcCaller(context), topic, partitions);
      return { producers: producers.map(producerMessage) };
    }),
    createRpcRoute(methods.findHangingTransactions, async ({ topic, minOpenMs }, context) => {
      const filter = { topic: topic === '' ? undefined : topic, minOpenMs };
      const producers = await partitionProducers.findHanging(grpcCaller(context), filter);
      return { producers: producers.map(producerMessage) };
    }),
    createRpcRoute(
      methods.abortHangingTransaction,
      async ({ topic, partition, startOffset }, context) => {
        const named = { topic, partition, firstOffset: startOffset };
        return producerMessage(await partitionProducers.abortHanging(grpcCaller(context), named));
      },
    ),
  ];
}

const producerMessage = ({
  transaction,
  ...producer
}: PartitionProducerState): ProducerMessage => ({
  ...producer,
  transactionStartOffset: transaction?.firstOffset ?? -1,
  transactionStartedMs: transaction?.startedMs ?? -1,
});
