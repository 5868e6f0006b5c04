/** Handlers for the gRPC service `ReassignmentService`, which reassigns replicas between brokers. */
import { ERRORS } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import { MovesService as methods } from '@relevo/rpc/gen/client/moves';
import type { ReassignmentService } from '@relevo/services/core/reassignment-service';
import { grpcCaller } from './grpc-caller.ts';

export interface MovesDoorDeps {
  readonly moves: ReassignmentService;
}

export const movesRoutes = ({ moves }: MovesDoorDeps): Route[] => [
  route(methods.alterMoves, async (request, context) => {
    const results = await moves.alter(grpcCaller(context), request);
    return { results: results.map((one) => ({ ...one, error: ERRORS[one.error].number })) };
  }),
  route(methods.setReplicationFactor, (request, context) =>
    moves.setReplicationFactor(grpcCaller(context), request),
  ),
  route(methods.listMoves, ({ topics }, context) => moves.list(grpcCaller(context), topics)),
];
