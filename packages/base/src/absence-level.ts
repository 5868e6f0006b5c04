import { kubernetesDomainOf } from './host-port.ts';

/** The nodes of a cluster start one after the other, normally within this time. */
const START_SPREAD_MS = 10_000;
/** How far apart Kubernetes pods may start. They wait for images and volumes, and DNS caches failed lookups. */
const POD_START_SPREAD_MS = 90_000;

/** Whether the node at this address is a Kubernetes pod that a starting node may still expect. */
export const mayBeStartingPod = (address: string, waitedMs: number): boolean =>
  waitedMs < POD_START_SPREAD_MS && kubernetesDomainOf(address) !== undefined;

/**
 * The log level for nodes that are missing, after this node has waited so long for them. A node
 * that is starting gives `clusterAddress`, the address of any node, to allow for pods.
 */
export const absenceLevel = (waitedMs: number, clusterAddress = ''): 'info' | 'warn' =>
  waitedMs < START_SPREAD_MS || mayBeStartingPod(clusterAddress, waitedMs) ? 'info' : 'warn';
