/**
 * Derives minimal ACL rules from the audit log. With `acl.mode=learn`, brokers log requests instead
 * of denying them.
 */
import { escapeControlCharacters } from '@relevo/base/printable';
import { ANONYMOUS_USER_NAME, aclCoversAction, validatePrincipalName } from '@relevo/base/rights';
import type { Acl, Right } from '@relevo/base/rights';
import { isTopicName } from '@relevo/base/topic-name';
import type { AuditEvent } from '@relevo/domain/audit-event';
import {
  CLIENT_ID_PLACEHOLDER,
  fillFilterPlaceholders,
  validateMqttAcl,
  isMqttAclPlaceholder,
} from '@relevo/domain/mqtt-rules';
import { prefixOfProcessorTransactionalId } from '../processor/processor-id.ts';
import type { RightPattern } from './tasks.ts';

export interface Suggestions {
  /**
   * The suggested rights of each user, ready to pass to `allow`. Resource names are exact, except
   * that generated transactional ids become prefixes, and a client id in an MQTT topic becomes
   * `{clientId}`.
   */
  readonly grants: readonly { readonly user: string; readonly rights: readonly RightPattern[] }[];
  /** Rights that were used, but are not suggested. */
  readonly skipped: readonly (Right & {
    readonly user: string;
    /**
     * `anonymous`: the client had not logged in. `denied`: a deny rule forbids the right. `name`:
     * the user or resource name cannot go into a rule, as it is empty, too long, unprintable,
     * invalid or a wildcard.
     */
    readonly reason: 'anonymous' | 'denied' | 'name';
  })[];
  /** How many events the audit log has counted without details. If this is not 0, suggestions may be missing. */
  readonly unknownEvents: number;
}

type Use = {
  readonly user: string;
  readonly host: string;
  readonly rights: readonly RightPattern[];
};
type Check = (
  use: Use,
) => Promise<
  readonly (RightPattern & { readonly allowed: boolean; readonly rule: Acl | undefined })[]
>;

/** Matches the random part of a generated transactional id: 16 bytes in base64url. */
const UUID = /^[\w-]{21}[AQgw]$/;
const RIGHTS_PER_CALL = 1000;
/** The audit log cuts names to this length. */
const NAME_LENGTH_CUT = 1024;

export async function suggestAclsFromAuditLog(
  events: AsyncIterable<AuditEvent>,
  onlyUser: string | undefined,
  check: Check,
): Promise<Suggestions> {
  /** The rights that were used, by user and then by host, because a rule may apply to one host only. */
  const used = new Map<string, Map<string, Map<string, RightPattern>>>();
  const skipped = new Map<string, Suggestions['skipped'][number]>();
  const skip = (
    user: string,
    { action, type, name }: Right,
    reason: 'anonymous' | 'denied' | 'name',
  ): void =>
    void skipped.set(JSON.stringify([user, type, name, action]), {
      user,
      action,
      type,
      name,
      reason,
    });
  let unknownEvents = 0;
  for await (const { kind, user = onlyUser, host = '', clientId = '', right, count } of events) {
    if ((kind !== 'wouldDeny' && kind !== 'dropped') || user !== (onlyUser ?? user)) continue;
    if (user === undefined || right === undefined) unknownEvents += count;
    else if (
      !isExact(user) ||
      !isExact(right.name) ||
      !fitsMqttRule(right) ||
      !canMatch(user, right)
    )
      skip(user, right, 'name');
    else {
      const pattern = patternOf(right, user, clientId);
      within(within(used, user), host).set(resourceOf(pattern) + pattern.action, pattern);
    }
  }
  const grants: Suggestions['grants'][number][] = [];
  for (const [user, hosts] of sorted(used)) {
    const missing = new Map<string, Map<string, RightPattern>>();
    for (const [host, patterns] of hosts) {
      for (const rest = [...patterns.values()]; rest.length > 0;) {
        for (const { allowed, rule, ...right } of await check({
          user,
          host,
          rights: rest.splice(0, RIGHTS_PER_CALL),
        })) {
          if (allowed) continue;
          if (rule !== undefined) skip(user, right, 'denied');
          else if (user === ANONYMOUS_USER_NAME) skip(user, right, 'anonymous');
          else within(missing, resourceOf(right)).set(right.action, right);
        }
      }
    }
    const rights = sorted(missing).flatMap(([, actions]) =>
      withoutImplied(sorted(actions).map(([, right]) => right)),
    );
    if (rights.length > 0) grants.push({ user, rights });
  }
  return { grants, skipped: sorted(skipped).map(([, one]) => one), unknownEvents };
}

const isExact = (name: string): boolean =>
  name !== '' &&
  name !== '*' &&
  name.length < NAME_LENGTH_CUT &&
  escapeControlCharacters(name) === name;

const canMatch = (user: string, { type, name }: Right): boolean =>
  validatePrincipalName(user) === undefined && (type !== 'topic' || isTopicName(name));

const fitsMqttRule = (right: Right): boolean =>
  right.type !== 'mqttTopic' ||
  (validateMqttAcl({ ...right, prefixed: false }) === undefined &&
    !right.name.split('/').some(isMqttAclPlaceholder));

function patternOf(right: Right, user: string, clientId: string): RightPattern {
  if (right.type === 'mqttTopic' && clientId !== user) {
    const name = right.name.replaceAll(/[^/]+/g, (level) =>
      level === clientId ? CLIENT_ID_PLACEHOLDER : level,
    );
    if (fillFilterPlaceholders({ name, deny: false }, user, clientId) === right.name)
      return { ...right, name, prefixed: false };
  }
  if (right.type !== 'transactionalId') return { ...right, prefixed: false };
  const ofProducer = `${clientId}-`;
  const isRandom =
    right.name.startsWith(ofProducer) && UUID.test(right.name.slice(ofProducer.length));
  const prefix = isRandom ? ofProducer : prefixOfProcessorTransactionalId(right.name);
  return { ...right, name: prefix ?? right.name, prefixed: prefix !== undefined };
}

const resourceOf = ({ type, name, prefixed }: RightPattern): string =>
  JSON.stringify([type, name, prefixed]);

/** Drops the rights that another one in the list implies. All must be on the same resource. */
const withoutImplied = (rights: readonly RightPattern[]): RightPattern[] =>
  rights.filter(
    (right) =>
      !rights.some(
        ({ action }) =>
          action !== right.action && aclCoversAction({ action, deny: false }, right.action),
      ),
  );

const sorted = <Value>(map: ReadonlyMap<string, Value>): [string, Value][] =>
  [...map].sort(([a], [b]) => (a < b ? -1 : 1));

function within<Value>(maps: Map<string, Map<string, Value>>, key: string): Map<string, Value> {
  return maps.getOrInsertComputed(key, () => new Map());
}
