/** AlterClientQuotas: sets and removes quotas. */
import { ApiError } from '@relevo/base/errors';
import { alterClientQuotasResponse } from '@relevo/kafka-protocol/gen/alter-client-quotas-response';
import { AlterClientQuotasApi } from '@relevo/kafka-protocol/gen/apis';
import { buildQuotaMetadataRecord } from '@relevo/services/security/security-records';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { echoedQuotaEntityParts, parseQuotaEntity } from '../quota-entities.ts';
import { defineSecurityChangeApi } from '../security-changes.ts';

const WHOLE = /^(producer_byte|consumer_byte|connection_creation)_rate$/;

export const kafkaAlterClientQuotasApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineSecurityChangeApi(deps, {
    ...AlterClientQuotasApi,
    part: 'quotas',
    entriesOf: ({ entries }) => entries,
    recordsOf: ({ entity, ops }, _, { validateOnly }) => {
      if (new Set(ops.map(({ key }) => key)).size < ops.length)
        throw new ApiError('INVALID_REQUEST', 'name each quota of an entity once');
      for (const { key, value, remove } of ops) {
        if (!remove && WHOLE.test(key) && !(Number.isInteger(value) && value <= 2 ** 63))
          throw new ApiError('INVALID_REQUEST', `${key} must be a whole number up to 2^63`);
      }
      const whom = parseQuotaEntity(entity);
      const records = ops.map(({ key, value, remove }) =>
        buildQuotaMetadataRecord(whom, key, remove ? undefined : String(value)),
      );
      return validateOnly ? [] : records;
    },
    responseOf: (outcomes) =>
      alterClientQuotasResponse({
        entries: outcomes.map((outcome) => ({
          ...outcome,
          entity: echoedQuotaEntityParts(outcome.entry.entity),
        })),
      }),
  });
