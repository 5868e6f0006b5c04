/** AddOffsetsToTxn: a producer with transaction.version 1 names a group before it commits offsets for it. */
import { addOffsetsToTxnResponse } from '@relevo/kafka-protocol/gen/add-offsets-to-txn-response';
import { AddOffsetsToTxnApi } from '@relevo/kafka-protocol/gen/apis';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { transactionCoordinatorError, forwardingModeOf } from '../transaction-api.ts';
import type { TransactionApiDeps } from '../transaction-api.ts';
import type { ClientWorkarounds } from '../workarounds.ts';

const KNOWN_FROM = { fenced: 2, abortable: 4 };

export const kafkaAddOffsetsToTxnApi = (
  deps: TransactionApiDeps,
  workarounds: ClientWorkarounds,
): KafkaApi =>
  defineKafkaApi(deps, {
    ...AddOffsetsToTxnApi,
    handle: async ({ groupId, ...claim }, call) => {
      await deps.transactions.addOffsets(call.caller, claim, groupId, forwardingModeOf(call));
      workarounds.wakeIfStalled(call);
      return addOffsetsToTxnResponse({});
    },
    refuse: (error, _, { version }) =>
      addOffsetsToTxnResponse({
        errorCode: transactionCoordinatorError(error, version, KNOWN_FROM),
      }),
  });
