/** EndTxn: commits or aborts a transaction. The answer comes when the decision is replicated, before the markers. */
import type { Logger } from '@relevo/base/ports';
import { EndTxnRequestCodec } from '@relevo/kafka/gen/end-txn-request';
import { EndTxnResponseCodec, endTxnResponse } from '@relevo/kafka/gen/end-txn-response';
import type { Transactions } from '../../../services/transactions/transactions.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { coordinatorError, reachOf } from '../transaction-api.ts';

/** From this version on, the client uses transaction.version 2, and the response has its next epoch. */
const NEW_EPOCH_FROM = 5;
const KNOWN_FROM = { fenced: 2, abortable: 4 };

export interface EndTxnDeps {
  readonly logger: Logger;
  readonly transactions: Pick<Transactions, 'end'>;
}

export const endTxn = (deps: EndTxnDeps): KafkaApi =>
  api(deps, {
    key: 26,
    request: EndTxnRequestCodec,
    response: EndTxnResponseCodec,
    handle: async ({ committed, ...claim }, call) => {
      const result = committed ? 'commit' : 'abort';
      const version = call.version >= NEW_EPOCH_FROM ? 2 : 1;
      return endTxnResponse(
        await deps.transactions.end(call.caller, { ...claim, result, version }, reachOf(call)),
      );
    },
    refuse: (error, _, { version }) =>
      endTxnResponse({ errorCode: coordinatorError(error, version, KNOWN_FROM) }),
  });
