/**
 * The four APIs of delegation tokens (KIP-48), answered like a Kafka that has tokens switched off.
 * Clients that guess a broker's version from its APIs take one without them for Kafka 1.0.
 */
import {
  CreateDelegationTokenApi,
  DescribeDelegationTokenApi,
  ExpireDelegationTokenApi,
  RenewDelegationTokenApi,
} from '@relevo/kafka-protocol/gen/apis';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import { createDelegationTokenResponse } from '@relevo/kafka-protocol/gen/create-delegation-token-response';
import { describeDelegationTokenResponse } from '@relevo/kafka-protocol/gen/describe-delegation-token-response';
import { expireDelegationTokenResponse } from '@relevo/kafka-protocol/gen/expire-delegation-token-response';
import { renewDelegationTokenResponse } from '@relevo/kafka-protocol/gen/renew-delegation-token-response';
import { defineApiWithCallback } from '../api.ts';
import type { KafkaApi } from '../api.ts';

/** Kafka's errors, which nothing else in Relevo uses. The second is for clients without a login. */
const DELEGATION_TOKEN_AUTH_DISABLED = 61;
const DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = 64;

export const refusedDelegationTokenApis = (): readonly KafkaApi[] => [
  refusing(CreateDelegationTokenApi, createDelegationTokenResponse),
  refusing(RenewDelegationTokenApi, renewDelegationTokenResponse),
  refusing(ExpireDelegationTokenApi, expireDelegationTokenResponse),
  refusing(DescribeDelegationTokenApi, describeDelegationTokenResponse),
];

const refusing = <Request, Response>(
  messages: ApiMessages<Request, Response>,
  responseOf: (fields: { readonly errorCode: number }) => Response,
): KafkaApi =>
  defineApiWithCallback({
    ...messages,
    serve: (_, { caller }, respond) => {
      const errorCode =
        caller.principal.kind === 'anonymous'
          ? DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
          : DELEGATION_TOKEN_AUTH_DISABLED;
      respond(responseOf({ errorCode }));
    },
  });
