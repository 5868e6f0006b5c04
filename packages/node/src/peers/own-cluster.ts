/**
 * Keeps calls inside their cluster. A stopped node's IP address may go to a node of another cluster
 * while DNS still gives it. So callers name the cluster that they mean, and other clusters refuse.
 */
import { RpcError } from '@relevo/base/ports';
import type { ExpectedCluster, Route, Transport } from '@relevo/base/ports';

/** Returns a transport whose calls name the cluster that they are meant for. */
export const expectingCluster = (transport: Transport, expected: ExpectedCluster): Transport => ({
  dial: (address) => transport.dial(address, expected),
  listen: (address, routes, name) => transport.listen(address, routes, name),
  probe: (address, timeoutMs) => transport.probe(address, timeoutMs),
});

/** Refuses calls for other clusters. That comes before the login, whose failure would stop a client. */
export function onlyForCluster(route: Route, clusterId: string): Route {
  const own = encodeURIComponent(clusterId);
  return {
    ...route,
    admit: (context) => {
      const { expectedCluster = own } = context;
      if (expectedCluster === own) return route.admit?.(context) ?? context;
      const message =
        `this node belongs to another cluster than "${expectedCluster}"; ` +
        'if that lasts, check the address, its DNS record and cluster.id';
      throw new RpcError('UNAVAILABLE', message, { code: 'INCONSISTENT_CLUSTER_ID' });
    },
  };
}
