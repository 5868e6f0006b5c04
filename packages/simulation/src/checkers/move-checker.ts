/** Checks that reassignments keep enough in-sync copies, and delete the old logs (invariants M1 to M3). */
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage, PartitionImage } from '@relevo/controller/image';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { overlayJournalOnDisk } from '@relevo/log/tools/journal-view';
import { formatPartitionState } from './partition-metadata-invariant-checker.ts';
import { replicaDirectoryOf } from './replica-checker.ts';
import type { ReplicaOnDisk } from './replica-checker.ts';

export function* checkReassignmentInvariants(
  before: ClusterImage,
  after: ClusterImage,
  count: (what: string) => void,
): Generator<string> {
  for (const topic of after.storedTopics.values()) {
    const { id, partitions } = topic;
    const name = topicLabelOf(topic);
    const earlier = before.storedTopics.get(id)?.partitions;
    if (earlier === undefined || earlier === partitions) continue;
    for (const [number, state] of partitions.entries()) {
      const was = earlier[number];
      // Skip the partition unless it has changed exactly once between the two metadata versions.
      if (was === undefined || was.partitionEpoch + 1 !== state.partitionEpoch) continue;
      if (was.replicas.every((replica) => state.replicas.includes(replica))) continue;
      count('checked: removals of replicas');
      const change = `${formatPartitionState(was)}, then ${formatPartitionState(state)}`;
      if (copiesOf(was) > 0 && copiesOf(state) === 0)
        yield `M1: a move has removed the last complete copy of ${partitionName(name, number)}: ${change}`;
      if (lowersInSyncCount(was, state))
        yield `M2: a move has left ${partitionName(name, number)} with fewer in-sync replicas: ${change}`;
    }
  }
}

const copiesOf = ({ isr, elr }: PartitionImage): number => isr.length + elr.length;

/** Whether a reassignment has made the ISR smaller, not counting replicas that left it by lagging. */
function lowersInSyncCount(before: PartitionImage, after: PartitionImage): boolean {
  const old = before.move?.from ?? before.replicas;
  if (after.replicas.length < old.length) return false;
  const left = before.isr.filter((id) => after.replicas.includes(id) && !after.isr.includes(id));
  return after.isr.length + left.length < before.isr.filter((id) => old.includes(id)).length;
}

/** Reports the logs that a broker still has on disk although it is no longer a replica of their partitions. */
export function leftoverReplicaLogs(
  image: ClusterImage,
  { broker, disk, dataDir }: ReplicaOnDisk,
): string[] {
  const view = overlayJournalOnDisk(disk.port(), dataDir).disk;
  return [...image.storedTopics.values()].flatMap(({ storageName: topic, partitions }) =>
    partitions.flatMap(({ replicas }, number) => {
      if (replicas.some((replica) => replica === broker)) return [];
      const name = partitionName(topic, number);
      const directory = replicaDirectoryOf(dataDir, name);
      // Allow an empty directory: a crash may leave one, and the broker does not always remove it.
      return view.exists(directory) && view.list(directory).length > 0
        ? `M3: broker ${broker} still has a log of ${name}`
        : [];
    }),
  );
}
