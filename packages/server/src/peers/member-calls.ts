/** What a member of a group and its coordinator tell each other, over one stream. */
import { errorCodeOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type {
  CommitOffsets,
  ConsumerHeartbeat,
  ConsumerHeartbeatAnswer,
  MemberInEpoch,
  OffsetRefusal,
  RenewalAnswers,
} from '@relevo/coordination/groups/group-calls';
import {
  GroupsService,
  assignedTopic,
  commitOffsetsRequest,
  committedOffset,
  groupHeartbeat,
} from '@relevo/rpc/gen/client/groups';
import type { MemberRequest, MemberResponse } from '@relevo/rpc/gen/client/groups';
import type { BrokerStream } from './broker-calls.ts';
import type { Connections } from './connections.ts';
import { mapEvents, mapStream } from './mapped-stream.ts';

/** A heartbeat or a commit. The first one names the group and the member; later ones may leave both empty. */
export interface MemberCall {
  /** Not 0. */
  readonly correlationId: number;
  readonly heartbeat?: Omit<ConsumerHeartbeat, 'caller'>;
  readonly commit?: CommitOffsets;
  /** In place of both, for the members of one client. Brokers do not send it. */
  readonly renewal?: readonly MemberInEpoch[];
}

export interface MemberAnswer {
  /** 0: the member has a new assignment, and should send a heartbeat now. */
  readonly correlationId: number;
  readonly heartbeat?: ConsumerHeartbeatAnswer | undefined;
  readonly commit?: readonly OffsetRefusal[] | undefined;
  readonly renewal?: RenewalAnswers;
  readonly error?: { readonly code: ErrorCode; readonly message: string };
}

/** Below `metadata.version` 7, the coordinator is reached through its service for clients, anonymously. */
export const oldMemberStream =
  (connections: Connections): BrokerStream<unknown, MemberCall, MemberAnswer> =>
  (broker, _, events) =>
    mapStream(
      connections.open(broker, GroupsService.member, mapEvents(events, answerOf)),
      requestOf,
    );

function requestOf({ correlationId, heartbeat, commit }: MemberCall): MemberRequest {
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
    ...{ group, memberId, memberEpoch, instanceId, rebalanceTimeoutMs },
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
}: MemberResponse): MemberAnswer {
  if (error !== 0) return { correlationId, error: { code: errorCodeOf(error), message } };
  return {
    correlationId,
    heartbeat: heartbeat && { ...heartbeat, assignment: heartbeat.assignment?.topics },
    commit: commit?.errors.map((refused) => ({ ...refused, code: errorCodeOf(refused.error) })),
  };
}
