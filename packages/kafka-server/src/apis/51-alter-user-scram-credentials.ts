/** AlterUserScramCredentials: sets and removes passwords, which the client has hashed. A request has one change per user. */
import { ApiError } from '@relevo/base/errors';
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import type {
  ScramCredentialDeletion,
  ScramCredentialUpsertion,
} from '@relevo/kafka-protocol/gen/alter-user-scram-credentials-request';
import { alterUserScramCredentialsResponse } from '@relevo/kafka-protocol/gen/alter-user-scram-credentials-response';
import { AlterUserScramCredentialsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  buildPasswordMetadataRecord,
  passwordRemovalRecord,
} from '@relevo/services/security/security-records';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { defineSecurityChangeApi } from '../security-changes.ts';

export const kafkaAlterUserScramCredentialsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineSecurityChangeApi(deps, {
    ...AlterUserScramCredentialsApi,
    part: 'credentials',
    entriesOf: ({ deletions, upsertions }) => {
      const byUser = new Map<
        string,
        ScramCredentialDeletion | ScramCredentialUpsertion | 'twice'
      >();
      for (const change of [...deletions, ...upsertions])
        byUser.set(change.name, byUser.has(change.name) ? 'twice' : change);
      return [...byUser];
    },
    recordsOf: ([user, change]) => {
      if (change === 'twice')
        throw new ApiError(
          'DUPLICATE_RESOURCE',
          'a request can change a user only once: use one for each mechanism',
        );
      const mechanism = SCRAM_MECHANISMS[change.mechanism - 1] ?? '';
      const { passwords } = deps;
      return [
        'salt' in change
          ? buildPasswordMetadataRecord(passwords, { ...change, user, mechanism })
          : passwordRemovalRecord(passwords, user, mechanism),
      ];
    },
    responseOf: (outcomes) =>
      alterUserScramCredentialsResponse({
        results: outcomes.map((outcome) => ({ ...outcome, user: outcome.entry[0] })),
      }),
  });
