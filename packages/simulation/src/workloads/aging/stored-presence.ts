/** Looks at the disks of the running replicas for a record, so that a follower's early deletion is seen too. */
import { LOG_SUFFIX } from '@relevo/log/files/file-names';
import type { ExpiringItemPresence } from '../../checkers/expiry-timing-invariant-checker.ts';
import { replicaDirectoryOf, segmentBatches } from '../../checkers/replica-checker.ts';
import type { ReplicaOnDisk } from '../../checkers/replica-checker.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';

/** The position of the number of records in a batch. */
const RECORD_COUNT_AT = 57;

/** Whether retention has deleted the record at this offset. */
export function recordDeletionStatusOf(
  cluster: InvariantCheckedCluster,
  name: string,
  offset: number,
): ExpiringItemPresence {
  const stored = presenceOn(cluster, name, ({ disk, dataDir }) => {
    const directory = replicaDirectoryOf(dataDir, name);
    const files = disk.lookup(directory) === undefined ? [] : disk.list(directory);
    const first = files.find((file) => file.name.endsWith(LOG_SUFFIX));
    return first !== undefined && Number.parseInt(first.name, 10) > offset;
  });
  const isHidden = (cluster.leaderOf(name)?.logStartOffset ?? 0) > offset;
  return stored === 'kept' && isHidden ? 'going' : stored;
}

/** Whether compaction has removed the tombstone at this offset. It must be alone in its batch, and not the last record. */
export const tombstoneRemovalStatusOf = (
  cluster: InvariantCheckedCluster,
  name: string,
  offset: number,
): ExpiringItemPresence =>
  presenceOn(cluster, name, ({ disk, dataDir }) => {
    const batch = segmentBatches(disk, dataDir, name).find((each) => each.baseOffset >= offset);
    if (batch === undefined) return false;
    const count = batch.bytes.subarray(RECORD_COUNT_AT, RECORD_COUNT_AT + 4);
    return batch.baseOffset > offset || count.every((byte) => byte === 0);
  });

function presenceOn(
  cluster: InvariantCheckedCluster,
  name: string,
  isGoneFrom: (replica: ReplicaOnDisk) => boolean,
): ExpiringItemPresence {
  const replicas = cluster.replicasOf(name);
  // The files of a broker that is down or starting may be torn.
  const gone = replicas.filter((each) => cluster.serves(each.broker) && isGoneFrom(each));
  if (gone.length === 0) return 'kept';
  return gone.length < replicas.length ? 'going' : 'gone';
}
