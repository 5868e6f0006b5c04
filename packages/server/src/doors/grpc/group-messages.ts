/** Converts between the messages of `Groups` and the calls of coordinators. */
import { ApiError, ERRORS } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type {
  Caller,
  CommitOffsets,
  ConsumerHeartbeat,
  ConsumerHeartbeatAnswer,
  FetchOffsets,
  FetchedOffset,
  OffsetRefusal,
  OffsetToCommit,
} from '@relevo/coordination/groups/group-calls';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import {
  commitOffsetsResponse,
  committedOffset,
  offsetError,
  type CommitOffsetsRequest,
  type CommitOffsetsResponse,
  type CommittedOffset,
  type FetchOffsetsRequest,
  type FetchOffsetsResponse,
  type GroupHeartbeat,
  type GroupHeartbeatResponse,
} from '@relevo/rpc/gen/client/groups';
import { checkCount } from '../../services/request-limits.ts';

const orUndefined = (text: string): string | undefined => (text === '' ? undefined : text);

/**
 * `member` is known from the stream. Throws INVALID_REQUEST if it names too many topics or
 * partitions. This runs for each heartbeat, so it creates one object.
 */
export function heartbeatOf(
  message: GroupHeartbeat,
  { group, memberId }: Pick<ConsumerHeartbeat, 'group' | 'memberId'>,
  caller: Caller,
): ConsumerHeartbeat {
  const { subscription, rebalanceTimeoutMs } = message;
  const owned = message.owned?.topics;
  if (subscription !== undefined) checkCount('topics', subscription.topics.length);
  if (owned !== undefined) checkCount('partitions', partitionsIn(owned));
  return {
    group,
    memberId,
    memberEpoch: message.memberEpoch,
    instanceId: orUndefined(message.instanceId),
    rack: orUndefined(message.rack),
    rebalanceTimeoutMs: rebalanceTimeoutMs === 0 ? undefined : rebalanceTimeoutMs,
    subscription,
    assignor: orUndefined(message.assignor),
    owned,
    caller,
  };
}

export function heartbeatAnswer(answer: ConsumerHeartbeatAnswer): GroupHeartbeatResponse {
  const { assignment } = answer;
  return {
    memberId: answer.memberId,
    memberEpoch: answer.memberEpoch,
    heartbeatIntervalMs: answer.heartbeatIntervalMs,
    sessionTimeoutMs: answer.sessionTimeoutMs,
    disconnectGraceMs: answer.disconnectGraceMs,
    assignment: assignment && { topics: assignment },
    reason: answer.reason,
  };
}

/** Throws INVALID_REQUEST if there are too many offsets. */
export function commitOf({ offsets, ...claim }: CommitOffsetsRequest): CommitOffsets {
  checkGroupId(claim.group);
  checkCount('offsets', offsets.length);
  return { ...claim, instanceId: undefined, offsets: offsets.map(offsetOf) };
}

/** Field by field: this runs for each offset, and a spread takes ten times as long. */
const offsetOf = (offset: CommittedOffset): OffsetToCommit => ({
  topic: offset.topic,
  topicId: offset.topicId,
  partition: offset.partition,
  offset: offset.offset,
  leaderEpoch: offset.leaderEpoch ?? -1,
  metadata: offset.metadata,
});

export const commitAnswer = (refusals: readonly OffsetRefusal[]): CommitOffsetsResponse =>
  commitOffsetsResponse({
    errors: refusals.map(({ code, ...refusal }) =>
      offsetError({ ...refusal, error: ERRORS[code].number }),
    ),
  });

/** Throws INVALID_REQUEST if there are too many partitions. */
export function fetchOf({ topics, ...claim }: FetchOffsetsRequest): FetchOffsets {
  checkGroupId(claim.group);
  checkCount('partitions', partitionsIn(topics));
  return { ...claim, instanceId: undefined, topics: topics.length === 0 ? undefined : topics };
}

/** Throws UNSTABLE_OFFSET_COMMIT if an open transaction may change one of the offsets. */
export function fetchAnswer(offsets: readonly FetchedOffset[]): FetchOffsetsResponse {
  const unstable = offsets.find(({ isUnstable }) => isUnstable);
  if (unstable !== undefined) {
    const message = `an open transaction has an offset for ${partitionName(unstable.topic, unstable.partition)}: try again when it has ended`;
    throw new ApiError('UNSTABLE_OFFSET_COMMIT', message);
  }
  return { offsets: offsets.flatMap((each) => (each.offset < 0 ? [] : committedOffset(each))) };
}

const partitionsIn = (topics: readonly { readonly partitions: readonly number[] }[]): number =>
  topics.reduce((sum, { partitions }) => sum + 1 + partitions.length, 0);
