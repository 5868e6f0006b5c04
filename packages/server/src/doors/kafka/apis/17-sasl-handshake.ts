/** SaslHandshake: the client chooses how it logs in. */
import { defined } from '@relevo/base/assert';
import { SaslHandshakeApi } from '@relevo/kafka/gen/apis';
import type { ApiDeps } from '../api-deps.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const saslHandshake = (deps: ApiDeps): KafkaApi =>
  api(deps, {
    ...SaslHandshakeApi,
    handle: ({ mechanism }, { caller, client, version }) => {
      const login = defined(client.login, 'the login of a connection');
      login.handshake(caller, mechanism, version === 0);
      return { errorCode: 0, mechanisms: login.mechanisms(caller) };
    },
    refuse: ({ errorCode, errorMessage: reason }, _, { caller, client }) => {
      // Log the reason, because the response has no field for an error message.
      deps.logger.warn('a Kafka client cannot log in', { peer: client.peer, reason });
      return { errorCode, mechanisms: client.login?.mechanisms(caller) ?? [] };
    },
  });
