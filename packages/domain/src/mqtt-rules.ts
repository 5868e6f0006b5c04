/** ACLs for MQTT topics. Their resource is `*`, or a topic filter such as `devices/{user}/{clientId}/#`. */
import type { Acl } from '@relevo/base/rights';
import { isMqttFilter } from './mqtt-names.ts';

const USER_PLACEHOLDER = '{user}';
export const CLIENT_ID_PLACEHOLDER = '{clientId}';

export const isMqttAclPlaceholder = (level: string): boolean =>
  level === USER_PLACEHOLDER || level === CLIENT_ID_PLACEHOLDER;

/**
 * Whether a topic level looks like a placeholder, including other brokers' forms such as `%u`.
 * Those must be rejected: a deny rule would take them literally, and so silently deny nothing.
 */
const resemblesPlaceholder = (level: string): boolean =>
  /\{(user|client)[\w-]*\}|^%[uc]$/i.test(level);

/** Returns why an ACL for MQTT topics is invalid, or undefined if it is valid. */
export function validateMqttAcl({
  action,
  name,
  prefixed,
}: Pick<Acl, 'action' | 'name' | 'prefixed'>): string | undefined {
  if (!['read', 'write', 'all'].includes(action))
    return 'the action of an MQTT rule must be write (publish), read (subscribe) or all';
  if (prefixed || (name !== '*' && name.endsWith('*')))
    return 'an MQTT rule is a filter, not a prefix: end it with /#';
  if (!isMqttFilter(name))
    return `${JSON.stringify(name)} is not an MQTT filter: + must be a whole level, and # the whole last one`;
  if (name.startsWith('$share/'))
    return 'an MQTT rule names the filter without $share/GROUP/: give the right on the group separately';
  if (name.split('/').some((level) => resemblesPlaceholder(level) && !isMqttAclPlaceholder(level)))
    return `a placeholder must be a whole level, and either ${USER_PLACEHOLDER} or ${CLIENT_ID_PLACEHOLDER}`;
  return undefined;
}

/**
 * Replaces `{user}` and `{clientId}` in an ACL rule's topic filter. A value that is empty or has
 * special characters such as `/`, `+` or `#` is handled on the safe side: an allow rule then
 * matches nothing (undefined), and a deny rule matches everything from that level on.
 */
export function fillFilterPlaceholders(
  { name, deny }: Pick<Acl, 'name' | 'deny'>,
  user: string,
  clientId: string,
): string | undefined {
  if (!name.includes('{')) return name;
  const levels = name.split('/');
  for (const [at, level] of levels.entries()) {
    if (!isMqttAclPlaceholder(level)) continue;
    const value = level === USER_PLACEHOLDER ? user : clientId;
    if (/^\*?$|^\$|[/+#]/.test(value)) {
      if (!deny) return undefined;
      return at === 0 ? '*' : [...levels.slice(0, at), '#'].join('/');
    }
    levels[at] = value;
  }
  return levels.join('/');
}
