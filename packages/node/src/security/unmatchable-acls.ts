/**
 * Finds ACLs that can never match, such as one for `User:ops ` or the topic `pub*`. Kafka takes them,
 * and a denial then denies nothing. Here clients cannot add them, but they may be stored: by an
 * earlier version, a mirror or a restore.
 */
import { isIP } from 'node:net';
import { joinAsProseList } from '@relevo/base/list-text';
import { validatePrincipalName } from '@relevo/base/rights';
import type { Acl, AclAction, ResourceType } from '@relevo/base/rights';
import { isTopicName } from '@relevo/base/topic-name';
import { isMappedIpv4, parseSubnet } from './subnets.ts';

const SETTINGS = ['describeConfigs', 'alterConfigs'] as const;

/** The actions whose denial has an effect. Needless grants are harmless, and many scripts make them. */
const DENIABLE: { readonly [Type in ResourceType]?: readonly AclAction[] } = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', ...SETTINGS],
  group: ['read', 'delete', 'describe', ...SETTINGS],
  cluster: [
    'create',
    'delete',
    'alter',
    'describe',
    'clusterAction',
    'idempotentWrite',
    ...SETTINGS,
  ],
  transactionalId: ['read', 'write', 'describe', 'twoPhaseCommit'],
  subject: ['read', 'write', 'delete', 'alterConfigs'],
};

/** Says why an ACL can never match and what to write instead, or returns undefined if it can match. */
export const whyAclNeverMatches = (acl: Acl): string | undefined =>
  validatePrincipal(acl) ?? validateHost(acl) ?? validateTopic(acl) ?? validateAction(acl);

/** Returns a sentence about each of these ACLs that can never match. */
export const unmatchableAclWarnings = (acls: Iterable<Acl>): string[] =>
  [...acls].flatMap((acl) => {
    const why = whyAclNeverMatches(acl);
    const { principal, deny, action, type, name } = acl;
    if (why === undefined) return [];
    return `the rule that ${deny ? 'denies' : 'allows'} ${quote(principal)} to ${action} the ${type} ${quote(name)} can never match: ${why}`;
  });

const quote = (text: string): string => JSON.stringify(text);

function validatePrincipal({ principal }: Acl): string | undefined {
  if (principal === 'User:*') return undefined;
  const [, name] = /^(?:User|Role):(.+)$/s.exec(principal) ?? [];
  if (name !== undefined && name !== '*') return validatePrincipalName(name);
  return `the principal ${quote(principal)} must be User:NAME, Role:NAME or User:*`;
}

function validateHost({ host }: Acl): string | undefined {
  const isAddress = isIP(host) !== 0 && !isMappedIpv4(host) && /[^0.:]/.test(host);
  if (host === '*' || isAddress || parseSubnet(host) !== undefined) return undefined;
  return `the host ${quote(host)} must be a client's IP address, a subnet such as 10.0.0.0/8, or *`;
}

function validateTopic({ type, name, prefixed }: Acl): string | undefined {
  if (type !== 'topic' || isTopicName(name)) return undefined;
  if (prefixed ? /^\.\.?$/.test(name) : name === '*') return undefined;
  const advice = name.includes('*')
    ? 'use a prefix without the *, or for all topics the name * without a prefix'
    : 'name one topic, with A-Z a-z 0-9 . _ -';
  return `no topic can ${prefixed ? 'begin with' : 'be called'} ${quote(name)}: ${advice}`;
}

function validateAction({ type, action, deny }: Acl): string | undefined {
  const actions = DENIABLE[type];
  if (!deny || action === 'all' || actions === undefined || actions.includes(action))
    return undefined;
  return `nothing needs "${action}" on a ${type}: deny ${joinAsProseList([...actions, 'all'], 'or')}`;
}
