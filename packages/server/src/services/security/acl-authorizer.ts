/**
 * Decides by the rules in the metadata, like Kafka's StandardAuthorizer: super users may do everything, a rule
 * that denies wins, and otherwise a rule must allow. Two things are added. A caller also has the rules of
 * its roles, and the audit log is only opened by a rule that names it.
 */
import { AUDIT_TOPIC } from '@relevo/base/audit-event';
import { CLUSTER_NAME, coversAction, coversName } from '@relevo/base/rights';
import type { Acl, Action, ResourceType, Right } from '@relevo/base/rights';
import type { SecurityState } from '@relevo/controller/parts/security';
import { namesIn } from '../../config/security-config.ts';
import type { SecurityConfig } from '../../config/security-config.ts';
import type { Authorizer } from '../access.ts';
import { canonicalHost, userOf } from '../caller.ts';
import type { Caller } from '../caller.ts';

export interface Verdict {
  readonly allowed: boolean;
  /** Undefined: no rule decides. */
  readonly rule: Acl | undefined;
}

type Subject = Pick<Caller, 'principal' | 'host'>;
type Rules = Pick<SecurityState, 'acls' | 'roleMembers'>;

export class AclAuthorizer implements Authorizer {
  readonly #superUsers: ReadonlySet<string>;
  readonly #allowsUnnamed: boolean;
  readonly #image: () => Rules;
  #built: RuleIndex | undefined;

  constructor(config: SecurityConfig, image: () => Rules) {
    this.#superUsers = new Set(namesIn(config['super.users']));
    this.#allowsUnnamed = config['allow.everyone.if.no.acl.found'];
    this.#image = image;
  }

  allows(caller: Subject, action: Action, type: ResourceType, name: string): boolean {
    return this.verdict(caller, { action, type, name }).allowed;
  }

  verdict(caller: Subject, { action, type, name }: Right): Verdict {
    const principals = this.#principalsOf(caller);
    if (principals === 'super') return { allowed: true, rule: undefined };
    const isAudit = type === 'topic' && name === AUDIT_TOPIC;
    const patterns = this.#index.matching(type, type === 'cluster' ? CLUSTER_NAME : name);
    let allowing: Acl | undefined;
    for (const byPrincipal of patterns) {
      for (const principal of principals) {
        for (const rule of byPrincipal.get(principal) ?? []) {
          if (!applies(rule, action, caller)) continue;
          if (rule.deny) return { allowed: false, rule };
          if (!isAudit || rule.name === name) allowing ??= rule;
        }
      }
    }
    const isOpen = this.#allowsUnnamed && patterns.length === 0 && !isAudit;
    return { allowed: allowing !== undefined || isOpen, rule: allowing };
  }

  allowsSome(caller: Subject, action: Action, type: ResourceType): boolean {
    const principals = this.#principalsOf(caller);
    // No rule has the empty name, so it stands for a resource that only wildcards match.
    if (principals === 'super' || this.allows(caller, action, type, '')) return true;
    const rules = principals
      .flatMap((principal) => this.#index.byPrincipal.get(principal) ?? [])
      .filter((rule) => rule.type === type && applies(rule, action, caller));
    const denials = rules.filter(({ deny }) => deny);
    // A prefix is only denied as a whole if a longer name is.
    return rules.some(
      ({ deny, name, prefixed }) =>
        !deny && !denials.some((denial) => coversName(denial, prefixed ? `${name}\0` : name)),
    );
  }

  #principalsOf({ principal }: Subject): readonly string[] | 'super' {
    const { isAdmin = false, roles = [] } = principal.kind === 'user' ? principal : {};
    const user = userOf(principal);
    const own = [
      `User:${user}`,
      ...roles.map((role) => `Role:${role}`),
      ...(this.#index.roles.get(user) ?? []),
    ];
    return isAdmin || own.some((one) => this.#superUsers.has(one)) ? 'super' : [...own, 'User:*'];
  }

  get #index(): RuleIndex {
    const { acls, roleMembers } = this.#image();
    if (this.#built?.source.acls !== acls || this.#built.source.roleMembers !== roleMembers) {
      this.#built = new RuleIndex({ acls, roleMembers });
    }
    return this.#built;
  }
}

const applies = (rule: Acl, action: Action, { host }: Subject): boolean =>
  coversAction(rule, action) && (rule.host === '*' || canonicalHost(rule.host) === host);

type ByPrincipal = Map<string, Acl[]>;

/** The time of a look-up does not grow with the number of rules. */
class RuleIndex {
  readonly source: Rules;
  readonly byPrincipal: ByPrincipal = new Map();
  /** By user, as principals. */
  readonly roles = new Map<string, string[]>();
  readonly #patterns = new Map<string, ByPrincipal>();
  readonly #prefixLengths = new Set<number>();

  constructor(source: Rules) {
    this.source = source;
    for (const { user, role } of source.roleMembers.values())
      append(this.roles, user, `Role:${role}`);
    for (const rule of source.acls.values()) {
      const key = patternKey(rule.type, rule.name, rule.prefixed);
      const ofPattern: ByPrincipal = this.#patterns.get(key) ?? new Map<string, Acl[]>();
      this.#patterns.set(key, ofPattern);
      append(ofPattern, rule.principal, rule);
      append(this.byPrincipal, rule.principal, rule);
      if (rule.prefixed) this.#prefixLengths.add(rule.name.length);
    }
  }

  /** The rules of each pattern that matches the resource. */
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
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}
