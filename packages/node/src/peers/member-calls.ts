/** What a member of a group and its coordinator tell each other, over one stream. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import {
  GroupsService,
  assignedTopic,
  commitOffsetsRequest,
  committedOffset,
  groupHeartbeat,
} from '@relevo/rpc/gen/client/groups';
import type { MemberRequest, MemberResponse } from '@relevo/rpc/gen/client/groups';
import type { InterBrokerStreamOpener } from './inter-broker-calls.ts';
import type { GroupMemberAnswer, GroupMemberCall } from './calls/groups.ts';
import type { InterBrokerConnections } from './inter-broker-connections.ts';
import { withDecodedMessages, withEncodedSends } from './mapped-stream.ts';

/**
 * Opens a group member's stream to its coordinator while `metadata.version` is below 7. The stream
 * uses the coordinator's public gRPC service, and does not carry the caller's identity.
 */
export const legacyMemberStream =
  (
    connections: InterBrokerConnections,
  ): InterBrokerStreamOpener<unknown, GroupMemberCall, GroupMemberAnswer> =>
  (broker, _, events) =>
    withEncodedSends(
      connections.open(broker, GroupsService.member, withDecodedMessages(events, answerOf)),
      requestOf,
    );

function requestOf({ correlationId, heartbeat, commit }: GroupMemberCall): MemberRequest {
  if (heartbeat === undefined) {
    const offsets = commit?.offsets.map((offset) => committedOffset(offset)) ?? [];
    return {
      correlationId,
      request: { case: 'commit', value: commitOffsetsRequest({ ...commit, offsets }) },
    };
  }
  const { group, memberId, memberEpoch, subscription: wanted, owned } = heartbeat;
  const { instanceId = '', rebalanceTimeoutMs = 0 } = heartbeat;
  const value = groupHeartbeat({
    group,
    memberId,
    memberEpoch,
    instanceId,
    rebalanceTimeoutMs,
    subscription: wanted && {
      topics: wanted.topics ?? [],
      topicPattern: wanted.topicPattern ?? '',
    },
    owned: owned && { topics: owned.map((topic) => assignedTopic(topic)) },
  });
  return { correlationId, request: { case: 'heartbeat', value } };
}

function answerOf({
  correlationId,
  error,
  message,
  heartbeat,
  commit,
}: MemberResponse): GroupMemberAnswer {
  if (error !== 0)
    return { correlationId, error: { code: errorCodeFromWireNumber(error), message } };
  return {
    correlationId,
    heartbeat: heartbeat && { ...heartbeat, assignment: heartbeat.assignment?.topics },
    commit: commit?.errors.map((refused) => ({
      ...refused,
      code: errorCodeFromWireNumber(refused.error),
    })),
  };
}
