/** AddOffsetsToTxn: a producer with transaction.version 1 names a group before it commits offsets for it. */
import type { Logger } from '@relevo/base/ports';
import { AddOffsetsToTxnRequestCodec } from '@relevo/kafka/gen/add-offsets-to-txn-request';
import {
  AddOffsetsToTxnResponseCodec,
  addOffsetsToTxnResponse,
} from '@relevo/kafka/gen/add-offsets-to-txn-response';
import type { Transactions } from '../../../services/transactions/transactions.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { coordinatorError, reachOf } from '../transaction-api.ts';

const KNOWN_FROM = { fenced: 2, abortable: 4 };

export interface AddOffsetsToTxnDeps {
  readonly logger: Logger;
  readonly transactions: Pick<Transactions, 'addOffsets'>;
}

export const addOffsetsToTxn = (deps: AddOffsetsToTxnDeps): KafkaApi =>
  api(deps, {
    key: 25,
    request: AddOffsetsToTxnRequestCodec,
    response: AddOffsetsToTxnResponseCodec,
    handle: async ({ groupId, ...claim }, call) => {
      await deps.transactions.addOffsets(call.caller, claim, groupId, reachOf(call));
      return addOffsetsToTxnResponse({});
    },
    refuse: (error, _, { version }) =>
      addOffsetsToTxnResponse({ errorCode: coordinatorError(error, version, KNOWN_FROM) }),
  });
