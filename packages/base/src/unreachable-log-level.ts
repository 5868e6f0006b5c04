import { kubernetesDomainOf } from './host-port.ts';

/** How much later than this node the other nodes of a cluster may normally start. */
const START_SPREAD_MS = 10_000;
/** How far apart Kubernetes pods may start. They wait for images and volumes, and DNS caches failed lookups. */
const POD_START_SPREAD_MS = 90_000;

/** Whether `address` is a Kubernetes pod that may still be starting, after we have waited `waitedMs` for it. */
export const mayBeStartingPod = (address: string, waitedMs: number): boolean =>
  waitedMs < POD_START_SPREAD_MS && kubernetesDomainOf(address) !== undefined;

/**
 * The log level for reporting an unreachable node: `info` while it may still be starting, then
 * `warn`. Nodes get more time on Kubernetes, which is detected from any node's `clusterAddress`.
 */
export const unreachableLogLevel = (waitedMs: number, clusterAddress = ''): 'info' | 'warn' =>
  waitedMs < START_SPREAD_MS || mayBeStartingPod(clusterAddress, waitedMs) ? 'info' : 'warn';
