/** Validates group heartbeats. The rules and error codes are Kafka's. */
import { ApiError } from '@relevo/base/errors';
import { joinAsProseList } from '@relevo/base/list-text';
import { isTopicName } from '@relevo/base/topic-name';
import { ASSIGNORS } from './assignors/known-assignors.ts';
import type { GroupMember } from './consumer-group.ts';
import { STATIC_LEAVE_EPOCH } from './consumer-group.ts';
import type { ConsumerHeartbeat } from './group-calls.ts';
import type { PartitionsByTopicId } from './partitions.ts';
import { isPartitionSubset } from './partitions.ts';

/** The longest group id, member id, instance id, client id, rack or protocol name, in characters. */
export const GROUP_IDENTIFIER_LENGTH_MAX = 1024;
/** The most topics that a member can subscribe to by name. Subscription patterns may match more. */
const SUBSCRIBED_TOPICS_MAX = 10_000;
const INT32_MAX = 2 ** 31 - 1;

export function checkGroupId(group: string): void {
  if (group === '') throw new ApiError('INVALID_GROUP_ID', 'the group id is empty');
  checkOffsetsGroupId(group);
}

/** Validates the group id of an offset request. It may be empty, which was the default in old Kafka clients. */
export function checkOffsetsGroupId(group: string): void {
  checkGroupIdentifierLength(group, 'group id', 'INVALID_GROUP_ID');
}

export function checkGroupIdentifierLength(
  name: string | undefined,
  what: string,
  code: 'INVALID_GROUP_ID' | 'INVALID_REQUEST' = 'INVALID_REQUEST',
): void {
  if (name === undefined || name.length <= GROUP_IDENTIFIER_LENGTH_MAX) return;
  throw new ApiError(
    code,
    `the ${what} has ${name.length} characters; up to ${GROUP_IDENTIFIER_LENGTH_MAX} are allowed`,
  );
}

const invalid = (message: string): ApiError => new ApiError('INVALID_REQUEST', message);

/** The checks that consumer groups and share groups have in common. */
export function checkHeartbeatMemberFields(
  request: Pick<ConsumerHeartbeat, 'group' | 'memberId' | 'memberEpoch' | 'rack' | 'caller'>,
  lowestEpoch: number,
): void {
  const { memberId, memberEpoch } = request;
  checkGroupId(request.group);
  if (memberId === '') throw invalid('the member id is empty');
  checkGroupIdentifierLength(memberId, 'member id');
  checkGroupIdentifierLength(request.rack, 'rack');
  checkGroupIdentifierLength(request.caller.clientId, 'client id');
  if (request.rack === '') throw invalid('the rack is empty');
  if (!Number.isInteger(memberEpoch) || memberEpoch < lowestEpoch || memberEpoch > INT32_MAX) {
    throw invalid(`${memberEpoch} is not a valid member epoch`);
  }
}

export function checkConsumerHeartbeat(request: ConsumerHeartbeat): void {
  const { memberEpoch, instanceId, subscription, rebalanceTimeoutMs } = request;
  checkHeartbeatMemberFields(request, STATIC_LEAVE_EPOCH);
  checkGroupIdentifierLength(instanceId, 'instance id');
  if (instanceId === '') throw invalid('the instance id is empty');
  if (rebalanceTimeoutMs !== undefined) {
    if (!Number.isInteger(rebalanceTimeoutMs) || rebalanceTimeoutMs < 1) {
      throw invalid(`the rebalance timeout must be at least 1 ms, got ${rebalanceTimeoutMs}`);
    }
    if (rebalanceTimeoutMs > INT32_MAX) {
      throw invalid(`the rebalance timeout must be at most ${INT32_MAX} ms`);
    }
  }
  if (memberEpoch === 0) checkJoin(request);
  if (request.assignor !== undefined && !ASSIGNORS.has(request.assignor)) {
    const known = joinAsProseList([...ASSIGNORS.keys()], 'or');
    throw new ApiError(
      'UNSUPPORTED_ASSIGNOR',
      `there is no assignor "${request.assignor.slice(0, 100)}"; use ${known}`,
    );
  }
  checkSubscribedTopics(subscription?.topics ?? [], 'use a pattern');
}

/** Validates the topics of a subscription. `hint` tells the user what to do if there are too many. */
export function checkSubscribedTopics(topics: readonly string[], hint: string): void {
  if (topics.length > SUBSCRIBED_TOPICS_MAX) {
    throw invalid(
      `a member can name up to ${SUBSCRIBED_TOPICS_MAX} topics, not ${topics.length}; ${hint}`,
    );
  }
  for (const topic of topics) {
    if (isTopicName(topic)) continue;
    throw new ApiError(
      'INVALID_TOPIC_EXCEPTION',
      `"${topic.slice(0, 100)}" is not a valid name for a topic`,
    );
  }
}

function checkJoin({ subscription, rebalanceTimeoutMs, owned }: ConsumerHeartbeat): void {
  if (rebalanceTimeoutMs === undefined) {
    throw invalid('the first heartbeat must have a rebalance timeout');
  }
  if (subscription === undefined) {
    throw invalid('the first heartbeat must say which topics the member reads');
  }
  if (owned === undefined || owned.some(({ partitions }) => partitions.length > 0)) {
    throw invalid('a member that joins must have given up all partitions');
  }
}

/** Throws if a heartbeat's member epoch is wrong. The previous epoch is tolerated, in case a response was lost. */
export function checkHeartbeatMemberEpoch(
  member: GroupMember,
  epoch: number,
  owned: PartitionsByTopicId | undefined,
): void {
  const { assignment } = member;
  if (epoch === 0 || epoch === assignment.epoch) return;
  const lostAnswer =
    epoch < assignment.epoch &&
    epoch === assignment.previousEpoch &&
    owned !== undefined &&
    isPartitionSubset(owned, assignment.assigned);
  if (lostAnswer) return;
  throw new ApiError(
    'FENCED_MEMBER_EPOCH',
    `member ${member.id} is in epoch ${assignment.epoch}, not ${epoch}; give up all partitions and join again with epoch 0`,
  );
}

export const unknownMemberError = (group: string, memberId: string): ApiError =>
  new ApiError(
    'UNKNOWN_MEMBER_ID',
    `group "${group}" has no member ${memberId}; it may have been removed: join again with epoch 0`,
  );

export const unknownGroupError = (group: string): ApiError =>
  new ApiError('GROUP_ID_NOT_FOUND', `group "${group}" does not exist`);
