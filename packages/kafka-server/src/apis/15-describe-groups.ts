/** DescribeGroups: the members of classic groups. KIP-848 groups use ConsumerGroupDescribe. */
import { ApiError } from '@relevo/base/errors';
import type { GroupDescription } from '@relevo/coordination/groups/group-calls';
import { DescribeGroupsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  describeGroupsResponse,
  describedGroup,
  describedGroupMember,
} from '@relevo/kafka-protocol/gen/describe-groups-response';
import type { DescribedGroup } from '@relevo/kafka-protocol/gen/describe-groups-response';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import {
  OPERATIONS_NOT_REQUESTED,
  authorizedOperations as operationsOf,
} from '../authorized-operations.ts';
import { kafkaErrorCode, kafkaResponseErrorOf } from '../error-numbers.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { groupServiceFor, formatClientHost, withCoordinatorErrorCodes } from '../group-api.ts';
import type { GroupApiDeps } from '../group-api.ts';

/** The first version that reports GROUP_ID_NOT_FOUND. Older ones only show the group as Dead. */
const WITH_MISSING_GROUPS = 6;

export const kafkaDescribeGroupsApi = (deps: GroupApiDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeGroupsApi,
    handle: async ({ groups: ids, includeAuthorizedOperations }, call) => {
      const { caller, version } = call;
      const groups = distinctRequestEntries('groups', ids).map(async (group) => {
        const authorizedOperations = includeAuthorizedOperations
          ? operationsOf(deps.topics, caller, 'group', group)
          : OPERATIONS_NOT_REQUESTED;
        try {
          const asked = groupServiceFor(deps, call).callHere(caller, 'describeGroup', { group });
          const description = await withCoordinatorErrorCodes(asked);
          return describedGroup({ ...described(description), authorizedOperations });
        } catch (thrown) {
          // Only describing a KIP-848 group checks topic ACLs, so TOPIC_AUTHORIZATION_FAILED means
          // that this is such a group. DescribeGroups supports only classic groups, so report the
          // wrong group type instead.
          const isHidden =
            thrown instanceof ApiError && thrown.code === 'TOPIC_AUTHORIZATION_FAILED';
          const error = kafkaResponseErrorOf(isHidden ? notClassic(group) : thrown, deps.logger);
          const missing = refused(group, error, version);
          return missing.errorCode === 0 ? { ...missing, authorizedOperations } : missing;
        }
      });
      return describeGroupsResponse({ groups: await Promise.all(groups) });
    },
    refuse: (error, { groups }, { version }) =>
      describeGroupsResponse({ groups: groups.map((group) => refused(group, error, version)) }),
  });

const notClassic = (group: string): ApiError =>
  new ApiError('GROUP_ID_NOT_FOUND', `group "${group}" is a consumer group, not a classic one`);

function described(description: GroupDescription): Partial<DescribedGroup> {
  const { group: groupId, type, state: groupState, protocolType, assignor } = description;
  if (type === 'consumer') throw notClassic(groupId);
  const isStable = groupState === 'Stable';
  return {
    groupId,
    groupState,
    protocolType,
    protocolData: isStable ? assignor : '',
    members: description.members.map(({ memberId, instanceId, caller, classic }) =>
      describedGroupMember({
        memberId,
        groupInstanceId: instanceId ?? null,
        clientId: caller.clientId,
        clientHost: formatClientHost(caller),
        ...(classic !== undefined && {
          memberAssignment: classic.assignment,
          // Omit member metadata during a rebalance: it depends on the assignor, not yet chosen.
          ...(isStable && { memberMetadata: classic.metadata }),
        }),
      }),
    ),
  };
}

function refused(groupId: string, error: KafkaResponseError, version: number): DescribedGroup {
  if (error.errorCode !== kafkaErrorCode('GROUP_ID_NOT_FOUND')) {
    return describedGroup({ groupId, ...error });
  }
  const dead = { groupId, groupState: 'Dead' };
  return describedGroup(version >= WITH_MISSING_GROUPS ? { ...dead, ...error } : dead);
}
