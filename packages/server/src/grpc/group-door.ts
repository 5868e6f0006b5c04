/** Handlers for the gRPC service `Groups`: consumer group membership and committed offsets. */
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import type { GroupServices } from '@relevo/groups/create-group-services';
import type { BrokerHostedGroupConsumers } from '@relevo/groups/relayed/broker-hosted-group-consumers';
import type { NodeComponent } from '@relevo/node/component';
import { GroupsService as methods } from '@relevo/rpc/gen/client/groups';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import type { TransactionService } from '@relevo/transactions/services/transaction-service';
import { groupAdminGrpcRoutes } from './group-admin-door.ts';
import { groupConsumeGrpcRoute } from './group-consume-door.ts';
import {
  toGrpcCommitOffsetsResponse,
  commitOffsetsFromGrpcRequest,
  toGrpcFetchOffsetsResponse,
  fetchOffsetsFromGrpcRequest,
  groupMemberCallOf,
  groupMemberResponseOf,
} from './group-messages.ts';
import { grpcCaller } from './grpc-caller.ts';

export interface GroupsOverGrpcDeps extends GroupServices {
  readonly topics: TopicMetadataService;
  readonly transactions: TransactionService;
  readonly groupConsumers: BrokerHostedGroupConsumers;
}

export const groupsOverGrpc = (deps: GroupsOverGrpcDeps): NodeComponent => ({
  name: 'groups over gRPC',
  routes: () => [
    ...groupRoutes(deps),
    ...groupAdminGrpcRoutes(deps),
    groupConsumeGrpcRoute(deps.groupConsumers),
  ],
});

const groupRoutes = ({
  isStale,
  groupService,
  groupMembers,
  transactions,
  topics,
}: GroupsOverGrpcDeps): RpcRoute[] => [
  createRpcRoute(methods.findCoordinator, async ({ group }, context) => {
    const caller = grpcCaller(context);
    const { brokerId } = await groupService.locate(caller, group);
    const broker = topics.broker(caller, brokerId);
    if (broker !== undefined) return { brokerId, address: broker.address };
    const message = `broker ${brokerId} coordinates group "${group}", but its address is not known here yet: try again shortly`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }),
  createRpcRoute(methods.member, (stream, context) => {
    const member = groupMembers.open(grpcCaller(context), {
      send: (answer) => stream.send(groupMemberResponseOf(answer)),
      end: () => stream.end(),
      cancel: (error) => stream.cancel(error),
      pause: () => stream.pause(),
      resume: () => stream.resume(),
    });
    return {
      onMessage: (request) => member.onMessage(groupMemberCallOf(request)),
      onDrain: () => member.onDrain(),
      onHalfClose: () => member.onHalfClose(),
      onEnd: (error) => member.onEnd(error),
    };
  }),
  createRpcRoute(methods.commitOffsets, async (request, context) => {
    checkGroupId(request.group);
    const commit = commitOffsetsFromGrpcRequest(request);
    return toGrpcCommitOffsetsResponse(
      await groupService.callHere(grpcCaller(context), 'commitOffsets', commit),
    );
  }),
  createRpcRoute(
    methods.commitInTransaction,
    async ({ transactionalId, commit, isPermanent, ...producer }, context) => {
      if (commit === undefined) throw new ApiError('INVALID_REQUEST', 'the request has no commit');
      const retentionMs = isPermanent === true ? Number.MAX_SAFE_INTEGER : undefined;
      const request = {
        ...commitOffsetsFromGrpcRequest(commit),
        retentionMs,
        producer,
        isAnonymous: false,
      };
      const transaction = { transactionalId, adds: true };
      return toGrpcCommitOffsetsResponse(
        await transactions.commitOffsets(grpcCaller(context), request, transaction),
      );
    },
  ),
  createRpcRoute(methods.fetchOffsets, async (request, context) => {
    checkGroupId(request.group);
    const fetch = fetchOffsetsFromGrpcRequest(request);
    return toGrpcFetchOffsetsResponse(
      await groupService.callHere(grpcCaller(context), 'fetchOffsets', fetch),
      isStale,
    );
  }),
];
