/** DescribeUserScramCredentials: which users have passwords, for which mechanisms (KIP-554). */
import { ApiError } from '@relevo/base/errors';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import { DescribeUserScramCredentialsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeUserScramCredentialsResponse,
  describeUserScramCredentialsResult,
} from '@relevo/kafka-protocol/gen/describe-user-scram-credentials-response';
import type { CredentialInfo } from '@relevo/kafka-protocol/gen/describe-user-scram-credentials-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';

const TWICE = new ApiError('DUPLICATE_RESOURCE', 'the request names this user twice');
const UNKNOWN = new ApiError('RESOURCE_NOT_FOUND', 'this user has no password');

export const kafkaDescribeUserScramCredentialsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeUserScramCredentialsApi,
    handle: async ({ users }, { caller }) => {
      const known = new Map<string, CredentialInfo[]>();
      for (const { user, mechanism, iterations } of (
        await deps.securityAdmin.describe(caller, 'credentials')
      ).values()) {
        known.set(user, [
          ...(known.get(user) ?? []),
          { mechanism: 1 + SCRAM_MECHANISMS.indexOf(mechanism), iterations },
        ]);
      }
      const asked = new Map<string, CredentialInfo[] | ApiError>();
      for (const { name } of users ?? [])
        asked.set(name, asked.has(name) ? TWICE : (known.get(name) ?? UNKNOWN));
      const results = [...(asked.size === 0 ? known : asked)].map(([user, found]) =>
        describeUserScramCredentialsResult({
          user,
          ...(found instanceof ApiError
            ? kafkaResponseErrorOf(found, deps.logger)
            : { credentialInfos: found }),
        }),
      );
      return describeUserScramCredentialsResponse({ results });
    },
    refuse: (error, { users }) =>
      describeUserScramCredentialsResponse({
        ...error,
        results: (users ?? []).map(() => describeUserScramCredentialsResult(error)),
      }),
  });
