/** UnregisterBroker: forgets a broker that is gone for good. */
import { UnregisterBrokerRequestCodec } from '@relevo/kafka/gen/unregister-broker-request';
import {
  UnregisterBrokerResponseCodec,
  unregisterBrokerResponse,
} from '@relevo/kafka/gen/unregister-broker-response';
import type { ApiDeps } from '../api-deps.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const unregisterBroker = (deps: ApiDeps): KafkaApi =>
  api(deps, {
    key: 64,
    request: UnregisterBrokerRequestCodec,
    response: UnregisterBrokerResponseCodec,
    handle: async ({ brokerId }, { caller }) => {
      await deps.admin.unregisterBroker(caller, brokerId);
      return unregisterBrokerResponse();
    },
    refuse: (error) => unregisterBrokerResponse(error),
  });
