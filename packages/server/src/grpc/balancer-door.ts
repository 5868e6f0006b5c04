/** Handlers for the gRPC service `Balancer`, which rebalances replicas and decommissions brokers. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { BalancerService as methods } from '@relevo/rpc/gen/client/moves';
import type { BalancingService } from '@relevo/services/core/balancing';
import { grpcCaller } from './grpc-caller.ts';

export interface BalancerGrpcRoutesDeps {
  readonly balancing: BalancingService;
}

export const balancerGrpcRoutes = ({ balancing }: BalancerGrpcRoutesDeps): RpcRoute[] => [
  createRpcRoute(methods.rebalance, (request, context) =>
    balancing.rebalance(grpcCaller(context), request),
  ),
  createRpcRoute(methods.decommissionBroker, (request, context) =>
    balancing.decommission(grpcCaller(context), request),
  ),
  createRpcRoute(methods.planDecommission, (request, context) =>
    balancing.planDecommission(grpcCaller(context), request),
  ),
  createRpcRoute(methods.degradeBroker, (request, context) =>
    balancing.degrade(grpcCaller(context), request),
  ),
  createRpcRoute(methods.canStop, (request, context) =>
    balancing.canStop(grpcCaller(context), request),
  ),
];
