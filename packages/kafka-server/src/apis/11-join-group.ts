/**
 * JoinGroup: a member of a classic group lists its protocols, and waits for all members to join.
 */
import { JoinGroupApi } from '@relevo/kafka-protocol/gen/apis';
import type { JoinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import {
  joinGroupResponse,
  joinGroupResponseMember,
} from '@relevo/kafka-protocol/gen/join-group-response';
import type { JoinGroupResponse } from '@relevo/kafka-protocol/gen/join-group-response';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { GroupApi } from '../group-api.ts';

/** The `protocolName` that means "none": null from version 7 on, and "" before. */
const noProtocol = (version: number): string | null => (version >= 7 ? null : '');

export const KAFKA_JOIN_GROUP_API: GroupApi<'joinGroup', JoinGroupRequest, JoinGroupResponse> = {
  ...JoinGroupApi,
  kind: 'joinGroup',
  observe: (request, workarounds) => workarounds.observeJoin(request),
  callOf: (request, { version, caller }) => ({
    group: request.groupId,
    memberId: request.memberId,
    instanceId: request.groupInstanceId ?? undefined,
    caller,
    sessionTimeoutMs: request.sessionTimeoutMs,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs < 0 ? undefined : request.rebalanceTimeoutMs,
    protocolType: request.protocolType,
    protocols: request.protocols,
    reason: request.reason ?? '',
    acceptsMemberId: version >= 4,
    canSkipAssignment: version >= 9,
  }),
  answer: (answer, _request, { version }) => {
    const { memberId } = answer;
    if (answer.mustJoinAgain) {
      const errorCode = kafkaErrorCode('MEMBER_ID_REQUIRED');
      return joinGroupResponse({ errorCode, memberId, protocolName: noProtocol(version) });
    }
    return joinGroupResponse({
      memberId,
      generationId: answer.generation,
      protocolType: answer.protocolType ?? null,
      protocolName: answer.protocol ?? noProtocol(version),
      leader: answer.leaderId,
      skipAssignment: answer.skipAssignment,
      members: answer.members.map(({ memberId: id, instanceId, metadata }) =>
        joinGroupResponseMember({ memberId: id, groupInstanceId: instanceId ?? null, metadata }),
      ),
    });
  },
  refuse: ({ errorCode }, { memberId }, version) =>
    joinGroupResponse({ errorCode, memberId, protocolName: noProtocol(version) }),
};
