/** Whom a quota is for, in Kafka's terms. The name null stands for the default. */
import { ApiError } from '@relevo/base/errors';
import type { EntityData } from '@relevo/kafka/gen/alter-client-quotas-request';
import type { quotaRecord } from '../../services/security/security-records.ts';

type Entity = Parameters<typeof quotaRecord>[0];

export const ENTITY_FIELDS: ReadonlyMap<string, keyof Entity> = new Map([
  ['user', 'user'],
  ['client-id', 'clientId'],
  ['ip', 'ip'],
]);

export const partsOf = (entity: Entity): EntityData[] =>
  [...ENTITY_FIELDS].flatMap(([entityType, field]) =>
    entity[field] === undefined ? [] : [{ entityType, entityName: entity[field] || null }],
  );

export function entityOf(parts: readonly EntityData[]): Entity {
  if (
    parts.some(({ entityType, entityName }) => !ENTITY_FIELDS.has(entityType) || entityName === '')
  ) {
    throw new ApiError(
      'INVALID_REQUEST',
      'a quota is for a user, a client-id or an ip, with a name or the default',
    );
  }
  const names = new Map(parts.map(({ entityType, entityName }) => [entityType, entityName ?? '']));
  return { user: names.get('user'), clientId: names.get('client-id'), ip: names.get('ip') };
}
