/** Kafka's quota entities: user, client id and IP address. A null name is the default entity. */
import { ApiError } from '@relevo/base/errors';
import type { EntityData } from '@relevo/kafka-protocol/gen/alter-client-quotas-request';
import type { buildQuotaMetadataRecord } from '@relevo/services/security/security-records';

type Entity = Parameters<typeof buildQuotaMetadataRecord>[0];

/**
 * Maps Kafka's quota entity types to Relevo's fields. They are in the order of Kafka's responses,
 * which is that of a Java HashMap.
 */
export const QUOTA_ENTITY_FIELDS: ReadonlyMap<string, keyof Entity> = new Map([
  ['client-id', 'clientId'],
  ['user', 'user'],
  ['ip', 'ip'],
]);

export const quotaEntityParts = (entity: Entity): EntityData[] =>
  [...QUOTA_ENTITY_FIELDS].flatMap(([entityType, field]) =>
    entity[field] === undefined ? [] : [{ entityType, entityName: entity[field] || null }],
  );

/**
 * Returns a quota entity's parts (user, client id, IP address) as Kafka echoes them in a response:
 * in Kafka's order and, if a type is repeated, with only its last value.
 */
export function echoedQuotaEntityParts(parts: readonly EntityData[]): EntityData[] {
  const byType = new Map(parts.map((part) => [part.entityType, part]));
  const types = new Set([...QUOTA_ENTITY_FIELDS.keys(), ...byType.keys()]);
  return [...types].flatMap((type) => byType.get(type) ?? []);
}

export function parseQuotaEntity(parts: readonly EntityData[]): Entity {
  if (
    parts.some(
      ({ entityType, entityName }) => !QUOTA_ENTITY_FIELDS.has(entityType) || entityName === '',
    )
  ) {
    throw new ApiError(
      'INVALID_REQUEST',
      'a quota is for a user, a client-id or an ip, with a name or the default',
    );
  }
  const names = new Map(parts.map(({ entityType, entityName }) => [entityType, entityName ?? '']));
  return { user: names.get('user'), clientId: names.get('client-id'), ip: names.get('ip') };
}
