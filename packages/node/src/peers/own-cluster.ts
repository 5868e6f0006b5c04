/**
 * Refuses calls that reach the wrong cluster. That can happen if DNS still has a stopped node's IP
 * address, and a node of another cluster now uses it. So each call carries the expected cluster id.
 */
import { clusterQualifiedNodeId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { ExpectedClusterIdLookup, RpcRoute, Transport } from '@relevo/base/ports';

/** Wraps a transport so that each call carries the expected cluster id, and nodes of other clusters refuse it. */
export const withExpectedClusterId = (
  transport: Transport,
  expected: ExpectedClusterIdLookup,
): Transport => ({
  dial: (address) => transport.dial(address, expected),
  listen: (address, routes, name) => transport.listen(address, routes, name),
  probe: (address, timeoutMs) => transport.probe(address, timeoutMs),
});

/** Wraps a transport so that each call carries the intended node's id, in case stale DNS leads to another node. */
export const withExpectedNodeId = (
  transport: Transport,
  clusterId: string,
  idAt: (address: string) => number | undefined,
): Transport => ({
  dial: (address, expected) => {
    const channel = transport.dial(address, expected);
    channel.expectedNode = () => clusterQualifiedNodeId(clusterId, idAt(address));
    return channel;
  },
  listen: (address, routes, name) => transport.listen(address, routes, name),
  probe: (address, timeoutMs) => transport.probe(address, timeoutMs),
});

/**
 * Wraps a route to refuse calls meant for another cluster, with a retriable error. The check runs
 * before authentication, which would fail with an error that clients do not retry.
 */
export function withClusterIdCheck(route: RpcRoute, clusterId: string, nodeId: number): RpcRoute {
  const own = encodeURIComponent(clusterId);
  return {
    ...route,
    node: clusterQualifiedNodeId(clusterId, nodeId),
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
