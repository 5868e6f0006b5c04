/**
 * Makes a controller-only node answer requests meant for brokers, which stale DNS can send here,
 * with a retriable error. On UNIMPLEMENTED, a client would assume an outdated broker and give up.
 */
import { createRpcRoute, RpcError } from '@relevo/base/ports';
import type { Method, RpcRoute } from '@relevo/base/ports';
import { FetchService } from '@relevo/rpc/gen/client/fetch';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import { TransactionsService } from '@relevo/rpc/gen/client/transactions';

const SERVICES = [ProduceService, FetchService, GroupsService, QueuesService, TransactionsService];

/** Returns a route that fails with UNAVAILABLE for each producer and consumer method that `served` lacks. */
export function brokerOnlyFallbackRoutes(nodeId: number, served: readonly RpcRoute[]): RpcRoute[] {
  const paths = new Set(served.map(({ method }) => method.path));
  const refuse = (): never => {
    throw new RpcError('UNAVAILABLE', `node ${nodeId} is only a controller: ask a broker`);
  };
  return SERVICES.flatMap((service) => Object.values(service) as Method<unknown, unknown>[])
    .filter(({ path }) => !paths.has(path))
    .map((method) => createRpcRoute(method, refuse));
}
