/** ConsumerGroupDescribe: the members of consumer groups. DescribeGroups is for classic ones. */
import { ApiError } from '@relevo/base/errors';
import type {
  GroupDescription,
  MemberDescription,
  TopicPartitions,
} from '@relevo/coordination/groups/group-calls';
import { ConsumerGroupDescribeApi } from '@relevo/kafka-protocol/gen/apis';
import {
  assignment,
  consumerGroupDescribeResponse,
  describedGroup,
  member,
  topicPartitions,
} from '@relevo/kafka-protocol/gen/consumer-group-describe-response';
import type {
  Assignment,
  DescribedGroup,
  Member,
} from '@relevo/kafka-protocol/gen/consumer-group-describe-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import {
  OPERATIONS_NOT_REQUESTED,
  authorizedOperations as operationsOf,
} from '../authorized-operations.ts';
import { kafkaResponseErrorOf } from '../error-numbers.ts';
import { groupServiceFor, formatClientHost, withCoordinatorErrorCodes } from '../group-api.ts';
import type { GroupApiDeps } from '../group-api.ts';

/** Values of `memberType`: the member uses the classic or the consumer (KIP-848) protocol. */
const CLASSIC = 0;
const CONSUMER = 1;

export const kafkaConsumerGroupDescribeApi = (deps: GroupApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ConsumerGroupDescribeApi,
    handle: async ({ groupIds, includeAuthorizedOperations }, call) => {
      const { caller } = call;
      const groups = distinctRequestEntries('groups', groupIds).map(async (groupId) => {
        const authorizedOperations = includeAuthorizedOperations
          ? operationsOf(deps.topics, caller, 'group', groupId)
          : OPERATIONS_NOT_REQUESTED;
        try {
          const asked = groupServiceFor(deps, call).callHere(caller, 'describeGroup', {
            group: groupId,
          });
          const found = await withCoordinatorErrorCodes(asked);
          return describedGroup({ ...described(found), authorizedOperations });
        } catch (thrown) {
          return describedGroup({ groupId, ...kafkaResponseErrorOf(thrown, deps.logger) });
        }
      });
      return consumerGroupDescribeResponse({ groups: await Promise.all(groups) });
    },
    refuse: (error, { groupIds }) =>
      consumerGroupDescribeResponse({
        groups: groupIds.map((groupId) => describedGroup({ groupId, ...error })),
      }),
  });

function described(description: GroupDescription): Partial<DescribedGroup> {
  const { group: groupId, type, state: groupState, epoch, assignor, members } = description;
  if (type !== 'consumer') {
    const message = `group "${groupId}" is a classic group, not a consumer group`;
    throw new ApiError('GROUP_ID_NOT_FOUND', message);
  }
  return {
    groupId,
    groupState,
    assignorName: assignor,
    // The group epoch equals the assignment epoch: a group and its assignment change atomically.
    groupEpoch: epoch,
    assignmentEpoch: epoch,
    members: members.map(memberOf),
  };
}

const memberOf = ({
  subscription: { topics, topicPattern },
  caller,
  ...rest
}: MemberDescription): Member =>
  member({
    memberId: rest.memberId,
    instanceId: rest.instanceId ?? null,
    rackId: rest.rack ?? null,
    memberEpoch: rest.memberEpoch,
    clientId: caller.clientId,
    clientHost: formatClientHost(caller),
    subscribedTopicNames: topics,
    subscribedTopicRegex: topicPattern,
    assignment: assignmentOf(rest.owned),
    targetAssignment: assignmentOf(rest.target),
    memberType: rest.classic === undefined ? CONSUMER : CLASSIC,
  });

const assignmentOf = (topics: readonly TopicPartitions[]): Assignment =>
  assignment({
    topicPartitions: topics.map(({ topicId, topic: topicName, partitions }) =>
      topicPartitions({ topicId, topicName, partitions }),
    ),
  });
