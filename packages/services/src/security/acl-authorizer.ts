/**
 * Authorizes requests with the ACLs in the cluster metadata, like Kafka's StandardAuthorizer: super
 * users may do everything, a deny ACL wins, and otherwise an ACL must allow the request.
 *
 * It differs from Kafka in four ways. A user also gets the ACLs of its roles. The audit log and
 * MQTT's internal topics need an ACL with their exact name. An MQTT message is subject to the ACLs
 * of both its MQTT topic name and the Kafka topic that stores it. A topic that holds data copied
 * from other topics or groups is subject to their ACLs too.
 */
import {
  ACL_CLUSTER_RESOURCE_NAME,
  aclCoversAction,
  aclCoversResourceName,
} from '@relevo/base/rights';
import type { Acl, AclAction, ResourceType, Right } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import type { SecurityState } from '@relevo/controller/parts/security';
import { topicOfSubject } from '@relevo/controller/schemas/contexts';
import { MIRROR_STATE_CHUNKS_TOPIC } from '@relevo/coordination/mirrors/chunk-shard';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import { mqttFilterCovers, isMqttName, mqttFiltersOverlap } from '@relevo/domain/mqtt-names';
import {
  CLIENT_ID_PLACEHOLDER,
  fillFilterPlaceholders,
  isMqttAclPlaceholder,
} from '@relevo/domain/mqtt-rules';
import { parseSemicolonSeparatedList } from '@relevo/node/config/security-config';
import type { SecurityConfig } from '@relevo/node/config/security-config';
import { parseSubnet } from '@relevo/node/security/subnets';
import type { Subnet } from '@relevo/node/security/subnets';
import type { Authorizer, MqttAclResource } from '../core/access.ts';
import { canonicalHost, userNameOfPrincipal } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';
import {
  isReadOrDescribeAcl,
  isAclForBrokerCreatedTopic,
  strandedTopicOrigin,
  isRightToReadInternalTopic,
} from './derived-data.ts';

export interface AclVerdict {
  readonly allowed: boolean;
  /** The ACL that has decided, or undefined if none has. */
  readonly rule: Acl | undefined;
}

type Subject = Pick<Caller, 'principal' | 'host'>;
type MqttSubject = Subject & Pick<Caller, 'clientId'>;
type Rules = Pick<SecurityState, 'acls' | 'roleMembers'>;

export class AclAuthorizer implements Authorizer {
  readonly #superUsers: ReadonlySet<string>;
  readonly #allowsUnnamed: boolean;
  readonly #image: () => Rules & Pick<ClusterImage, 'topicsByName'>;
  readonly #topicsOf: (filter: string) => readonly string[];
  #built: AclIndex | undefined;

  /**
   * `topicsOf` returns the Kafka topics that store the messages that match an MQTT topic filter.
   */
  constructor(
    config: SecurityConfig,
    image: () => Rules & Pick<ClusterImage, 'topicsByName'>,
    topicsOf: (filter: string) => readonly string[],
  ) {
    this.#topicsOf = topicsOf;
    this.#superUsers = new Set(parseSemicolonSeparatedList(config['super.users']));
    this.#allowsUnnamed = config['allow.everyone.if.no.acl.found'];
    this.#image = image;
  }

  allows(caller: Subject, action: AclAction, type: ResourceType, name: string): boolean {
    return this.verdict(caller, { action, type, name }).allowed;
  }

