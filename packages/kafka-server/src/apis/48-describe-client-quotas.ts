/** DescribeClientQuotas: the quotas of the entities that match a filter (KIP-546). */
import { ApiError } from '@relevo/base/errors';
import { DescribeClientQuotasApi } from '@relevo/kafka-protocol/gen/apis';
import type { ComponentData } from '@relevo/kafka-protocol/gen/describe-client-quotas-request';
import { describeClientQuotasResponse } from '@relevo/kafka-protocol/gen/describe-client-quotas-response';
import type {
  EntityData,
  EntryData,
} from '@relevo/kafka-protocol/gen/describe-client-quotas-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { QUOTA_ENTITY_FIELDS, quotaEntityParts } from '../quota-entities.ts';

const MATCH = { name: 0, default: 1, any: 2 };

export const kafkaDescribeClientQuotasApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeClientQuotasApi,
    handle: async ({ components, strict }, { caller }) => {
      const quotas = await deps.securityAdmin.describe(caller, 'quotas');
      checkFilter(components);
      const entries = new Map<string, EntryData>();
      for (const quota of quotas.values()) {
        const entity = quotaEntityParts(quota);
        if (strict && entity.length !== components.length) continue;
        if (!components.every((component) => entity.some((part) => matches(component, part))))
          continue;
        const key = JSON.stringify(entity);
        entries.set(key, {
          entity,
          values: [
            ...(entries.get(key)?.values ?? []),
            { key: quota.name, value: Number(quota.rate) },
          ],
        });
      }
      return describeClientQuotasResponse({ entries: [...entries.values()] });
    },
    refuse: (error) => describeClientQuotasResponse({ ...error, entries: null }),
  });

const matches = ({ entityType, matchType, match }: ComponentData, part: EntityData): boolean =>
  entityType === part.entityType && (matchType === MATCH.any || match === part.entityName);

function checkFilter(components: readonly ComponentData[]): void {
  const types = new Set(components.map(({ entityType }) => entityType));
  if ([...types].some((type) => !QUOTA_ENTITY_FIELDS.has(type))) {
    throw new ApiError(
      types.has('') ? 'INVALID_REQUEST' : 'UNSUPPORTED_VERSION',
      'unknown type of entity: use user, client-id or ip',
    );
  }
  if (types.size < components.length || (types.has('ip') && types.size > 1)) {
    throw new ApiError('INVALID_REQUEST', 'name each type of entity once, and ip only alone');
  }
  if (
    components.some(
      ({ matchType, match }) =>
        !(match === null ? [MATCH.default, MATCH.any] : [MATCH.name]).includes(matchType),
    )
  ) {
    throw new ApiError(
      'INVALID_REQUEST',
      'match a name (type 0), or without one the default (1) or anything (2)',
    );
  }
}
