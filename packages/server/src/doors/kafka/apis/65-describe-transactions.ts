/** DescribeTransactions: the state of transactional ids (KIP-664). */
import { DescribeTransactionsRequestCodec } from '@relevo/kafka/gen/describe-transactions-request';
import {
  DescribeTransactionsResponseCodec,
  describeTransactionsResponse,
  transactionState,
} from '@relevo/kafka/gen/describe-transactions-response';
import type { TransactionState } from '@relevo/kafka/gen/describe-transactions-response';
import { distinct } from '../../../services/request-limits.ts';
import type { TransactionAdmin } from '../../../services/transactions/transaction-admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { handleEntries } from '../entries.ts';
import type { EntriesDeps } from '../entries.ts';
import type { WireError } from '../error-numbers.ts';
import { coordinatorError } from '../transaction-api.ts';

export interface DescribeTransactionsDeps extends EntriesDeps {
  readonly transactionAdmin: Pick<TransactionAdmin, 'describe'>;
}

export const describeTransactions = (deps: DescribeTransactionsDeps): KafkaApi =>
  api(deps, {
    key: 65,
    request: DescribeTransactionsRequestCodec,
    response: DescribeTransactionsResponseCodec,
    handle: async ({ transactionalIds }) =>
      describeTransactionsResponse({
        transactionStates: await handleEntries(deps, distinct('ids', transactionalIds), {
          handle: (id) => describe(deps, id),
          refuse: refused,
        }),
      }),
    refuse: (error, { transactionalIds }) =>
      describeTransactionsResponse({
        transactionStates: transactionalIds.map((id) => refused(error, id)),
      }),
  });

async function describe(
  { transactionAdmin }: DescribeTransactionsDeps,
  transactionalId: string,
): Promise<TransactionState> {
  const found = await transactionAdmin.describe(transactionalId);
  return transactionState({
    transactionalId,
    transactionState: found.state,
    transactionTimeoutMs: found.timeoutMs,
    transactionStartTimeMs: found.startedMs,
    producerId: found.producerId,
    producerEpoch: found.producerEpoch,
    topics: found.topics,
  });
}

const refused = (error: WireError, transactionalId: string): TransactionState =>
  transactionState({ transactionalId, errorCode: coordinatorError(error) });