  verdict(caller: Subject, right: Right): AclVerdict {
    const { action, type, name } = right;
    const principals = this.#principalsOf(caller);
    if (principals === 'super') return { allowed: true, rule: undefined };
    if (type === 'mqttTopic') return this.#verdictOnFilter(caller, action, name);
    const isGuarded = type === 'topic' && needsOwnRule(action, name);
    const inherited = this.#verdictOnOrigin(caller, principals, right);
    const patterns = this.#index.matching(
      type,
      type === 'cluster' ? ACL_CLUSTER_RESOURCE_NAME : name,
    );
    let allowing: Acl | undefined;
    for (const byPrincipal of patterns) {
      for (const principal of principals) {
        for (const rule of byPrincipal.get(principal) ?? []) {
          if (!applies(rule, action, caller)) continue;
          if (rule.deny) return { allowed: false, rule };
          if (inherited !== undefined && !isAclForBrokerCreatedTopic(rule)) continue;
          if (!isGuarded || rule.name === name) allowing ??= rule;
        }
      }
    }
    // Refuse access to a topic that holds copies of data that the caller is denied. For example, a
    // deny ACL on a group also blocks reading `__consumer_offsets`. An explicit allow ACL on such a
    // coordinator's topic overrides that, so that another cluster can mirror it.
    if (inherited?.rule?.deny === true && !(allowing && isRightToReadInternalTopic(right)))
      return inherited;
    const isOpen = this.#allowsUnnamed && patterns.length === 0 && !isGuarded;
    allowing ??= inherited?.rule;
    const allowed = allowing !== undefined || (isOpen && inherited?.allowed !== false);
    if (!allowed && type === 'subject' && action === 'read') return this.#impliedRead(caller, name);
    return { allowed, rule: allowing };
  }

  /**
   * Some topics hold data about other topics or groups, as the topic of committed offsets does. For
   * such a resource, this checks the caller's access to the topics or groups that the data came
   * from. Returns undefined if only the resource's own ACLs matter.
   */
  #verdictOnOrigin(
    caller: Subject,
    principals: readonly string[],
    right: Right,
  ): AclVerdict | undefined {
    const name = strandedTopicOrigin(right, this.#image);
    if (name !== undefined) return this.verdict(caller, { ...right, name });
    if (!isRightToReadInternalTopic(right)) return undefined;
    const { byPrincipal, source } = this.#index;
    const rule = principals
      .flatMap((principal) => byPrincipal.get(principal) ?? [])
      .find((one) => one.deny && isReadOrDescribeAcl(one) && applies(one, one.action, caller));
    if (rule !== undefined) return { allowed: false, rule };
    // With `allow.everyone.if.no.acl.found`, anyone could read an internal topic that has no ACLs.
    // But it holds data about all topics, so prevent that if ACLs keep the caller from reading some
    // topic.
    for (const one of this.#allowsUnnamed ? source.acls.values() : [])
      if (
        one.type === 'topic' &&
        isReadOrDescribeAcl(one) &&
        !this.allows(caller, 'read', 'topic', one.name)
      )
        return NO_RULE;
    return undefined;
  }

  /** Allows reading a subject's schemas if the caller may modify the subject, or may read or write its topic. */
  #impliedRead(caller: Subject, subject: string): AclVerdict {
    const topic = topicOfSubject(this.#image(), subject);
    const rights = (['write', 'delete', 'alterConfigs'] as const).map((action): Right => ({
      action,
      type: 'subject',
      name: subject,
    }));
    if (topic !== undefined)
      rights.push(
        { action: 'read', type: 'topic', name: topic },
        { action: 'write', type: 'topic', name: topic },
      );
    return (
      rights.map((right) => this.verdict(caller, right)).find(({ allowed }) => allowed) ?? NO_RULE
    );
  }

  allowsSome(caller: Subject, action: AclAction, type: ResourceType): boolean {
    const principals = this.#principalsOf(caller);
    // Shortcut: check the empty resource name. No ACL can have that name, so this passes only if
    // the caller has blanket access, such as a wildcard ACL.
    if (principals === 'super' || this.allows(caller, action, type, '')) return true;
    const rules = principals
      .flatMap((principal) => this.#index.byPrincipal.get(principal) ?? [])
      .filter((rule) => rule.type === type && applies(rule, action, caller));
    const denials = rules.filter(({ deny }) => deny);
    // Look for an allow ACL that no deny ACL fully covers. An allow for the prefix `foo` is still
    // useful if only the exact name `foo` is denied, so test it with a longer name, `foo\0`.
    return rules.some(
      ({ deny, name, prefixed }) =>
        !deny &&
        !denials.some((denial) => aclCoversResourceName(denial, prefixed ? `${name}\0` : name)),
    );
  }

  allowsMqtt(caller: MqttSubject, action: AclAction, messages: MqttAclResource): boolean {
    return this.#verdictOnMessages(caller, action, messages).allowed;
  }

  /**
   * Answers an operator's query whether a user may access an MQTT topic filter. The query has no
   * MQTT client id, so client id placeholders in the filter and in ACLs are left unexpanded.
   */
  #verdictOnFilter(caller: Subject, action: AclAction, name: string): AclVerdict {
    const clientId = CLIENT_ID_PLACEHOLDER;
    const filter = fillFilterPlaceholders(
      { name: name === '*' ? '#' : name, deny: false },
      userNameOfPrincipal(caller.principal),
      clientId,
    );
    if (filter === undefined) return NO_RULE;
    const verdicts = this.#topicsOf(filter).map((topic) =>
      this.#verdictOnMessages({ ...caller, clientId }, action, { filter, topic, extent: 'all' }),
    );
    return verdicts.find(({ allowed }) => !allowed) ?? verdicts[0] ?? NO_RULE;
  }

  #verdictOnMessages(
    caller: MqttSubject,
    action: AclAction,
    { filter, topic, extent }: MqttAclResource,
  ): AclVerdict {
    const principals = this.#principalsOf(caller);
    const ofTopic = this.verdict(caller, { action, type: 'topic', name: topic });
    if (principals === 'super' || ofTopic.rule?.deny === true) return ofTopic;
    const [grants, forbids] = extent === 'all' ? [namesAll, namesSome] : [namesSome, namesAll];
    const denied: string[] = [];
    const allowing: (readonly [string, Acl])[] = [];
    for (const rule of this.#index.mqttRules(principals, filter)) {
      const named = fillFilterPlaceholders(
        rule,
        userNameOfPrincipal(caller.principal),
        caller.clientId,
      );
      if (named === undefined || !applies(rule, action, caller)) continue;
      if (rule.deny && forbids(named, filter)) return { allowed: false, rule };
      if (rule.deny) denied.push(named);
      else if (grants(named, filter)) allowing.push([named, rule]);
    }
    if (ofTopic.rule !== undefined || needsOwnRule(action, topic)) return ofTopic;
    const [, rule] =
      allowing.find(([named]) => named === '*' || !denied.some((one) => namesAll(one, named))) ??
      [];
    if (rule !== undefined) return { allowed: true, rule };
    // No ACL matches, so `allow.everyone.if.no.acl.found` decides. It applies only if no user has
    // an ACL on these MQTT topics, or on the Kafka topic that stores their messages.
    return ofTopic.allowed && !this.#index.hasMqttRule(filter, forbids) ? ofTopic : NO_RULE;
  }

  #principalsOf({ principal }: Subject): readonly string[] | 'super' {
    const { isAdmin = false, roles = [] } = principal.kind === 'user' ? principal : {};
    const user = userNameOfPrincipal(principal);
    const own = [
      `User:${user}`,
      ...roles.map((role) => `Role:${role}`),
      ...(this.#index.roles.get(user) ?? []),
    ];
    return isAdmin || own.some((one) => this.#superUsers.has(one)) ? 'super' : [...own, 'User:*'];
  }

  get #index(): AclIndex {
    const { acls, roleMembers } = this.#image();
    if (this.#built?.source.acls !== acls || this.#built.source.roleMembers !== roleMembers) {
      this.#built = new AclIndex({ acls, roleMembers });
    }
    return this.#built;
  }
}

