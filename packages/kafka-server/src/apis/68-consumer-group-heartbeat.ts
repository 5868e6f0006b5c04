/**
 * ConsumerGroupHeartbeat: how members of consumer groups (KIP-848) join, report the partitions they
 * own, receive their assignment, and leave. Fields that have not changed since the last heartbeat
 * are null.
 */
import { ConsumerGroupHeartbeatApi } from '@relevo/kafka-protocol/gen/apis';
import type { ConsumerGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-request';
import {
  assignment,
  consumerGroupHeartbeatResponse,
  topicPartitions,
} from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-response';
import type { ConsumerGroupHeartbeatResponse } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { validTopicNames } from '../topic-names.ts';
import type { GroupApi } from '../group-api.ts';

export const KAFKA_CONSUMER_GROUP_HEARTBEAT_API: GroupApi<
  'consumerHeartbeat',
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse
> = {
  ...ConsumerGroupHeartbeatApi,
  kind: 'consumerHeartbeat',
  callOf: (request, { version, caller, newMemberId }) => {
    const { memberId, memberEpoch, rebalanceTimeoutMs } = request;
    const {
      subscribedTopicNames: names,
      subscribedTopicRegex: regex,
      topicPartitions: owned,
    } = request;
    checkRequestEntryCount('topics', names?.length ?? 0);
    // In version 0, the broker gives a joining member its id. Later, members choose their own.
    const needsId = version === 0 && memberEpoch === 0 && memberId === '';
    return {
      group: request.groupId,
      memberId: needsId ? newMemberId() : memberId,
      memberEpoch,
      instanceId: request.instanceId ?? undefined,
      rack: request.rackId ?? undefined,
      rebalanceTimeoutMs: rebalanceTimeoutMs === -1 ? undefined : Math.max(rebalanceTimeoutMs, 1),
      subscription:
        names === null && regex === null
          ? undefined
          : { topics: validTopicNames(names), topicPattern: regex ?? undefined },
      assignor: request.serverAssignor ?? undefined,
      owned: owned ?? undefined,
      caller,
    };
  },
  answer: ({ memberId, memberEpoch, heartbeatIntervalMs, assignment: assigned }) =>
    consumerGroupHeartbeatResponse({
      memberId,
      memberEpoch,
      heartbeatIntervalMs,
      assignment:
        assigned === undefined
          ? null
          : assignment({ topicPartitions: assigned.map((topic) => topicPartitions(topic)) }),
    }),
  refuse: (error) => consumerGroupHeartbeatResponse(error),
};
