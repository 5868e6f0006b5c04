/** ShareGroupHeartbeat: how members of share groups (KIP-932) join, learn their partitions, and leave. */
import { ShareGroupHeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import type { ShareGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/share-group-heartbeat-request';
import { shareGroupHeartbeatResponse } from '@relevo/kafka-protocol/gen/share-group-heartbeat-response';
import type { ShareGroupHeartbeatResponse } from '@relevo/kafka-protocol/gen/share-group-heartbeat-response';
import { validTopicNames } from '../topic-names.ts';
import type { GroupApi } from '../group-api.ts';

export const KAFKA_SHARE_GROUP_HEARTBEAT_API: GroupApi<
  'shareHeartbeat',
  ShareGroupHeartbeatRequest,
  ShareGroupHeartbeatResponse
> = {
  ...ShareGroupHeartbeatApi,
  kind: 'shareHeartbeat',
  callOf: ({ groupId, memberId, memberEpoch, rackId, subscribedTopicNames }, { caller }) => ({
    group: groupId,
    memberId,
    memberEpoch,
    rack: rackId ?? undefined,
    // A joining member (epoch 0) must subscribe to at least one topic. Pass its empty list as
    // undefined, so that the coordinator refuses the join.
    topics:
      memberEpoch === 0 && subscribedTopicNames?.length === 0
        ? undefined
        : validTopicNames(subscribedTopicNames),
    caller,
  }),
  answer: ({ memberId, memberEpoch, heartbeatIntervalMs, assignment }) =>
    shareGroupHeartbeatResponse({
      memberId,
      memberEpoch,
      heartbeatIntervalMs,
      assignment: assignment === undefined ? null : { topicPartitions: assignment },
    }),
  refuse: (error) => shareGroupHeartbeatResponse(error),
};
