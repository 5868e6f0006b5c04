/** Handlers for the gRPC service `Balancer`, which rebalances replicas and decommissions brokers. */
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import { BalancerService as methods } from '@relevo/rpc/gen/client/moves';
import type { BalancingService } from '@relevo/services/core/balancing';
import { grpcCaller } from './grpc-caller.ts';

export interface BalancerDoorDeps {
  readonly balancing: BalancingService;
}

export const balancerRoutes = ({ balancing }: BalancerDoorDeps): Route[] => [
  route(methods.rebalance, (request, context) => balancing.rebalance(grpcCaller(context), request)),
  route(methods.decommissionBroker, (request, context) =>
    balancing.decommission(grpcCaller(context), request),
  ),
  route(methods.planDecommission, (request, context) =>
    balancing.planDecommission(grpcCaller(context), request),
  ),
  route(methods.degradeBroker, (request, context) =>
    balancing.degrade(grpcCaller(context), request),
  ),
  route(methods.canStop, (request, context) => balancing.canStop(grpcCaller(context), request)),
];
