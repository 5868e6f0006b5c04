import { kubernetesDomainOf } from './host-port.ts';

/** The nodes of a cluster start one after the other, normally within this time. */
const START_SPREAD_MS = 10_000;
/** How far apart Kubernetes pods may start. They wait for images and volumes, and DNS caches failed lookups. */
const POD_START_SPREAD_MS = 90_000;

/** Whether `address` is a Kubernetes pod that may still be starting, after we have waited `waitedMs` for it. */
export const mayBeStartingPod = (address: string, waitedMs: number): boolean =>
  waitedMs < POD_START_SPREAD_MS && kubernetesDomainOf(address) !== undefined;

/**
 * The log level for reporting unreachable nodes: `info` while they may still be starting, then
 * `warn`. If `clusterAddress` (of any node) is a Kubernetes pod, starting may take longer.
 */
export const absenceLevel = (waitedMs: number, clusterAddress = ''): 'info' | 'warn' =>
  waitedMs < START_SPREAD_MS || mayBeStartingPod(clusterAddress, waitedMs) ? 'info' : 'warn';
