/** UnregisterBroker: forgets a broker that is gone for good. */
import { UnregisterBrokerApi } from '@relevo/kafka-protocol/gen/apis';
import { unregisterBrokerResponse } from '@relevo/kafka-protocol/gen/unregister-broker-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const kafkaUnregisterBrokerApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...UnregisterBrokerApi,
    handle: async ({ brokerId }, { caller }) => {
      await deps.admin.unregisterBroker(caller, brokerId);
      return unregisterBrokerResponse();
    },
    refuse: (error) => unregisterBrokerResponse(error),
  });
