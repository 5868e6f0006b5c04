/**
 * What a node that is only a controller answers to calls for brokers. Stale DNS can lead a client
 * here. It would take a missing call for an old version and give up, so it is told to try again.
 */
import { route, RpcError } from '@relevo/base/ports';
import type { Method, Route } from '@relevo/base/ports';
import { FetchService } from '@relevo/rpc/gen/client/fetch';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import { TransactionsService } from '@relevo/rpc/gen/client/transactions';

const SERVICES = [ProduceService, FetchService, GroupsService, QueuesService, TransactionsService];

/** Returns routes that refuse the calls of producers and consumers, except those that are `served`. */
export function refusalsOfBrokerCalls(nodeId: number, served: readonly Route[]): Route[] {
  const paths = new Set(served.map(({ method }) => method.path));
  const refuse = (): never => {
    throw new RpcError('UNAVAILABLE', `node ${nodeId} is only a controller: ask a broker`);
  };
  return SERVICES.flatMap((service) => Object.values(service) as Method<unknown, unknown>[])
    .filter(({ path }) => !paths.has(path))
    .map((method) => route(method, refuse));
}
