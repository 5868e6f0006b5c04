/** Handlers for the gRPC service `GroupAdmin`, except `Consume` (see `group-consume-door.ts`). */
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type {
  GroupSummary,
  MemberDescription,
  RebalanceDescription,
  TopicPartitions,
} from '@relevo/coordination/groups/group-calls';
import type { GroupServices } from '@relevo/groups/create-group-services';
import type { GroupAdmin } from '@relevo/groups/group-admin';
import type { GroupPartitionStatus } from '@relevo/groups/group-status';
import type { OffsetResetTarget } from '@relevo/groups/reset-plan';
import {
  GroupAdminService as methods,
  assignedTopic,
  deleteGroupResponse,
  describeGroupResponse,
  groupAssignment,
  groupMember,
  groupPartition,
  groupRebalance,
  groupSubscription,
  listGroupsResponse,
  listedGroup,
  removeMemberResponse,
  resetOffset,
  resetOffsetsResponse,
  type GroupAssignment,
  type GroupMember,
  type GroupPartition,
  type GroupRebalance,
  type ListedGroup,
  type ResetOffsetsRequest,
  type ResetOffsetsResponse,
} from '@relevo/rpc/gen/client/groups';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { toGrpcCommitOffsetsResponse, emptyTextToUndefined } from './group-messages.ts';
import { grpcCaller } from './grpc-caller.ts';

export const groupAdminGrpcRoutes = ({ groupService, groupAdmin }: GroupServices): RpcRoute[] => [
  createRpcRoute(methods.listGroups, async ({ states }, context) => {
    const { groups, missingBrokers } = await groupService.list(grpcCaller(context), states);
    return listGroupsResponse({ groups: groups.map(toListedGroup), missingBrokers });
  }),
  createRpcRoute(methods.describeGroup, async ({ group: name }, context) => {
    const group = await groupAdmin.describe(grpcCaller(context), name);
    const { epoch, assignor, members, partitions, rebalances } = group;
    return describeGroupResponse({
      group: toListedGroup(group),
      epoch,
      assignor,
      members: members.map(memberMessage),
      partitions: partitions.map(partitionMessage),
      rebalances: rebalances.map(rebalanceMessage),
    });
  }),
  createRpcRoute(methods.deleteGroup, async ({ group }, context) => {
    await groupService.call(grpcCaller(context), 'deleteGroup', { group });
    return deleteGroupResponse();
  }),
  createRpcRoute(methods.removeMember, async ({ group, memberId, instanceId }, context) => {
    const member = {
      group,
      memberId: emptyTextToUndefined(memberId),
      instanceId: emptyTextToUndefined(instanceId),
    };
    await groupService.call(grpcCaller(context), 'removeMember', member);
    return removeMemberResponse();
  }),
  createRpcRoute(methods.resetOffsets, (request, context) =>
    serveOffsetReset(groupAdmin, grpcCaller(context), request),
  ),
  createRpcRoute(methods.deleteOffsets, async ({ group, topics }, context) =>
    toGrpcCommitOffsetsResponse(await groupAdmin.deleteOffsets(grpcCaller(context), group, topics)),
  ),
];

/** Serves a request to reset the offsets of a consumer group or a queue (share group). */
export async function serveOffsetReset(
  admin: Pick<GroupAdmin, 'reset'>,
  caller: Caller,
  request: ResetOffsetsRequest,
): Promise<ResetOffsetsResponse> {
  const { group, topics, execute, temporary } = request;
  checkRequestEntryCount('topics', topics.length);
  const offsets = await admin.reset(caller, {
    group,
    topics,
    execute,
    temporary,
    to: targetOf(request),
  });
  return resetOffsetsResponse({
    offsets: offsets.map(({ error, ...reset }) =>
      resetOffset({ ...reset, error: ERROR_CODE_TABLE[error].number }),
    ),
  });
}

type Listed = GroupSummary & { readonly coordinator: number };

export const toListedGroup = ({
  group,
  type,
  state,
  memberCount,
  coordinator,
}: Listed): ListedGroup => listedGroup({ group, type, state, members: memberCount, coordinator });

const memberMessage = ({
  caller: { clientId, host },
  instanceId = '',
  rack = '',
  owned,
  target,
  isDisconnected: disconnected,
  subscription,
  silentMs,
  ...member
}: MemberDescription): GroupMember =>
  groupMember({
    ...member,
    clientId,
    host,
    instanceId,
    rack,
    disconnected,
    // Round the duration, because the protobuf field is an integer.
    silentMs: Math.round(silentMs),
    subscription: groupSubscription(subscription),
    owned: assignment(owned),
    target: assignment(target),
  });

const assignment = (topics: readonly TopicPartitions[]): GroupAssignment =>
  groupAssignment({ topics: topics.map((topic) => assignedTopic(topic)) });

const partitionMessage = ({
  committed,
  log,
  memberId = '',
  ...partition
}: GroupPartitionStatus): GroupPartition =>
  groupPartition({
    ...partition,
    memberId,
    ...(committed !== undefined && {
      committedOffset: committed.offset,
      committedMs: committed.committedMs,
      metadata: committed.metadata,
    }),
    ...(log !== undefined && {
      logStartOffset: log.logStartOffset,
      highWatermark: log.highWatermark,
    }),
  });

/**
 * Rounds a duration and caps it to fit a uint32 field. A clock that was set forward can make a
 * duration longer than that.
 */
const uint32Ms = (ms: number): number => Math.min(Math.round(ms), 2 ** 32 - 1);

const rebalanceMessage = ({ tookMs, waits, ...rebalance }: RebalanceDescription): GroupRebalance =>
  groupRebalance({
    ...rebalance,
    tookMs: tookMs === undefined ? undefined : uint32Ms(tookMs),
    waits: waits.map((wait) => ({ ...wait, ms: uint32Ms(wait.ms) })),
  });

function targetOf({ to }: ResetOffsetsRequest): OffsetResetTarget {
  switch (to.case) {
    case 'earliest':
    case 'latest':
      if (to.value) return { kind: to.case };
      throw new ApiError('INVALID_REQUEST', `${to.case} is false: set it to true, or omit it`);
    case 'offset':
      return { kind: 'offset', offset: to.value };
    case 'timestampMs':
      return { kind: 'time', timestampMs: to.value };
    case 'shiftBy':
      return { kind: 'shift', by: to.value };
    case 'exact':
      return {
        kind: 'exact',
        offsets: to.value.offsets.map(({ leaderEpoch = -1, ...offset }) => ({
          ...offset,
          leaderEpoch,
        })),
      };
    case undefined:
      throw new ApiError(
        'INVALID_REQUEST',
        'the request does not say where to move the offsets: set earliest, latest, offset, timestamp_ms, shift_by or exact',
      );
  }
}
