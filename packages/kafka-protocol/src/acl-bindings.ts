/** Converts ACLs to and from the numeric codes of the Kafka protocol. In a filter, the code 1 matches anything. */
import { ApiError } from '@relevo/base/errors';
import { ACTIONS, KAFKA_RESOURCE_TYPES, RESOURCE_TYPES, coversName } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { AclCreation } from './gen/create-acls-request.ts';
import type { DeleteAclsFilter } from './gen/delete-acls-request.ts';

export const ANY = 1;
/** Kafka's codes for ACL operations and resource types start at 2, after UNKNOWN and ANY. */
const FIRST = 2;
const PATTERN = { match: 2, literal: 3, prefixed: 4 };
const PERMISSION = { deny: 2, allow: 3 };

export type AclBinding = Omit<AclCreation, 'resourcePatternType'> & {
  readonly patternType: number;
};

export const actionNumber = (action: Acl['action']): number => FIRST + ACTIONS.indexOf(action);

export const bindingOf = ({
  type,
  name,
  prefixed,
  principal,
  host,
  action,
  deny,
}: Acl): AclBinding => ({
  resourceType: FIRST + RESOURCE_TYPES.indexOf(type),
  resourceName: name,
  patternType: prefixed ? PATTERN.prefixed : PATTERN.literal,
  principal,
  host,
  operation: actionNumber(action),
  permissionType: deny ? PERMISSION.deny : PERMISSION.allow,
});

export function aclOf({
  resourceType,
  resourceName: name,
  resourcePatternType,
  principal,
  host,
  operation,
  permissionType,
}: AclCreation): Acl {
  const [type, action] = [KAFKA_RESOURCE_TYPES[resourceType - FIRST], ACTIONS[operation - FIRST]];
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

export function checkFilter(filter: DeleteAclsFilter): void {
  const isKnown = (number: number, last: number): boolean => number >= ANY && number <= last;
  if (
    isKnown(filter.resourceTypeFilter, ANY + KAFKA_RESOURCE_TYPES.length) &&
    isKnown(filter.patternTypeFilter, PATTERN.prefixed) &&
    isKnown(filter.operation, ANY + ACTIONS.length) &&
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
  if (name !== null && !(pattern === PATTERN.match ? coversName(acl, name) : name === acl.name))
    return false;
  const { resourceType, patternType, operation, permissionType } = bindingOf(acl);
  return (
    [ANY, resourceType].includes(filter.resourceTypeFilter) &&
    [ANY, PATTERN.match, patternType].includes(pattern) &&
    [ANY, operation].includes(filter.operation) &&
    [ANY, permissionType].includes(filter.permissionType)
  );
}
