/** UnregisterBroker: forgets a broker that is gone for good. */
import type { Logger } from '@relevo/base/ports';
import { UnregisterBrokerRequestCodec } from '@relevo/kafka/gen/unregister-broker-request';
import {
  UnregisterBrokerResponseCodec,
  unregisterBrokerResponse,
} from '@relevo/kafka/gen/unregister-broker-response';
import type { Admin } from '../../../services/admin.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export interface UnregisterBrokerDeps {
  readonly logger: Logger;
  readonly admin: Pick<Admin, 'unregisterBroker'>;
}

export const unregisterBroker = (deps: UnregisterBrokerDeps): KafkaApi =>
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
