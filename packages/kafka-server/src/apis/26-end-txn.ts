/**
 * EndTxn: commits or aborts a transaction. It responds once that decision is replicated, without
 * waiting for the transaction markers to be written.
 */
import { EndTxnApi } from '@relevo/kafka-protocol/gen/apis';
import { endTxnResponse } from '@relevo/kafka-protocol/gen/end-txn-response';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { transactionCoordinatorError, forwardingModeOf } from '../transaction-api.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';

/** The first EndTxn version that bumps the producer's epoch, and returns the new one (transaction.version 2). */
const NEW_EPOCH_FROM = 5;
const KNOWN_FROM = { fenced: 2, abortable: 4 };

export const kafkaEndTxnApi = (deps: TransactionApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...EndTxnApi,
    handle: async ({ committed, ...claim }, call) => {
      const result = committed ? 'commit' : 'abort';
      const version = call.version >= NEW_EPOCH_FROM ? 2 : 1;
      return endTxnResponse(
        await deps.transactions.end(
          call.caller,
          { ...claim, result, version },
          forwardingModeOf(call),
        ),
      );
    },
    refuse: (error, _, { version }) =>
      endTxnResponse({ errorCode: transactionCoordinatorError(error, version, KNOWN_FROM) }),
  });
