/** Rights, and the rules that grant or deny them: Kafka's ACLs, and roles. */

/** Kafka's ACL resource types; each one's wire code is its index + 2. Relevo does not enforce the last two. */
export const KAFKA_RESOURCE_TYPES = [
  'topic',
  'group',
  'cluster',
  'transactionalId',
  'delegationToken',
  'user',
] as const;

/** Kafka's ACL resource types, plus MQTT topic filters and schema registry subjects. */
export const ACL_RESOURCE_TYPES: readonly [...typeof KAFKA_RESOURCE_TYPES, 'mqttTopic', 'subject'] =
  [...KAFKA_RESOURCE_TYPES, 'mqttTopic', 'subject'];

/** Kafka's ACL operations; each one's wire code is its index + 2. Relevo does not enforce the last three. */
export const ACL_ACTIONS = [
  'all',
  'read',
  'write',
  'create',
  'delete',
  'alter',
  'describe',
  'clusterAction',
  'describeConfigs',
  'alterConfigs',
  'idempotentWrite',
  'createTokens',
  'describeTokens',
  'twoPhaseCommit',
] as const;

export type ResourceType = (typeof ACL_RESOURCE_TYPES)[number];
export type AclAction = (typeof ACL_ACTIONS)[number];

/** The name of the cluster in rules, as Kafka's tools write it. */
export const ACL_CLUSTER_RESOURCE_NAME = 'kafka-cluster';
/** The user name of callers that have not logged in. */
export const ANONYMOUS_USER_NAME = 'ANONYMOUS';

/** A caller's identity for ACL checks. It can be stored, to authorize work that is done later for that caller. */
export interface AclCallerIdentity {
  readonly user: string;
  /** The roles listed in the caller's OAuth token. */
  readonly roles: readonly string[];
  readonly isAdmin: boolean;
  /** The client's IP address, or an empty string if it is unknown. */
  readonly host: string;
}

/** Returns a string that identifies an actor, for comparisons and map keys. */
export const aclCallerIdentityKey = (actor: AclCallerIdentity | undefined): string =>
  actor === undefined ? '' : JSON.stringify([actor.user, actor.roles, actor.isAdmin, actor.host]);

/** Whether a queue may write dead letters. The ACLs of the user who configured its dead-letter topic decide. */
export interface DeadLetterRight {
  readonly queue: string;
  readonly topic: string;
  /**
   * The user who configured the dead-letter topic, or empty if unknown. For an unknown user, dead
   * letters are written without an ACL check, unless the setting was copied from another cluster.
   */
  readonly user: string;
  /** Whether the queue may write to its dead-letter topic. While it may not, failed jobs remain in the queue. */
  readonly allowed: boolean;
}

export interface Right {
  readonly action: AclAction;
  readonly type: ResourceType;
  readonly name: string;
}

/** An access control rule. The resource name `*` matches all resources of the type, unless `prefixed` is set. */
export interface Acl extends Right {
  /** `User:NAME`, `Role:NAME`, or `User:*` for everybody. */
  readonly principal: string;
  /** The client's IP address, a subnet such as `10.0.0.0/8`, or `*`. */
  readonly host: string;
  /** The rule is for all resources whose names begin with `name`. */
  readonly prefixed: boolean;
  /** A rule that denies wins over all that allow. */
  readonly deny: boolean;
}

const IMPLIED: Partial<Record<AclAction, AclAction>> = {
  read: 'describe',
  write: 'describe',
  delete: 'describe',
  alter: 'describe',
  alterConfigs: 'describeConfigs',
};

/** Whether an ACL applies to the action. Allowing `read`, say, also allows `describe`; denying implies nothing. */
export const aclCoversAction = (rule: Pick<Acl, 'action' | 'deny'>, action: AclAction): boolean =>
  rule.action === action ||
  rule.action === 'all' ||
  (!rule.deny && IMPLIED[rule.action] === action);

export const aclCoversResourceName = (
  rule: Pick<Acl, 'name' | 'prefixed'>,
  name: string,
): boolean =>
  rule.prefixed ? name.startsWith(rule.name) : rule.name === name || rule.name === '*';

/** Returns a string that identifies a rule, for comparisons and map keys. */
export const aclKey = ({ type, name, prefixed, principal, host, action, deny }: Acl): string =>
  JSON.stringify([type, name, prefixed, principal, host, action, deny]);

/** Says why the name of a user or role must be a slip, such as a pasted space, or returns undefined. */
export function validatePrincipalName(name: string): string | undefined {
  const quoted = JSON.stringify(name);
  if (/^[\s\p{Cf}]|[\s\p{Cf}]$/u.test(name))
    return `the name ${quoted} begins or ends with a space or an invisible character: remove it`;
  if (name.endsWith('*'))
    return `the name ${quoted} ends with *, but names have no wildcards: use a role for several users`;
  return undefined;
}