const NO_RULE: AclVerdict = { allowed: false, rule: undefined };

/**
 * Whether the action needs an ACL with the topic's exact name, not a wildcard or prefix. That holds
 * for the audit log, and for reading the internal topics of MQTT and of mirrors, which can contain
 * the wills and retained messages of all MQTT topics.
 */
const needsOwnRule = (action: AclAction, topic: string): boolean =>
  topic.startsWith(AUDIT_TOPIC) ||
  (action === 'read' &&
    (topic.startsWith('__relevo_mqtt_') || topic === MIRROR_STATE_CHUNKS_TOPIC));

const namesAll = (rule: string, filter: string): boolean =>
  rule === '*' || mqttFilterCovers(rule, filter);
const namesSome = (rule: string, filter: string): boolean =>
  rule === '*' || mqttFiltersOverlap(rule, filter);

const applies = (rule: Acl, action: AclAction, { host = '' }: Subject): boolean =>
  aclCoversAction(rule, action) &&
  (rule.host === '*' || (HOSTS.get(rule) ?? parseHosts(rule))(host));

/** The clients that each ACL is for. They are kept, so that no request has to parse a host. */
const HOSTS = new WeakMap<Acl, Subnet>();

function parseHosts(rule: Acl): Subnet {
  const only = canonicalHost(rule.host);
  const hosts: Subnet = parseSubnet(rule.host) ?? ((address) => address !== '' && address === only);
  HOSTS.set(rule, hosts);
  return hosts;
}

