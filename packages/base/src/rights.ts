/** Rights, and the rules that grant or deny them: Kafka's ACLs, and roles. */

/** Kafka's ACL resource types, in the order of their codes from 2. No operation checks rules for the last two. */
export const KAFKA_RESOURCE_TYPES = [
  'topic',
  'group',
  'cluster',
  'transactionalId',
  'delegationToken',
  'user',
] as const;

/** Kafka's ACL resource types, plus MQTT topic filters and schema registry subjects. */
export const RESOURCE_TYPES: readonly [...typeof KAFKA_RESOURCE_TYPES, 'mqttTopic', 'subject'] = [
  ...KAFKA_RESOURCE_TYPES,
  'mqttTopic',
  'subject',
];

/** Kafka's ACL operations, in the order of their codes from 2. Rules for the last three are stored but not checked. */
export const ACTIONS = [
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

export type ResourceType = (typeof RESOURCE_TYPES)[number];
export type Action = (typeof ACTIONS)[number];

/** The name of the cluster in rules, as Kafka's tools write it. */
export const CLUSTER_NAME = 'kafka-cluster';
/** The user name of callers that have not logged in. */
export const ANONYMOUS_NAME = 'ANONYMOUS';

/** The facts about a caller that ACLs check. They are stored with work that a broker later does on its behalf. */
export interface Actor {
  readonly user: string;
  /** The roles from the claim in the caller's token. */
  readonly roles: readonly string[];
  readonly isAdmin: boolean;
  /** Its IP address; empty: unknown. */
  readonly host: string;
}

/** Returns a string that identifies an actor, for comparisons and map keys. */
export const actorKey = (actor: Actor | undefined): string =>
  actor === undefined ? '' : JSON.stringify([actor.user, actor.roles, actor.isAdmin, actor.host]);

/** A queue writes dead letters with the rights of the user who has set their topic. */
export interface DeadLetterRight {
  readonly queue: string;
  readonly topic: string;
  /**
   * The user who set the dead-letter topic; empty if unknown. ACLs are then not checked, unless a
   * mirror has imported the setting from another cluster.
   */
  readonly user: string;
  /** Whether the queue may write to its dead-letter topic. If not, failed jobs stay unfinished. */
  readonly allowed: boolean;
}

export interface Right {
  readonly action: Action;
  readonly type: ResourceType;
  readonly name: string;
}

/** A rule. The name `*` stands for all resources of the type, unless it is a prefix. */
export interface Acl extends Right {
  /** `User:NAME`, `Role:NAME`, or `User:*` for everybody. */
  readonly principal: string;
  /** The client's IP address, or `*`. */
  readonly host: string;
  /** The rule is for all resources whose names begin with `name`. */
  readonly prefixed: boolean;
  /** A rule that denies wins over all that allow. */
  readonly deny: boolean;
}

const IMPLIED: Partial<Record<Action, Action>> = {
  read: 'describe',
  write: 'describe',
  delete: 'describe',
  alter: 'describe',
  alterConfigs: 'describeConfigs',
};

/** Whether an ACL applies to the action. Allowing `read`, say, also allows `describe`; denying implies nothing. */
export const coversAction = (rule: Pick<Acl, 'action' | 'deny'>, action: Action): boolean =>
  rule.action === action ||
  rule.action === 'all' ||
  (!rule.deny && IMPLIED[rule.action] === action);

export const coversName = (rule: Pick<Acl, 'name' | 'prefixed'>, name: string): boolean =>
  rule.prefixed ? name.startsWith(rule.name) : rule.name === name || rule.name === '*';

/** Returns a string that identifies a rule, for comparisons and map keys. */
export const aclKey = ({ type, name, prefixed, principal, host, action, deny }: Acl): string =>
  JSON.stringify([type, name, prefixed, principal, host, action, deny]);
