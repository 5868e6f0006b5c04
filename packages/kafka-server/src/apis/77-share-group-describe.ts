/** ShareGroupDescribe: the members of share groups. Any broker answers it. */
import type { ShareMemberDescription } from '@relevo/coordination/groups/share-calls';
import { ShareGroupDescribeApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describedGroup,
  shareGroupDescribeResponse,
} from '@relevo/kafka-protocol/gen/share-group-describe-response';
import type { Member } from '@relevo/kafka-protocol/gen/share-group-describe-response';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { OPERATIONS_NOT_REQUESTED, authorizedOperations } from '../authorized-operations.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import type { KafkaRequestEntryHandlerDeps } from '../entries.ts';
import { formatClientHost, withCoordinatorErrorCodes } from '../group-api.ts';
import type { GroupApiDeps } from '../group-api.ts';

/** The assignor name that is reported. Every member is assigned all partitions of its topics. */
const ASSIGNOR = 'all';

export interface KafkaShareGroupApiDeps extends KafkaRequestEntryHandlerDeps {
  readonly queues: QueueAdmin;
}

export const kafkaShareGroupDescribeApi = (
  deps: KafkaShareGroupApiDeps & Pick<GroupApiDeps, 'topics'>,
): KafkaApi =>
  defineKafkaApi(deps, {
    ...ShareGroupDescribeApi,
    handle: async ({ groupIds, includeAuthorizedOperations }, { caller }) => {
      const groups = await handleKafkaRequestEntries(
        deps,
        distinctRequestEntries('groups', groupIds),
        {
          handle: async (group) => {
            const { state, epoch, members } = await withCoordinatorErrorCodes(
              deps.queues.members(caller, group),
            );
            return describedGroup({
              groupId: group,
              groupState: state,
              groupEpoch: epoch,
              assignmentEpoch: epoch,
              assignorName: ASSIGNOR,
              members: members.map(memberOf),
              authorizedOperations: includeAuthorizedOperations
                ? authorizedOperations(deps.topics, caller, 'group', group)
                : OPERATIONS_NOT_REQUESTED,
            });
          },
          refuse: (error, groupId) => describedGroup({ groupId, ...error }),
        },
      );
      return shareGroupDescribeResponse({ groups });
    },
    refuse: (error, { groupIds }) =>
      shareGroupDescribeResponse({
        groups: groupIds.map((groupId) => describedGroup({ groupId, ...error })),
      }),
  });

const memberOf = (member: ShareMemberDescription): Member => ({
  memberId: member.memberId,
  rackId: member.rack ?? null,
  memberEpoch: member.memberEpoch,
  clientId: member.caller.clientId,
  clientHost: formatClientHost(member.caller),
  subscribedTopicNames: member.topics,
  assignment: {
    topicPartitions: member.assignment.map((one) => ({ ...one, topicName: one.topic })),
  },
});
