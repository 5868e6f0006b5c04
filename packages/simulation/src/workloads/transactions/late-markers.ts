/**
 * Resends an old transaction marker to a leader just after the producer's next transaction has
 * begun there. With `transaction.version` 2, that marker must not end the new transaction. Random
 * faults produce this race too rarely.
 */
import type { ObservedBatchAppend } from '../../checkers/log-recorder.ts';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';

const COPY_CHANCE = 0.3;
const TIMEOUT_MS = 1_000;

export function injectStaleTransactionMarkers(
  world: SimulationWorld,
  cluster: InvariantCheckedCluster,
): void {
  const prng = world.prng.split('late markers');
  const versions = new Map<number, number>();
  const markers = new Map<string, ObservedBatchAppend>();
  cluster.recorder.listeners.add((batch) => {
    for (const { producerId, version } of batch.states) versions.set(producerId, version);
    const key = `${batch.partition} ${batch.producerId}`;
    if (batch.marker !== undefined) markers.set(key, batch);
    const last = markers.get(key);
    if (batch.sequence !== 0 || last?.marker === undefined) return;
    if (versions.get(batch.producerId) !== 2 || !prng.chance(COPY_CHANCE)) return;
    const marker = { ...last, result: last.marker, transactionVersion: 2 };
    void world.sleep(0).then(() => {
      const leader = cluster.leaderOf(batch.partition);
      leader?.partitions.appendMarker(leader.at, marker, TIMEOUT_MS, () => undefined);
    });
  });
}
