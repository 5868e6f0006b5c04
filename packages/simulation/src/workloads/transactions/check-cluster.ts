/** Applies the checks of `check-logs.ts` to the leaders and replicas of a cluster. */
import { storedReplicaBatches } from '../../checkers/log-recorder.ts';
import type { UncompactedBatchesByPartition } from '../../checkers/logged.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import { checkLeaderStableOffset, checkReplicaTransactions } from './check-logs.ts';
import { COMPACTED_INPUT_TOPIC, isCheckedByTransactionWorkload } from './transaction-context.ts';

/** The tolerance in comparisons of expiry times, because a broker's clock runs slightly fast or slow. */
const DRIFT_MS = 5;

export const isCompactedWorkloadPartition = (partition: string): boolean =>
  partition.startsWith(COMPACTED_INPUT_TOPIC) || partition.startsWith('__');

export function* checkLeaderTransactionStates(
  cluster: InvariantCheckedCluster,
  nowMs: number,
): Generator<string> {
  const expiredMs = nowMs - cluster.config(0)['producer.id.expiration.ms'] + DRIFT_MS;
  for (const name of cluster.recorder.partitions.filter(isCheckedByTransactionWorkload)) {
    const leader = cluster.leaderOf(name);
    if (leader === undefined) continue;
    const producers = leader.partitions.producers(leader.at);
    if ('kind' in producers) continue;
    const producerIds = producers.map(({ producerId }) => producerId);
    const own = cluster.recorder
      .appended(name)
      .filter(({ leaderEpoch }) => leaderEpoch === leader.leaderEpoch);
    yield* checkLeaderStableOffset({ ...leader, name, producerIds }, own, expiredMs);
  }
}

/** Compares each undamaged replica with the written batches. Calls `count` if compaction has removed some. */
export function* checkReplicasAgainstWrites(
  cluster: InvariantCheckedCluster,
  logs: UncompactedBatchesByPartition,
  count: (what: string) => void,
): Generator<string> {
  for (const replica of cluster.replicas()) {
    for (const [partition, log] of logs) {
      if (!cluster.intactReplicas(partition).some(({ broker }) => broker === replica.broker))
        continue;
      const stored = storedReplicaBatches(replica, partition);
      const [kept, all] = [stored, log].map(
        (batches) => batches.filter(({ marker }) => marker !== undefined).length,
      );
      if (stored.length < log.length) count(`compaction has removed batches of ${partition}`);
      if (kept !== all) count(`compaction has removed markers of ${partition}`);
      const name = `${partition} on broker ${replica.broker}`;
      yield* checkReplicaTransactions(
        { name, stored, isCompacted: isCompactedWorkloadPartition(partition) },
        log,
      );
    }
  }
}
