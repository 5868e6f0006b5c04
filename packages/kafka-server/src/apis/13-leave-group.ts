/** LeaveGroup: members of a classic group leave it, or are removed by an administrator. */
import { LeaveGroupApi } from '@relevo/kafka-protocol/gen/apis';
import { memberIdentity } from '@relevo/kafka-protocol/gen/leave-group-request';
import type { LeaveGroupRequest } from '@relevo/kafka-protocol/gen/leave-group-request';
import {
  leaveGroupResponse,
  memberResponse,
} from '@relevo/kafka-protocol/gen/leave-group-response';
import type { LeaveGroupResponse } from '@relevo/kafka-protocol/gen/leave-group-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { GroupApi } from '../group-api.ts';

/** From this version on, several members can leave at once. */
const WITH_MEMBERS = 3;

export const KAFKA_LEAVE_GROUP_API: GroupApi<'leaveGroup', LeaveGroupRequest, LeaveGroupResponse> =
  {
    ...LeaveGroupApi,
    kind: 'leaveGroup',
    callOf: ({ groupId: group, memberId, members }, { version }) => {
      checkRequestEntryCount('members', members.length);
      const leaving = version >= WITH_MEMBERS ? members : [memberIdentity({ memberId })];
      return {
        group,
        members: leaving.map(({ memberId: id, groupInstanceId, reason }) => ({
          memberId: id,
          instanceId: groupInstanceId ?? undefined,
          reason: reason ?? '',
        })),
      };
    },
    answer: (left, _request, { version }) => {
      const members = left.map(({ memberId, instanceId, code }) =>
        memberResponse({
          memberId,
          groupInstanceId: instanceId ?? null,
          errorCode: kafkaErrorCode(code),
        }),
      );
      if (version >= WITH_MEMBERS) return leaveGroupResponse({ members });
      return leaveGroupResponse({ errorCode: members[0]?.errorCode ?? 0 });
    },
    refuse: ({ errorCode }) => leaveGroupResponse({ errorCode }),
  };
