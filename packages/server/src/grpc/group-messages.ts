/** Converts between the gRPC messages of `Groups` and the group coordinator's own types. */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type {
  CommitOffsets,
  ConsumerHeartbeatAnswer,
  FetchOffsets,
  FetchedOffset,
  OffsetCommitRefusal,
  OffsetToCommit,
} from '@relevo/coordination/groups/group-calls';
import { offsetLifetimeOf } from '@relevo/groups/group-service';
import type { GroupMemberAnswer, GroupMemberCall } from '@relevo/groups/member-stream';
import {
  commitOffsetsResponse,
  committedOffset,
  offsetError,
  type CommitOffsetsRequest,
  type CommitOffsetsResponse,
  type CommittedOffset,
  type FetchOffsetsRequest,
  type FetchOffsetsResponse,
  type GroupHeartbeatResponse,
  type MemberRequest,
  type MemberResponse,
} from '@relevo/rpc/gen/client/groups';

export const emptyTextToUndefined = (text: string): string | undefined =>
  text === '' ? undefined : text;

export function groupMemberCallOf({ correlationId, request }: MemberRequest): GroupMemberCall {
  if (request.case === undefined) return { correlationId };
  if (request.case === 'commit')
    return { correlationId, commit: commitOffsetsFromGrpcRequest(request.value) };
  if (request.case === 'renewal') return { correlationId, renewal: request.value.members };
  const message = request.value;
  const heartbeat = {
    group: message.group,
    memberId: message.memberId,
    memberEpoch: message.memberEpoch,
    instanceId: emptyTextToUndefined(message.instanceId),
    rack: emptyTextToUndefined(message.rack),
    rebalanceTimeoutMs: message.rebalanceTimeoutMs || undefined,
    subscription: message.subscription,
    assignor: emptyTextToUndefined(message.assignor),
    owned: message.owned?.topics,
    report: message.report,
  };
  return { correlationId, heartbeat };
}

export function groupMemberResponseOf({
  correlationId,
  heartbeat,
  commit,
  renewal,
  error,
}: GroupMemberAnswer): MemberResponse {
  const topics = heartbeat?.assignment;
  return {
    correlationId,
    error: ERROR_CODE_TABLE[error?.code ?? 'NONE'].number,
    message: error?.message ?? '',
    heartbeat: heartbeat && { ...heartbeat, assignment: topics && { topics } },
    commit: commit && toGrpcCommitOffsetsResponse(commit),
    renewal: renewal && { members: renewal.map(renewalAnswer) },
  };
}

const renewalAnswer = (answer: ConsumerHeartbeatAnswer | undefined): GroupHeartbeatResponse => ({
  memberId: '',
  memberEpoch: answer?.memberEpoch ?? 0,
  heartbeatIntervalMs: answer?.heartbeatIntervalMs ?? 0,
  sessionTimeoutMs: answer?.sessionTimeoutMs ?? 0,
  disconnectGraceMs: answer?.disconnectGraceMs ?? 0,
  assignment: undefined,
  reason: '',
});

export const commitOffsetsFromGrpcRequest = ({
  offsets,
  temporary,
  ...claim
}: CommitOffsetsRequest): CommitOffsets => ({
  ...claim,
  instanceId: undefined,
  lifetime: offsetLifetimeOf(temporary),
  offsets: offsets.map(offsetOf),
});

/**
 * Converts an offset of a commit request for the coordinator. It copies field by field, because
 * this runs for each offset, and a spread takes ten times as long.
 */
const offsetOf = (offset: CommittedOffset): OffsetToCommit => ({
  topic: offset.topic,
  topicId: offset.topicId,
  partition: offset.partition,
  offset: offset.offset,
  leaderEpoch: offset.leaderEpoch ?? -1,
  metadata: offset.metadata,
});

export const toGrpcCommitOffsetsResponse = (
  refusals: readonly OffsetCommitRefusal[],
): CommitOffsetsResponse =>
  commitOffsetsResponse({
    errors: refusals.map(({ code, ...refusal }) =>
      offsetError({ ...refusal, error: ERROR_CODE_TABLE[code].number }),
    ),
  });

export const fetchOffsetsFromGrpcRequest = ({
  topics,
  ...claim
}: FetchOffsetsRequest): FetchOffsets => ({
  ...claim,
  instanceId: undefined,
  withTimes: true,
  topics: topics.length === 0 ? undefined : topics,
});

/**
 * Builds the response to `FetchOffsets`. Throws UNSTABLE_OFFSET_COMMIT if an open transaction may
 * change one of the offsets.
 */
export function toGrpcFetchOffsetsResponse(
  offsets: readonly FetchedOffset[],
  isStale: (offset: FetchedOffset) => boolean,
): FetchOffsetsResponse {
  const unstable = offsets.find(({ isUnstable }) => isUnstable);
  if (unstable !== undefined) {
    const message = `an open transaction has an offset for ${partitionName(unstable.topic, unstable.partition)}: try again when it has ended`;
    throw new ApiError('UNSTABLE_OFFSET_COMMIT', message);
  }
  return {
    offsets: offsets
      .filter(({ offset }) => offset >= 0)
      .map((each) => committedOffset({ ...each, isStale: isStale(each) || undefined })),
  };
}
