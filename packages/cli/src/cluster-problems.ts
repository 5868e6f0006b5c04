/** What `cluster status --check` reports. */
import type { DescribedCluster } from '@relevo/client';
import {
  corruptReplicaLines,
  degradedBrokerLines,
  fullDiskLines,
  underMinIsrText,
  type NodeDescriptions,
} from './cluster-view.ts';
import { durationText, formatCountWithNoun } from './units.ts';

/** A controller that was silent for longer is reported. It normally answers several times per second. */
const SILENT_MAX_MS = 5000;

/**
 * Everything that reduces availability or redundancy; empty: the cluster is healthy. Partitions that are not
 * led by their preferred leader are no problem.
 */
export function clusterProblems(
  cluster: DescribedCluster,
  nodes: NodeDescriptions,
): readonly string[] {
  const problems: string[] = [];
  const { brokers, controllerId, voters } = cluster;
  if (controllerId < 0) {
    const names = voters.map(({ id, address }) => `${id}@${address}`).join(', ');
    problems.push(
      `there is no active controller: start a majority of the controllers${names === '' ? '' : ` (${names})`}`,
    );
  }
  for (const { id, fenced, shuttingDown } of brokers.toSorted((a, b) => a.id - b.id)) {
    if (shuttingDown) problems.push(`broker ${id} is stopping`);
    else if (fenced) problems.push(`broker ${id} is down or starting`);
    else if (controllerId < 0 && !nodes.has(id)) problems.push(`broker ${id} does not answer`);
  }
  problems.push(...degradedBrokerLines(cluster));
  // Skip this check if no controller is active: only that one knows when each voter last responded.
  for (const { id, silentForMs } of controllerId < 0 ? [] : voters) {
    if (id === controllerId) continue;
    if (silentForMs < 0) problems.push(`controller ${id} has never been heard from`);
    else if (silentForMs > SILENT_MAX_MS) {
      problems.push(`controller ${id} was last heard from ${durationText(silentForMs)} ago`);
    }
  }
  const counted = [
    [cluster.offline, 'partition', 'without a leader'],
    [cluster.underMinIsr, 'partition', underMinIsrText(cluster)],
    [cluster.underReplicated, 'partition', 'under-replicated'],
    [cluster.offlineReplicas, 'replica', 'offline'],
  ] as const;
  for (const [number, what, state] of counted) {
    if (number > 0) problems.push(`${formatCountWithNoun(number, what)} ${state}`);
  }
  return [...problems, ...fullDiskLines(nodes), ...corruptReplicaLines(nodes)];
}
