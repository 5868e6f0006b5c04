/** DescribeTransactions: the state of transactional ids (KIP-664). */
import type { TransactionDescription } from '@relevo/coordination/transactions/transaction-calls';
import { DescribeTransactionsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeTransactionsResponse,
  transactionState,
} from '@relevo/kafka-protocol/gen/describe-transactions-response';
import type { TransactionState } from '@relevo/kafka-protocol/gen/describe-transactions-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { transactionCoordinatorError } from '../transaction-api.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

export const kafkaDescribeTransactionsApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeTransactionsApi,
    handle: async ({ transactionalIds }, { caller }) =>
      describeTransactionsResponse({
        transactionStates: await handleKafkaRequestEntries(
          deps,
          distinctRequestEntries('ids', transactionalIds),
          {
            handle: async (id) => described(await deps.transactionAdmin.describe(caller, id)),
            refuse: refused,
          },
        ),
      }),
    refuse: (error, { transactionalIds }) =>
      describeTransactionsResponse({
        transactionStates: transactionalIds.map((id) => refused(error, id)),
      }),
  });

const described = (found: TransactionDescription): TransactionState =>
  transactionState({
    transactionalId: found.transactionalId,
    transactionState: found.state,
    transactionTimeoutMs: found.timeoutMs,
    transactionStartTimeMs: found.startedMs,
    producerId: found.producerId,
    producerEpoch: found.producerEpoch,
    topics: found.topics,
  });

const refused = (error: KafkaResponseError, transactionalId: string): TransactionState =>
  transactionState({ transactionalId, errorCode: transactionCoordinatorError(error) });
