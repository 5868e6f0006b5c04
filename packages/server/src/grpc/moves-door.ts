/** Handlers for the gRPC service `ReassignmentService`, which reassigns replicas between brokers. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { MovesService as methods } from '@relevo/rpc/gen/client/moves';
import type { ReassignmentService } from '@relevo/services/core/reassignment-service';
import { grpcCaller } from './grpc-caller.ts';

export interface ReassignmentRoutesDeps {
  readonly moves: ReassignmentService;
}

export const reassignmentRoutes = ({ moves }: ReassignmentRoutesDeps): RpcRoute[] => [
  createRpcRoute(methods.alterMoves, async (request, context) => {
    const results = await moves.alter(grpcCaller(context), request);
    return {
      results: results.map((one) => ({ ...one, error: ERROR_CODE_TABLE[one.error].number })),
    };
  }),
  createRpcRoute(methods.setReplicationFactor, (request, context) =>
    moves.setReplicationFactor(grpcCaller(context), request),
  ),
  createRpcRoute(methods.listMoves, ({ topics }, context) =>
    moves.list(grpcCaller(context), topics),
  ),
];
