/** ListTransactions: the transactional ids that this broker coordinates (KIP-664). Clients ask all brokers. */
import { ERRORS, errorCodeOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { isTransactionState } from '@relevo/coordination/transactions/transaction';
import { ListTransactionsRequestCodec } from '@relevo/kafka/gen/list-transactions-request';
import {
  ListTransactionsResponseCodec,
  listTransactionsResponse,
} from '@relevo/kafka/gen/list-transactions-response';
import type { TransactionAdmin } from '../../../services/transactions/transaction-admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';

export interface ListTransactionsDeps {
  readonly logger: Logger;
  readonly transactionAdmin: Pick<TransactionAdmin, 'listHere'>;
}

export const listTransactions = (deps: ListTransactionsDeps): KafkaApi =>
  api(deps, {
    key: 66,
    request: ListTransactionsRequestCodec,
    response: ListTransactionsResponseCodec,
    handle: async (request, { caller }) => {
      const { stateFilters: states, producerIdFilters: producerIds, durationFilter } = request;
      const minOpenMs = durationFilter < 0 ? undefined : durationFilter;
      const filter = { states, producerIds, minOpenMs };
      const pattern = request.transactionalIdPattern ?? '';
      const found = await deps.transactionAdmin.listHere(caller, filter, pattern);
      return listTransactionsResponse({
        unknownStateFilters: states.filter((state) => !isTransactionState(state)),
        transactionStates: found.map(({ transactionalId, producerId, state }) => ({
          transactionalId,
          producerId,
          transactionState: state,
        })),
      });
    },
    refuse: ({ errorCode }) =>
      listTransactionsResponse({
        // Tools repeat the request only after this one.
        errorCode: ERRORS[errorCodeOf(errorCode)].retriable
          ? errorNumber('COORDINATOR_LOAD_IN_PROGRESS')
          : errorCode,
      }),
  });
