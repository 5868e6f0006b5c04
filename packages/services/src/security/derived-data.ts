/** Identifies topics that hold data copied from other topics or groups, and so inherit the originals' ACLs. */
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { aclCoversAction } from '@relevo/base/rights';
import type { Acl, Right } from '@relevo/base/rights';
import { originOfStrandedTopic } from '@relevo/domain/stranded-topics';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { schemaContextOfSubject, unqualifiedSubject } from '@relevo/domain/schema-contexts';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import type { ClusterImage } from '@relevo/controller/image';
import { IDEMPOTENCY_KEYS_TOPIC } from '@relevo/coordination/carried/entries';

const STATE_TOPICS = new Set([
  GROUPS_TOPIC,
  SHARE_STATE_TOPIC,
  TRANSACTIONS_TOPIC,
  IDEMPOTENCY_KEYS_TOPIC,
  SCHEDULES_TOPIC,
]);

/**
 * A `stranded.*` topic holds records that were saved from another topic. Given such a topic or its
 * schema subject, returns the name of the original topic or subject, and otherwise undefined.
 */
export function strandedTopicOrigin(
  { type, name }: Right,
  image: () => Pick<ClusterImage, 'topicsByName'>,
): string | undefined {
  if (type === 'subject') {
    const origin = originOfStrandedTopic(unqualifiedSubject(name));
    return origin && schemaContextOfSubject(name) + origin;
  }
  const origin = type === 'topic' ? originOfStrandedTopic(name) : undefined;
  if (origin === undefined || image().topicsByName.has(origin)) return origin;
  return [...image().topicsByName.values()].find(({ id }) => id === origin)?.name ?? origin;
}

/** Whether this is the right to read a coordinator's internal topic, which has data about all topics and groups. */
export const isRightToReadInternalTopic = ({ action, type, name }: Right): boolean =>
  action === 'read' && type === 'topic' && STATE_TOPICS.has(name);

/** Whether the ACL is about reading or describing a non-internal topic, group or transactional id. */
export const isReadOrDescribeAcl = (rule: Acl): boolean =>
  ['topic', 'group', 'transactionalId'].includes(rule.type) &&
  !rule.name.startsWith('__') &&
  (aclCoversAction(rule, 'read') || aclCoversAction(rule, 'describe'));

/** Whether the ACL's resource name starts with `__` or `stranded`, the prefixes of topics that brokers create. */
export const isAclForBrokerCreatedTopic = ({ name }: Acl): boolean =>
  /^(__|stranded)/.test(unqualifiedSubject(name));
