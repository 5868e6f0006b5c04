/** Heartbeat: keeps a classic group member's session alive, and tells it when to rejoin. */
import { HeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import type { HeartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { heartbeatResponse } from '@relevo/kafka-protocol/gen/heartbeat-response';
import type { HeartbeatResponse } from '@relevo/kafka-protocol/gen/heartbeat-response';
import { kafkaErrorCode } from '../error-numbers.ts';
import { memberIdentityOf } from '../group-api.ts';
import type { GroupApi } from '../group-api.ts';

export const CLASSIC_GROUP_HEARTBEAT_API: GroupApi<
  'classicHeartbeat',
  HeartbeatRequest,
  HeartbeatResponse
> = {
  ...HeartbeatApi,
  kind: 'classicHeartbeat',
  callOf: (request) => memberIdentityOf(request, request.generationId),
  answer: () => heartbeatResponse(),
  refuse: ({ errorCode }) =>
    // Report success instead of COORDINATOR_LOAD_IN_PROGRESS, which clients do not expect from
    // Heartbeat. This is safe, because session timeouts start anew once the group is loaded.
    heartbeatResponse({
      errorCode: errorCode === kafkaErrorCode('COORDINATOR_LOAD_IN_PROGRESS') ? 0 : errorCode,
    }),
};
