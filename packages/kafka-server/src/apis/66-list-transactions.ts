/** ListTransactions: the transactional ids that this broker coordinates (KIP-664). Clients ask all brokers. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { isTransactionState } from '@relevo/coordination/transactions/transaction';
import { ListTransactionsApi } from '@relevo/kafka-protocol/gen/apis';
import { listTransactionsResponse } from '@relevo/kafka-protocol/gen/list-transactions-response';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

export const kafkaListTransactionsApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ListTransactionsApi,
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
        // Tools retry only after COORDINATOR_LOAD_IN_PROGRESS, so it replaces all retriable errors.
        errorCode: ERROR_CODE_TABLE[errorCodeFromWireNumber(errorCode)].retriable
          ? kafkaErrorCode('COORDINATOR_LOAD_IN_PROGRESS')
          : errorCode,
      }),
  });