type ByPrincipal = Map<string, Acl[]>;

/**
 * An index of the ACLs. The time of a look-up does not grow with the number of rules, except for
 * MQTT rules with wildcards or placeholders.
 */
class AclIndex {
  readonly source: Rules;
  readonly byPrincipal: ByPrincipal = new Map();
  /** The roles of each user, as principals of the form `Role:NAME`. */
  readonly roles = new Map<string, string[]>();
  readonly #patterns = new Map<string, ByPrincipal>();
  readonly #prefixLengths = new Set<number>();
  readonly #mqttWildcards: ByPrincipal = new Map();
  /**
   * The topic filters of the MQTT ACLs that contain wildcards or placeholders. Each placeholder,
   * such as the one for the client id, is replaced with the wildcard `+`.
   */
  readonly #mqttFilters = new Set<string>();

  constructor(source: Rules) {
    this.source = source;
    for (const { user, role } of source.roleMembers.values())
      append(this.roles, user, `Role:${role}`);
    for (const rule of source.acls.values()) {
      const key = patternKey(rule.type, rule.name, rule.prefixed);
      const ofPattern = this.#patterns.getOrInsertComputed(key, () => new Map());
      append(ofPattern, rule.principal, rule);
      append(this.byPrincipal, rule.principal, rule);
      if (rule.prefixed) this.#prefixLengths.add(rule.name.length);
      if (rule.type === 'mqttTopic' && /[+#{*]/.test(rule.name)) {
        append(this.#mqttWildcards, rule.principal, rule);
        this.#mqttFilters.add(
          rule.name.replaceAll(/[^/]+/g, (level) => (isMqttAclPlaceholder(level) ? '+' : level)),
        );
      }
    }
  }

  /**
   * Returns the principals' MQTT ACLs that may overlap the topic filter. The result can include
   * ACLs that do not, so the caller must still match each.
   */
  mqttRules(principals: readonly string[], filter: string): Acl[] {
    const sources = isMqttName(filter)
      ? [this.#mqttWildcards, this.#patterns.get(patternKey('mqttTopic', filter, false))]
      : [this.byPrincipal];
    const rules: Acl[] = [];
    for (const source of sources)
      for (const principal of principals)
        for (const rule of source?.get(principal) ?? [])
          if (rule.type === 'mqttTopic') rules.push(rule);
    return rules;
  }

  /** Whether any user has an MQTT ACL that applies to this topic filter. `names` matches ACLs that have wildcards. */
  hasMqttRule(filter: string, names: typeof namesAll): boolean {
    for (const rule of this.#mqttFilters) if (names(rule, filter)) return true;
    return this.#patterns.has(patternKey('mqttTopic', filter, false));
  }

  /** Returns the ACLs that match a resource by literal name, wildcard or prefix: one entry per resource pattern. */
  matching(type: ResourceType, name: string): ByPrincipal[] {
    const keys = [patternKey(type, name, false), patternKey(type, '*', false)];
    for (const length of this.#prefixLengths) {
      if (length <= name.length) keys.push(patternKey(type, name.slice(0, length), true));
    }
    return keys.map((key) => this.#patterns.get(key)).filter((rules) => rules !== undefined);
  }
}

const patternKey = (type: ResourceType, name: string, prefixed: boolean): string =>
  `${type}${prefixed ? '^' : '='}${name}`;

function append<Item>(lists: Map<string, Item[]>, key: string, item: Item): void {
  lists.getOrInsert(key, []).push(item);
}
