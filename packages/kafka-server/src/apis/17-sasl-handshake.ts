/** SaslHandshake: the client chooses how it logs in. */
import { defined } from '@relevo/base/assert';
import { SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';

export const kafkaSaslHandshakeApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...SaslHandshakeApi,
    handle: async ({ mechanism }, call) => {
      const { caller, client, version } = call;
      const login = defined(client.login, 'the login of a connection');
      login.handshake(caller, mechanism, version === 0);
      if (deps.workarounds.needsEarlyDisconnect(call, deps.logins.admitsAdmin(mechanism)))
        await deps.logins.checkAvailable(mechanism);
      return { errorCode: 0, mechanisms: login.mechanisms(caller) };
    },
    refuse: ({ errorCode, errorMessage: reason }, _, { caller, client }) => {
      // Log the reason, because the response has no field for an error message.
      deps.logger.warn('a Kafka client cannot log in', { peer: client.peer, reason });
      if (errorCode === kafkaErrorCode('LOGIN_UNAVAILABLE')) {
        deps.workarounds.count('early_disconnect');
        client.close();
      }
      return { errorCode, mechanisms: client.login?.mechanisms(caller) ?? [] };
    },
  });
