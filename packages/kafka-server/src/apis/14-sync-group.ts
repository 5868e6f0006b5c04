/** SyncGroup: members of a classic group wait for the assignments that the group's leader sends. */
import { ApiError } from '@relevo/base/errors';
import { SyncGroupApi } from '@relevo/kafka-protocol/gen/apis';
import type { SyncGroupRequest } from '@relevo/kafka-protocol/gen/sync-group-request';
import { syncGroupResponse } from '@relevo/kafka-protocol/gen/sync-group-response';
import type { SyncGroupResponse } from '@relevo/kafka-protocol/gen/sync-group-response';
import { kafkaErrorCode } from '../error-numbers.ts';
import { memberIdentityOf } from '../group-api.ts';
import type { GroupApi } from '../group-api.ts';

export const KAFKA_SYNC_GROUP_API: GroupApi<'syncGroup', SyncGroupRequest, SyncGroupResponse> = {
  ...SyncGroupApi,
  kind: 'syncGroup',
  callOf: (request, { version }) => {
    const { generationId, protocolType, protocolName, assignments } = request;
    if (version >= 5 && (protocolType === null || protocolName === null)) {
      const message = 'the request must have the protocol type and the protocol of the group';
      throw new ApiError('INCONSISTENT_GROUP_PROTOCOL', message);
    }
    return {
      ...memberIdentityOf(request, generationId),
      protocolType: protocolType ?? undefined,
      protocol: protocolName ?? undefined,
      assignments,
    };
  },
  answer: ({ protocolType = null, protocol: protocolName = null, assignment }) =>
    syncGroupResponse({ protocolType, protocolName, assignment }),
  refuse: ({ errorCode }) =>
    // A rebalance does not survive a coordinator failover. So while the new coordinator is loading,
    // return REBALANCE_IN_PROGRESS, which makes the members rejoin.
    syncGroupResponse({
      errorCode:
        errorCode === kafkaErrorCode('COORDINATOR_LOAD_IN_PROGRESS')
          ? kafkaErrorCode('REBALANCE_IN_PROGRESS')
          : errorCode,
    }),
};
