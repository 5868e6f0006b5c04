/**
 * Collects the source's ACLs that a mirror may copy, including those for schema subjects, which
 * Kafka's DescribeAcls omits. ACLs that would affect this cluster's own groups or subjects are left
 * out, with a warning.
 */
import { aclKey, coversName } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { parseRight } from '@relevo/controller/parts/security';
import type { AccessRule } from '@relevo/controller/parts/security';
import { subjectNames } from '@relevo/controller/schemas/lookups';
import type { LocalGroups } from './broker-services.ts';
import { finding } from './copy-support.ts';
import type { Link } from './link.ts';
import { isOwnGroup, ownSubjects, subjectsOfTopic } from './living-here.ts';
import type { LivingHereDeps } from './living-here.ts';
import { askSource } from './moments/ask-source.ts';

const RULES_SHOWN_MAX = 200;

export interface OfferedRulesDeps extends LivingHereDeps {
  readonly groups: LocalGroups;
}

interface Offer {
  readonly rules: readonly Acl[];
  readonly warnings: readonly string[];
}

/** Returns the source's ACLs that may be copied. `listed` is the source's response to DescribeAcls. */
export async function offeredRules(
  deps: OfferedRulesDeps,
  link: Link,
  listed: readonly Acl[],
): Promise<Offer> {
  const parts = [await withoutOwnGroups(deps, link, listed), await furtherRules(deps, link)];
  return {
    rules: parts.flatMap(({ rules }) => rules),
    warnings: parts.flatMap(({ warnings }) => warnings),
  };
}

async function withoutOwnGroups(
  deps: OfferedRulesDeps,
  link: Link,
  rules: readonly Acl[],
): Promise<Offer> {
  const { acls } = deps.image();
  const literal = rules.filter(
    (rule) =>
      rule.type === 'group' &&
      !rule.deny &&
      !isPattern(rule) &&
      !acls.has(aclKey(rule)) &&
      link.selectsGroup(rule.name),
  );
  const names = new Set(literal.map(({ name }) => name));
  const own = new Set<string>();
  for (const { group } of names.size > 0 ? (await deps.groups.list()).groups : [])
    if (names.has(group) && (await isOwnGroup(deps, link.name, group))) own.add(group);
  const left = new Set(literal.filter(({ name }) => own.has(name)));
  return {
    rules: rules.filter((rule) => !left.has(rule)),
    warnings: ruleFinding(
      "these ACLs are not copied, because their groups read this cluster's own topics",
      [...left],
    ),
  };
}

/**
 * Reads the source's ACLs for schema subjects. Its ACLs for MQTT topics only cause a warning,
 * because each cluster maps MQTT names to topics in its own way.
 */
async function furtherRules({ image }: OfferedRulesDeps, link: Link): Promise<Offer> {
  const answer = await askSource(link.source, { wantsRules: true });
  const copied = copiedBy(image(), link).filter(({ type }) => type === 'subject');
  if (answer?.hasRules !== true) {
    const warning =
      'the source does not list rules for subjects and MQTT names, so any that it has are not copied';
    // This source broker cannot list schema subject ACLs. Keep those copied earlier: the source may
    // be in a rolling upgrade, in which only its newer brokers can list them.
    return { rules: copied, warnings: answer || link.registry ? [warning] : [] };
  }
  const ofType = (type: Acl['type']): Acl[] =>
    answer.rules.flatMap((rule) => (rule.type === type ? { ...rule, ...parseRight(rule) } : []));
  const isAbsent = (rule: Acl): boolean => !image().acls.has(aclKey(rule));
  const { rules, warnings } = link.registry
    ? withoutOwnSubjects(image(), link, ofType('subject'))
    : {
        rules: ofType('subject').filter((rule) => !isAbsent(rule)),
        warnings: ruleFinding(
          'these ACLs are copied only with --registry',
          ofType('subject').filter(isAbsent),
        ),
      };
  const ofMqtt = ruleFinding(
    'ACLs for MQTT names are not copied, so add them here',
    ofType('mqttTopic').filter(isAbsent),
  );
  return { rules, warnings: [...warnings, ...ofMqtt] };
}

function withoutOwnSubjects(
  image: ClusterImage,
  { name: mirror }: Link,
  rules: readonly Acl[],
): Offer {
  const own = new Set(ownSubjects(image, mirror));
  const ofTopics = topicsOfMirror(image, mirror).flatMap(({ name }) => subjectsOfTopic(name));
  const mirrored = [...subjectNames(image), ...ofTopics].filter((name) => !own.has(name));
  const coversOwn = (rule: Acl): boolean =>
    isPattern(rule) ? [...own].some((name) => coversName(rule, name)) : own.has(rule.name);
  const wide = new Set(rules.filter((rule) => !image.acls.has(aclKey(rule)) && coversOwn(rule)));
  const narrowed = (rule: Acl): Acl[] => [
    ...mirrored.flatMap((name) =>
      coversName(rule, name) ? { ...rule, name, prefixed: false } : [],
    ),
    // The wide DENY is not copied, so add a narrow DENY for each ALLOW that it overrides. For
    // example, with DENY `a*` and ALLOW `ab*`, add DENY `ab*`.
    ...rules.flatMap((grant) =>
      rule.deny && !grant.deny && coversName(rule, grant.name) && !coversOwn(grant)
        ? { ...rule, name: grant.name, prefixed: grant.prefixed }
        : [],
    ),
  ];
  return {
    rules: rules.flatMap((rule) => (wide.has(rule) ? narrowed(rule) : rule)),
    warnings: ruleFinding(
      "these ACLs would cover this cluster's own subjects, so they are copied only for the mirrored ones",
      [...wide],
    ),
  };
}

export const copiedBy = ({ acls }: ClusterImage, { name }: Link): AccessRule[] =>
  [...acls.values()].filter(({ mirror }) => mirror === name);
export const isPattern = ({ name, prefixed }: Acl): boolean => prefixed || name === '*';
export const ruleText = ({ principal, deny, action, type, name, prefixed }: Acl): string =>
  `${principal} may ${deny ? 'not ' : ''}${action} ${type} ${name}${prefixed ? '*' : ''}`;
export const ruleFinding = (text: string, rules: readonly Acl[]): string[] =>
  finding(text, rules.map(ruleText), RULES_SHOWN_MAX);
