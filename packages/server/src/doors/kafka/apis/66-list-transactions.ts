/** ListTransactions: the transactional ids that this broker coordinates (KIP-664). Clients ask all brokers. */
import { ERRORS, errorCodeOf } from '@relevo/base/errors';
import type { Logger, Timers } from '@relevo/base/ports';
import {
  STEPS_PER_SLICE,
  TopicPatterns,
  stepsToMatch,
} from '@relevo/coordination/groups/topic-patterns';
import { isTransactionState } from '@relevo/coordination/transactions/transaction';
import type { TransactionDescription } from '@relevo/coordination/transactions/transaction-calls';
import { ListTransactionsRequestCodec } from '@relevo/kafka/gen/list-transactions-request';
import {
  ListTransactionsResponseCodec,
  listTransactionsResponse,
} from '@relevo/kafka/gen/list-transactions-response';
import { checkCount } from '../../../services/request-limits.ts';
import type { TransactionAdmin } from '../../../services/transactions/transaction-admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { errorNumber } from '../error-numbers.ts';

export interface ListTransactionsDeps {
  readonly logger: Logger;
  readonly timers: Timers;
  readonly transactionAdmin: Pick<TransactionAdmin, 'listHere'>;
}

export const listTransactions = (deps: ListTransactionsDeps): KafkaApi =>
  api(deps, {
    key: 66,
    request: ListTransactionsRequestCodec,
    response: ListTransactionsResponseCodec,
    handle: async (request) => {
      const { stateFilters: states, producerIdFilters: producerIds, durationFilter } = request;
      checkCount('filters', states.length + producerIds.length);
      const minOpenMs = durationFilter < 0 ? undefined : durationFilter;
      const all = await deps.transactionAdmin.listHere({ states, producerIds, minOpenMs });
      const found = await matching(deps.timers, all, request.transactionalIdPattern ?? '');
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

/** Searches in slices, so that other requests are answered meanwhile. An empty pattern matches all ids. */
async function matching(
  timers: Timers,
  all: readonly TransactionDescription[],
  pattern: string,
): Promise<readonly TransactionDescription[]> {
  if (pattern === '') return all;
  const compiled = new TopicPatterns().compile(pattern);
  const found: TransactionDescription[] = [];
  let steps = 0;
  for (const transaction of all) {
    if (compiled.matcher(transaction.transactionalId).matches()) found.push(transaction);
    steps += stepsToMatch(compiled.programSize(), transaction.transactionalId);
    if (steps < STEPS_PER_SLICE) continue;
    steps = 0;
    await new Promise<void>((resume) => timers.soon(resume));
  }
  return found;
}
