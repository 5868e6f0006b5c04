/** Converts ACLs to and from the numeric codes of the Kafka protocol. In a filter, the code 1 matches anything. */
import { ApiError } from '@relevo/base/errors';
import {
  ACL_ACTIONS,
  KAFKA_RESOURCE_TYPES,
  ACL_RESOURCE_TYPES,
  aclCoversResourceName,
} from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { AclCreation } from './gen/create-acls-request.ts';
import type { DeleteAclsFilter } from './gen/delete-acls-request.ts';

export const KAFKA_ACL_ANY_CODE = 1;
/** Kafka's codes for ACL operations and resource types start at 2, after UNKNOWN and ANY. */
const FIRST = 2;
const PATTERN = { match: 2, literal: 3, prefixed: 4 };
const PERMISSION = { deny: 2, allow: 3 };

export type AclBinding = Omit<AclCreation, 'resourcePatternType'> & {
  readonly patternType: number;
};

export const kafkaAclOperationCode = (action: Acl['action']): number =>
  FIRST + ACL_ACTIONS.indexOf(action);

export const kafkaAclBindingOf = ({
  type,
  name,
  prefixed,
  principal,
  host,
  action,
  deny,
}: Acl): AclBinding => ({
  resourceType: FIRST + ACL_RESOURCE_TYPES.indexOf(type),
  resourceName: name,
  patternType: prefixed ? PATTERN.prefixed : PATTERN.literal,
  principal,
  host,
  operation: kafkaAclOperationCode(action),
  permissionType: deny ? PERMISSION.deny : PERMISSION.allow,
});

export function aclFromKafkaBinding({
  resourceType,
  resourceName: name,
  resourcePatternType,
  principal,
  host,
  operation,
  permissionType,
}: AclCreation): Acl {
  const [type, action] = [
    KAFKA_RESOURCE_TYPES[resourceType - FIRST],
    ACL_ACTIONS[operation - FIRST],
  ];
  const [prefixed, deny] = [
    resourcePatternType === PATTERN.prefixed,
    permissionType === PERMISSION.deny,
  ];
  const isExact =
    (prefixed || resourcePatternType === PATTERN.literal) &&
    (deny || permissionType === PERMISSION.allow);
  if (type !== undefined && action !== undefined && isExact)
    return { type, name, prefixed, principal, host, action, deny };
  throw new ApiError(
    'INVALID_REQUEST',
    'an ACL needs one type of resource, one operation, LITERAL or PREFIXED, and ALLOW or DENY',
  );
}

export function checkKafkaAclFilter(filter: DeleteAclsFilter): void {
  const isKnown = (number: number, last: number): boolean =>
    number >= KAFKA_ACL_ANY_CODE && number <= last;
  if (
    isKnown(filter.resourceTypeFilter, KAFKA_ACL_ANY_CODE + KAFKA_RESOURCE_TYPES.length) &&
    isKnown(filter.patternTypeFilter, PATTERN.prefixed) &&
    isKnown(filter.operation, KAFKA_ACL_ANY_CODE + ACL_ACTIONS.length) &&
    isKnown(filter.permissionType, PERMISSION.allow)
  )
    return;
  throw new ApiError(
    'INVALID_REQUEST',
    'the filter has an unknown type of resource, pattern, operation or permission: use ANY to match all',
  );
}

/** Whether an ACL matches a Kafka ACL filter. MQTT and schema ACLs never do, as Kafka cannot represent them. */
export function matchesAclFilter(filter: DeleteAclsFilter, acl: Acl): boolean {
  const { resourceNameFilter: name, patternTypeFilter: pattern } = filter;
  if (
    acl.type === 'mqttTopic' ||
    acl.type === 'subject' ||
    (filter.principalFilter ?? acl.principal) !== acl.principal ||
    (filter.hostFilter ?? acl.host) !== acl.host
  )
    return false;
  if (
    name !== null &&
    !(pattern === PATTERN.match ? aclCoversResourceName(acl, name) : name === acl.name)
  )
    return false;
  const { resourceType, patternType, operation, permissionType } = kafkaAclBindingOf(acl);
  return (
    [KAFKA_ACL_ANY_CODE, resourceType].includes(filter.resourceTypeFilter) &&
    [KAFKA_ACL_ANY_CODE, PATTERN.match, patternType].includes(pattern) &&
    [KAFKA_ACL_ANY_CODE, operation].includes(filter.operation) &&
    [KAFKA_ACL_ANY_CODE, permissionType].includes(filter.permissionType)
  );
}
