/** SaslAuthenticate: one message of a login. A refusal ends the connection. */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { SaslAuthenticateApi } from '@relevo/kafka-protocol/gen/apis';
import { saslAuthenticateResponse } from '@relevo/kafka-protocol/gen/sasl-authenticate-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineApiWithCallback } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';

export const kafkaSaslAuthenticateApi = ({ logger, workarounds }: KafkaApiHandlerDeps): KafkaApi =>
  defineApiWithCallback({
    ...SaslAuthenticateApi,
    serve: ({ authBytes }, call, respond) => {
      const { client } = call;
      const refuse = (error: unknown): void => {
        const refusal = kafkaResponseErrorOf(error, logger);
        const code = error instanceof ApiError ? error.code : undefined;
        const close = (): void => client.close(refusal.errorMessage);
        // If the broker temporarily cannot verify logins, disconnect instead of responding. Clients
        // treat any SaslAuthenticate error as fatal, but most retry after a disconnect.
        if (code === 'LOGIN_UNAVAILABLE') close();
        else
          respond(
            saslAuthenticateResponse(refusal),
            code === 'ILLEGAL_SASL_STATE' ? undefined : close,
          );
      };
      defined(client.login, 'the login of a connection')
        .authenticate(authBytes)
        .then((answer) => {
          workarounds.observeLogin(call);
          respond({ ...answer, errorCode: 0, errorMessage: null });
        }, refuse);
    },
  });
